// Package pgbranch implements the PostgreSQL commands for a branch of a global transaction. It is a
// building block of gavel's SDK and adapter. Applications should use client/pgxtx or client/sqltx,
// and coordinators should use participant/postgres.
//
// The package begins, prepares and finishes branches, and interprets the server's responses. Each
// call uses one connection, which the caller owns.
//
//	pgbranch.Begin(ctx, conn, pgbranch.BeginOptions{ID: id})
//	… the application's SQL on conn …
//	v := pgbranch.Prepare(ctx, conn, name, pgbranch.PrepareOptions{OwnerRole: "gavel_owner"})
//	… v.Vote and v.Evidence go to the coordinator; after its decision, on any connection …
//	pgbranch.Finish(ctx, other, "gavel_owner", true, []txn.Name{name})
//
// If the decision is delegated to this database, [Decide] replaces Prepare and commits directly.
//
// # Surprises of PostgreSQL
//
//   - PREPARE TRANSACTION of a failed transaction succeeds, with the command tag ROLLBACK.
//   - If PREPARE is cancelled while it waits for a synchronous standby, it succeeds with a WARNING
//     although it is not replicated. statement_timeout does the same to COMMIT PREPARED.
//   - If COMMIT PREPARED reports an unknown name (42704), the branch may be committed, rolled back
//     or lost.
//   - Transaction ids (XIDs) are reused after a crash, a failover or a restore.
//   - A hot standby lists no prepared transactions although they exist.
//
// So a vote is Yes only if the tag is exactly PREPARE TRANSACTION, there was no WARNING, and the
// server was identified. The package reads protocol messages directly, so it sees warnings
// regardless of the application's notice handler. That handler still receives them.
//
// # Contexts
//
// From PREPARE on, cancelling a context never sends a cancel request, because of the second point
// above. Instead the connection is closed, the outcome is unknown, and the server continues. pgconn
// does send a cancel request after a network error, but the outcome is already unknown then.
//
// # Stored data
//
// A branch has a prepared name ([txn.Name]). If its transaction was known at BEGIN, it also has a
// tag: the shared advisory lock (K, S). K is the low 31 bits of the log id, and S is the low 32
// bits of the sequence number. The tag maps a backend to its transaction, and survives PREPARE.
//
// A delegate's branch has a marker instead of a prepared name: a row in gavel.marker with the
// transaction id and the other branches' votes. The primary key allows one row per transaction, so
// the first insert decides ([Decide], [EnsureMarkers]). A row without votes is an abort marker.
//
// The protocol is presumed abort, from Mohan, Lindsay and Obermarck (TODS 1986), section 3.
package pgbranch
