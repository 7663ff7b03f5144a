// Package witness detects an outdated copy of a transaction log.
//
// A log looks intact after a restore from a backup, or after a failover to a lagging standby. But
// it lacks the latest decisions, and a coordinator would roll back their branches. Two coordinators
// could also run at once, on the original and on the copy. A witness stores the log's epoch and
// position in a separate location, and rejects a log that is behind them.
//
// For a log in etcd or PostgreSQL, use a [Group]. Its witnesses are the PostgreSQL resources set up
// by `gavel init witness`, each with a row in the table gavel.witness (log, epoch, lsn). For a log
// in a directory, use a [File] on another disk.
//
// Sidecars (package participant/remote) and kv stores also reject calls from a coordinator with an
// outdated log. They cannot be queried in advance, so a Group does not count them.
//
// # Limits
//
// A coordinator writes its position once a second, so a witness can miss the last second. If a
// witness's own database loses data, the witness may miss a loss until its next update, but it
// never rejects an intact log.
//
// # Adoption
//
// An adopted log has a new id and a new row. Before its coordinator serves, the coordinator raises
// the row of the old log to the highest epoch. The witness then rejects every copy of the old log,
// including the original. A running coordinator of the old log stops at its next update.
package witness
