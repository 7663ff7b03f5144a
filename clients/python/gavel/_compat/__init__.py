"""The behaviour of `Client()` until its first `register`. Lower layers reach it only through `Policy`."""
