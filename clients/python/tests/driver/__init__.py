"""Runs the programs of integration/clients, whose package comment has the protocol."""
