package pgserver

// DisposableSetting is "on" in the sessions of the coordinator of `gavel dev`. It declares that the
// data need not survive a power failure, so fsync = off is only a warning.
const DisposableSetting = "gavel.disposable"
