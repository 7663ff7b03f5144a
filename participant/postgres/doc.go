// Package postgres implements participant.Resource for one PostgreSQL database. It finishes the
// branches that applications have prepared, derives missing votes from pg_prepared_xacts, and
// reports the state of branches.
//
//	r, err := postgres.Open(ctx, postgres.Config{
//		Name: "bank_a", DSN: dsn, OwnerRole: "gavel_owner",
//	})
//	defer r.Close()
//
// The application's work does not pass through this package: the application runs SQL and PREPARE
// TRANSACTION on its own connections, by the rules of package pgbranch. This package follows the
// same rules.
//
// # Database requirements
//
// The adapter needs PostgreSQL 14 or newer, and max_prepared_transactions at least as high as the
// number of connections that prepare. It needs a direct connection, because session-level locks do
// not work through a transaction pooler. No superuser is needed: a NOLOGIN role owns the branches,
// and is granted to the application roles and the adapter's role. [Resource.Describe] checks these
// requirements with a real PREPARE, and returns the SQL that fixes each fault.
//
// # Delegated decisions
//
// If the table gavel.marker is set up, the database can decide transactions ([Resource.Decide]).
// The table has at most one row per transaction:
//
//	txid      the transaction id
//	decision  commit marker: the other branches' votes, committed with this database's branch
//	          abort marker: NULL, inserted by the adapter
//
// The primary key ensures that the first insert decides. gavel never deletes an abort marker,
// because the client may be arbitrarily late; docs/reference/tables.md explains when an
// operator may. Commit markers are deleted when the coordinator no longer needs them.
//
// # Server verification
//
// The adapter verifies the server of every new connection. It rejects a standby, which does not
// list its prepared transactions. A changed system identifier or database, a lower timeline, or a
// lower position on the same timeline indicates an old primary or a restored backup. Branches are
// then Held ([HeldError]), and nothing is finished until [Resource.Expect] is called. A higher
// timeline is an ordinary failover.
//
// A server that does not report its position is rejected ([pgbranch.ErrNoPositions]), unless its
// failovers are declared lossless ([pgbranch.LosslessRole]). Then only the identity is compared.
//
// # One resolver per log
//
// Two session-level advisory locks, keyed by the 60-bit log id, ensure that only one process
// finishes a log's branches in this database:
//
//	resolver lock   log id            exclusive, held by one control connection per process
//	worker lock     log id | 1<<60    shared, held by each connection that finishes branches
//
// The application_name of every holder is gavel/<log>/<epoch>/<process>. A process with a higher
// epoch terminates the holder's session, takes the resolver lock, and then terminates all sessions
// that hold the worker lock. A process with a lower epoch is fenced. Before a connection finishes
// branches, it takes the worker lock and then checks that its process still holds the resolver
// lock. A connection that took the worker lock before a takeover is terminated, and a later
// connection fails the check. So the old process cannot run COMMIT PREPARED or ROLLBACK PREPARED
// after the new process has started to finish branches.
//
// # Connections
//
// A resource with a resolver lock keeps two connections: the control session, and one pooled
// session that listings, the witness and the outbox share. That session can finish branches while
// the server accepts no new connections. Under load the pool grows within [Config.MaxServerConns].
// A resource without calls and without a resolver lock closes all connections.
//
// # Failure semantics
//
// After a lost connection, the outcome of its statements is unknown. The adapter then reads
// pg_prepared_xacts on another connection, and finishes the branches that are still listed. The
// vote's evidence determines the outcome of an unlisted branch; without evidence the branch is
// Gone. "Does not exist" never counts as an outcome. If PostgreSQL warns about its synchronous
// standby, a commit stays unknown until a later synchronous write succeeds without a warning.
//
// The listing is the first half of recovery in the sense of Mohan, Lindsay and Obermarck (TODS
// 1986), section 3: list the branches in doubt, ask the coordinator, act.
package postgres
