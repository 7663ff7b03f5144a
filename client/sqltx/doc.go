// Package sqltx lets the database/sql pools of an application take part in its transactions: a [DB]
// is a *sql.DB and the name under which the coordinator knows its database.
//
//	accounts := sqltx.New("bank_a", db, sqltx.PostgreSQL)    // db of the driver "pgx"
//	stock := sqltx.NewMySQL("stock", other)                  // of go-sql-driver's "mysql"
//
//	err := c.InTx(ctx, func(ctx context.Context) error {     // c is a client.Client
//		_, err := accounts.ExecContext(ctx, `UPDATE acct SET bal = bal - $1`, 30)
//		if err != nil {
//			return err
//		}
//		_, err = stock.ExecContext(ctx, `UPDATE goods SET n = n - ?`, 30)
//		return err
//	})
//
// A DB has ExecContext, QueryContext, QueryRowContext and PrepareContext, which is what sqlc calls
// DBTX: generated code runs unchanged with New(accounts). The transaction is taken from the context
// of each call. Its branch is one *sql.Conn, never the pool, opened by the first call and released
// when the transaction has ended, prepared or not. Without a transaction a call returns
// client.ErrNoTransaction, and commits only with [AllowAutocommit].
//
// # Libraries that want a *sql.DB
//
// [Open] wraps a DB as a *sql.DB for gorm, ent, bun, sqlx and others. Each sql.Tx is a savepoint.
//
// # Drivers
//
// The pool's driver is github.com/jackc/pgx/v5/stdlib or github.com/go-sql-driver/mysql. Packages
// that trace or log its statements, such as otelsql, may wrap it. Others are refused with
// [ErrDriver].
//
// # Behaviour
//
//	an error is ignored  at PostgreSQL the transaction rolls back anyway. Only the application
//	                     sees client-side errors after a response, such as a Scan of NULL into an
//	                     int: those must be returned
//	panic                every branch is rolled back, and the panic continues
//	the context ends     the running statement is cancelled, its connection closed, and all
//	                     branches are rolled back
//	a refused statement  may have been the function's cleanup, so the connection is closed at the
//	                     end of the branch. With Open, so is each connection after a timeout
//	rows are open        the connection is busy: another statement is not sent, and fails with
//	                     ErrBusy, and so does the transaction. Rows that are not read to their end
//	                     when the function returns are closed, and the transaction rolls back.
//	                     With Open it commits, as a sql.Tx does
//	two goroutines at    the second statement waits until the first call has returned. Different
//	one database         databases may be used at the same time
//	COMMIT, ROLLBACK,    refused with ErrControl, and not sent: only InTx ends the transaction.
//	PREPARE … as SQL     SAVEPOINT, ROLLBACK TO and RELEASE are allowed
//	PrepareContext       of a DB is refused with ErrPrepare: errors of a *sql.Stmt would not be
//	                     noticed. The driver prepares frequent statements automatically. Open
//	                     has statements that can be used in every transaction
//
// # MySQL and MariaDB
//
// [NewMySQL] describes errors, session state and markers. A branch that uses XA at MariaDB differs
// from PostgreSQL in these ways:
//
//	a branch that reads  is prepared like any other, unless client.ReadOnly is set: then it is
//	                     only rolled back
//	CREATE, LOCK TABLES  and other statements that commit are refused by the server. Temporary
//	                     tables are allowed
//	USE                  of another database: the branch is not prepared
//	the connection       keeps a prepared branch until the decision, also in a called process. A
//	                     slow XA COMMIT continues after InTx has returned. The connection is
//	                     closed after a late commit, without a decision, or if its pool is blocked
//	an idle branch       is disconnected after the transaction's timeout plus up to two seconds
//	the context ends     the server may continue the running statement, and keeps its locks until
//	                     that ends; max_statement_time bounds it
//
// MySQL 8.0.30 and later has three differences. A prepared branch frees its connection at once.
// Temporary tables are refused within a branch (4091), unless its session has set
// xa_detach_on_prepare to OFF. max_execution_time limits only SELECT.
//
// For pgx pools, package pgxtx needs fewer round trips. It also supports queued statements,
// batches, COPY, savepoints as a pgx.Tx, and client.Delegate.
package sqltx
