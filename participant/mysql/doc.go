// Package mysql is the participant.Resource of one MariaDB or MySQL database: it finishes the
// branches that applications prepared there by XA, votes for branches that only a listing can
// prove, and reports the state of branches. MariaDB must be 10.5.2 or later, and MySQL 8.0.30 or
// later.
//
//	r, err := mysql.Open(ctx, mysql.Config{Name: "stock", DSN: "gavel@tcp(db:3306)/stock"})
//	defer r.Close()
//
// The application's work does not pass through this package: the application runs SQL and XA
// PREPARE on its own connections, by the rules of package xabranch. This package follows the same
// rules.
//
// # What it needs of the server
//
// The tables of xabranch.Schema, once for each server, and the grants of xabranch.Grants. InnoDB
// tables, innodb_flush_log_at_trx_commit = 1, no Galera, and a direct connection: user locks do not
// survive a pooler. [Resource.Describe] checks it, with a real XA PREPARE, and prints the SQL that
// corrects each fault.
//
// # One database of several
//
// XA RECOVER lists the whole server, and every account may finish what it lists. The row that each
// branch writes names the database in which it was prepared, so a branch of another database is
// Foreign. A branch without a row was not prepared by gavel's rules: its database is unknown, and
// after a commit nothing would prove it. It gets no vote, is never committed, and is rolled back if
// the coordinator says so.
//
// # One resolver per log
//
// A user lock, named by log and database, is the right to finish the branches of the log here. One
// control connection per process holds it, and gavel.resolver has the epoch that took it last. Each
// connection that finishes branches holds one of 64 further locks, its place in the crew. A process
// with a higher epoch ends the holder's session, takes the right, and ends all sessions of the old
// crew. A process with a lower epoch is fenced. A connection that joins a crew first takes its
// place, and then checks that its own process still holds the right. If it took the place before
// the right changed hands, it is ended; if later, the check fails.
//
// # Failure semantics
//
// After a lost connection, the outcome of its statements is unknown. The adapter then reads the
// list on another connection and finishes the branches that are still there. For the others the row
// decides: committed with it, rolled back without it, and Gone if the caller has no evidence that
// there ever was one. If the session of a branch still holds it, the adapter waits for up to a
// second, and ends that session meanwhile.
//
// # What stays
//
// The rows of committed branches, some 150 bytes each, stay while their coordinator may still ask
// about them, which is its retention: a branch without its row looks rolled back. Each call of the
// coordinator states how far that is, and each listing removes a few thousand older rows at most. A
// resource that is down for long delays the removal at all others, because the coordinator keeps
// its unfinished branches.
//
// The rows of a log that was given up, or that another log has adopted, are never removed: no
// coordinator speaks for that log. Once no branch of it is prepared or in doubt anywhere, an
// operator may remove them, by the statements in docs/databases.md.
package mysql
