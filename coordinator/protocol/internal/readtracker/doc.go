// Package readtracker decides whether snapshots of several databases are mutually consistent.
//
// A consistent read sees several databases as they were at one moment. Its client takes a token
// ([Tracker.Start]), opens a snapshot at each database, and asks whether they are consistent
// ([Tracker.Check]). Nothing is written to the log.
//
//	Delegated, Decided, BranchCommitted, Ended ──▶ Tracker ──Advance──▶ tokens and verdicts
//	                              Start, Check ──▶    │
//	                                                  ▼ only while a read is under way
//	                                               Source: how far is this transaction?
//
// Read committed across databases needs the same information, and uses a [Barrier].
// Restore points use [Tracker.StartFull] and [Tracker.Confirm].
//
// The events establish the order of transactions. The tracker does not copy the branches of running
// transactions. It queries its [Source], which describes them uniformly for all plans.
//
// # Moments
//
// A moment is a logical timestamp. Each commit decision and each token gets a new moment. A branch
// has the moment at which its commit was proven. Moments follow the dependency order: a
// transaction's changes become visible, and its locks are released, only after its decision. Any
// transaction that read those changes or waited for those locks is therefore decided later.
//
// # Memory
//
// Starting with the first token, the tracker remembers up to [MaxEnded] ended transactions. It
// discards them when no token was issued for [TokenLifetime]. A token older than the remembered
// transactions is rejected.
package readtracker
