package txlog

import "github.com/gavel-tx/gavel/txn"

// Events are the callbacks of a log, for any storage backend. A log in a directory takes the
// equivalent fields of [Options]. Each callback may be nil. Callbacks that run after the log has
// opened must return quickly, and must not call Snapshot or Close.
type Events struct {
	// Replay is called for each record while the log opens: first the snapshot's records, then the
	// appended records, in order. An error aborts the opening.
	Replay func(Entry) error
	// Admit is called after the last replayed record, with the log's last epoch and end LSN. An
	// error aborts the opening.
	Admit func(txn.Fence) error
	// Persisted reports how far the log is durable, once per group commit, in order.
	Persisted func(Persisted)
	// Confirmed reports that this process owned the log at some moment after this confirmation
	// round was requested. It also covers earlier rounds. A log in a directory never calls it.
	Confirmed func(round uint64)
	// Failed is called once, when the log has failed. No other event follows.
	Failed func(error)
	// Synced describes each group commit, before Persisted.
	Synced func(Sync)
}
