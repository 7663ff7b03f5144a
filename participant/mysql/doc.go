// Package mysql implements participant.Resource for one MariaDB or MySQL database. It finishes the
// XA branches that applications have prepared, votes for branches based on XA RECOVER, and reports
// the state of branches. It requires at least MariaDB 10.5.2 or MySQL 8.0.30.
//
//	r, err := mysql.Open(ctx, mysql.Config{Name: "stock", DSN: "gavel@tcp(db:3306)/stock"})
//	defer r.Close()
//
// The application's work does not pass through this package: the application runs SQL and XA
// PREPARE on its own connections, by the rules of package xabranch. This package follows the same
// rules.
//
// # Server requirements
//
// Each server needs the tables of xabranch.Schema and the grants of xabranch.Grants. Tables must
// use InnoDB, innodb_flush_log_at_trx_commit must be 1, and Galera must be off. Connect directly,
// because user locks do not work through a pooler. [Resource.Describe] checks the setup, and
// returns the SQL that fixes each problem.
//
// # Several databases on one server
//
// XA RECOVER lists the branches of the whole server, and any account may finish them. So each
// branch writes a row to gavel.branch that names its database, and a branch of another database is
// Foreign. A branch without a row was not prepared by gavel: its database is unknown, and its
// commit could not be proven. It gets no vote and is never committed, but the coordinator can roll
// it back.
//
// # One resolver per log
//
// Only the holder of the resolver lock may finish a log's branches. The resolver lock is a user
// lock named after the log and the database. One control connection holds it, and gavel.resolver
// stores the epoch that took it last. Each connection that finishes branches holds one of 64 worker
// locks. A process with a higher epoch kills the holder's session, takes the resolver lock, and
// kills all old workers. A process with a lower epoch is fenced. A new worker first takes a worker
// lock and then checks that its process still holds the resolver lock. So a worker that joins
// before a takeover is killed, and a worker that joins afterwards fails the check.
//
// # Failure semantics
//
// After a lost connection, the outcome of its statements is unknown. The adapter then runs XA
// RECOVER on another connection and finishes the branches that are still listed. An unlisted branch
// is Committed if its row exists. Without a row it is RolledBack, or Gone if the caller has no
// evidence that the row ever existed. If a branch is still attached to its session, the adapter
// gives the client a second to finish the branch, and then kills the session. At MariaDB it kills
// no session while a statement waits for a metadata lock.
//
// # Delegates
//
// After xabranch.MarkerSchema, clients run ordinary transactions in the database, and commit them
// together with a row of gavel.marker. [Resource.Decide] reads these markers, or writes an abort
// marker. Such a branch also writes its row to gavel.branch, which reveals a restore.
//
// # Row retention
//
// A branch without its row looks rolled back. So the rows of committed branches, about 150 bytes
// each, are kept for the coordinator's retention period. Each call carries the lowest sequence that
// the coordinator still needs, and each listing removes at most a few thousand older rows. A long
// outage of one resource delays the removal at all resources, because the coordinator retains the
// unfinished branches.
//
// The rows of an abandoned or adopted log are never removed automatically, because that log has no
// coordinator. Once none of its branches is prepared or in doubt anywhere, an operator may remove
// the rows with the statements in docs/reference/tables.md.
package mysql
