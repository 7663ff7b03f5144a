// Package pgxtx lets the pgx pools of an application take part in its transactions: a [DB] is a
// pool and the name under which the coordinator knows its database.
//
//	accounts := pgxtx.New("bank_a", pool)
//
//	err := c.InTx(ctx, func(ctx context.Context) error {                  // c is a client.Client
//		_, err := accounts.Exec(ctx, `UPDATE acct SET bal = bal - $1 WHERE id = $2`, 30, "alice")
//		return err
//	})
//
// A DB has Exec, Query, QueryRow, SendBatch and CopyFrom, which is what sqlc calls DBTX: generated
// code runs unchanged with New(accounts). The transaction is taken from the context of each call.
// Its branch, one connection of the pool, is opened by the first call and released when the
// transaction has ended, prepared or not: no connection is held while the coordinator decides.
// Without a transaction a call returns client.ErrNoTransaction, and commits only with
// [AllowAutocommit].
//
// A statement whose result is not needed may be queued: [DB.Queue], and [DB.QueueExactly] if it
// must affect a certain number of rows. It is sent in the packet that prepares the branch. If all
// statements are queued, the branch is a single round trip.
//
// Under load, concurrent transactions whose statements are known in advance are several times
// faster as members of a [Group].
//
// # Behaviour
//
//	isolation level      client.Isolation sets it for every branch, in the message that begins it
//	40001, 40P01, 55P03  the transaction rolls back, and client.Retry runs its function again
//	an error is ignored  the transaction rolls back anyway, in every branch. That includes errors
//	                     of the server, and statements that never reached it, such as one that
//	                     could not be encoded
//	panic                every branch is rolled back, and the panic continues
//	the context ends     the running statement is cancelled, its connection closed, and all
//	                     branches are rolled back
//	a refused statement  may have been the function's cleanup, such as pg_advisory_unlock, so the
//	                     connection is closed at the end of the branch
//	savepoints           tx, err := db.Tx(ctx), then tx.Begin(ctx): its Rollback undoes everything
//	                     since, errors included, and its Commit keeps it
//	pgx.BeginFunc        with a DB runs an inner transaction: see [DB.Begin]
//	InTx within InTx     the inner function works on the outer one's branches
//	rows are open        the connection is busy: another statement is not sent, neither here nor
//	                     on another connection; it fails with ErrBusy, and so does the transaction
//	two goroutines at    the second statement fails with ErrBusy in the same way. Different
//	one database         databases may be used at the same time. After Begin, or a statement of an
//	                     inner InTx, the second statement waits instead
//	COMMIT, ROLLBACK,    refused with ErrControl, and not sent: only InTx ends the transaction.
//	PREPARE … as SQL     SAVEPOINT, ROLLBACK TO and RELEASE are allowed
//	temporary tables,    PostgreSQL cannot prepare a transaction that used them, so it rolls back.
//	LISTEN, NOTIFY       They work if one database decides alone, and at a delegate
//
// # Branches that only read
//
// In a transaction with several branches, a branch that wrote nothing is not prepared, and ends
// last; see client.GlobalIsolation for the exception. A branch counts as a reader only if every one
// of its statements returned the tag SELECT or SHOW, PostgreSQL gave it no XID, and no extension of
// the database writes elsewhere. These checks do not notice a function, called by SELECT, that
// sends a notification: it is sent when the branch commits.
//
// # A branch that decides
//
// With client.Delegate a branch is not prepared: its COMMIT is the decision. The same message
// contains the queued statements, and the row that records the decision, the marker. The database
// needs the marker table, which `gavel init markers` creates, and the application's role needs
// permission to insert into it. A branch that only read can decide too, unless its session is
// read-only: then the transaction can only roll back.
//
// # A lost COMMIT
//
// If one database decides alone, the XID is read before COMMIT is sent. If the response to COMMIT
// is lost, the database is asked on another connection how that transaction ended. InTx returns
// client.ErrInDoubt only if the server has restarted meanwhile or does not come back in time. All
// other rules of PostgreSQL are in internal/postgres/pgbranch.
package pgxtx
