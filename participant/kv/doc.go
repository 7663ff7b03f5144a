// Package kv is an embedded resource manager: a key-value store in one bbolt file that supports
// two-phase commit. Use it when no database is available, inside a coordinator's process or behind
// a participant server.
//
//	store, err := kv.Open(kv.Config{Dir: dir})
//	store.Apply(ctx, name, 1, []kv.Op{{Kind: kv.OpAdd, Key: []byte("alice"), Delta: -30}})
//	… the coordinator prepares and commits the branch under that name …
//
// # A branch
//
//	Apply 1, 2, 3 … ──▶ in memory ── Prepare ──▶ prepared, durable ── Commit ──▶ data
//	                        │                          └─────────── Rollback ──▶ dropped
//	                        └── restart, idle too long, newer epoch: lost, and never votes yes
//
// The only branch of a transaction can skip Prepare and use CommitOnePhase. The store's own commit
// is then the decision.
//
// Uncommitted writes are visible only within their branch. Apply calls are numbered from 1. A store
// that has lost earlier calls detects the gap and rejects the call, so a branch is never prepared
// with only part of its work. The coordinator prepares the branch; the client sends no vote.
//
// # Isolation
//
// A branch reads committed values and records their versions. Prepare checks that no version has
// changed. It then takes shared locks on the keys read and exclusive locks on the keys written,
// until the branch is finished. A conflicting branch votes No with SQLSTATE 40001 and can be
// retried. So transactions are serializable within a store. They are also serializable across
// stores, because all locks are held when the last branch has prepared. Get runs outside of
// branches and returns the last committed value, even for a key of an in-doubt branch.
//
// # Limits
//
// Constants limit the size of a key, a value, a call and a branch. [Config] limits the number of
// branches, the memory and the file. At Config.MaxBytes the store is full, and branches that would
// enlarge it vote No. Other branches proceed, and a prepared branch can always commit.
// docs/guides/kv.md lists the limits and covers compaction, backup and restore.
//
// # File format
//
// One bbolt file, kv.db, with these buckets; integers are big endian.
//
//	meta       "format" = 2, "system" = 8 random bytes; its sequence is the history counter
//	fences     log id (8)            → epoch (4), LSN (8)
//	data       key                   → version (8), value
//	prepared   prepared name         → what to commit, see record.go; its sequence counts them
//	locks      len (2), key, name    → 's' or 'x'
//	finished   prepared name         → outcome, see outcome.go; its sequence counts them
//	refused    prepared name         → rolled back before it was prepared; likewise
//	…-order    history counter (8)   → name, to drop the oldest
//	horizon    log id (8)            → highest sequence whose outcome was evicted (8), and highest
//	                                   sequence removed by Forget (8); log 0 applies to every log
//
// Format 1 has no horizon. The store upgrades such a file and assumes that any outcome may have
// been evicted.
//
// [Compact] copies the file without free pages to kv.db.compact and renames the copy. Open syncs
// the directory before it accepts calls, so a crash cannot bring back the old file after writes to
// the new file.
//
// Each state change of a branch is atomic, and durable when the call returns. Concurrent changes
// share one bbolt transaction and its fsync. If the fsync fails, the contents of the disk are
// unknown, and the store rejects all calls until it is reopened.
//
// # Evidence
//
// Every prepare, commit and rollback increments the history counter. The counter supplies the XID
// of a branch and the position of the store. The store keeps the outcomes of the last 100,000
// branches by default, and reports them as Committed or RolledBack. Older branches are Gone. If the
// store has another identity or a lower position than the evidence, it was replaced or restored and
// reports Held.
//
// For a one-phase branch whose work was lost, a missing outcome proves a rollback, because every
// commit stores its outcome atomically. The proof is valid only above the horizon, the highest
// sequence whose outcome was removed. The horizon advances atomically with each removal. Above the
// horizon, CommitOnePhase and Inquire return RolledBack and store that outcome. At or below the
// horizon they return Gone. A new branch must have a higher sequence than any evicted outcome, so a
// delayed duplicate of a client's calls cannot run an evicted branch again.
package kv
