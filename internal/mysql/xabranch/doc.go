// Package xabranch implements gavel's XA protocol for MariaDB and MySQL. It is public only for
// compatibility: applications should use client/sqltx, and coordinators participant/mysql.
//
// The package begins, prepares and finishes branches, and interprets "unknown XID". It works on one
// connection at a time, which the caller owns.
//
//	b, err := xabranch.Begin(ctx, conn, name, xabranch.BeginOptions{})
//	… the application's SQL by b.Exec and b.Query …
//	v := b.Prepare(ctx, xabranch.PrepareOptions{})
//	… v.Vote and v.Evidence go to the coordinator; after its decision, on any connection …
//	xabranch.Finish(ctx, other, true, []txn.Name{name})
//
// At a database with markers, a [Delegate] replaces the XA branch.
//
// # MariaDB pitfalls (measured at 10.11.19)
//
//   - A failed statement does not abort the transaction, and XA PREPARE still succeeds. So a
//     [Branch] records the failure and does not prepare.
//   - A prepared branch stays attached to its session until the session terminates. XA COMMIT from
//     another session returns "unknown XID" (1397), although XA RECOVER lists the branch.
//   - While that session is terminating, XA COMMIT from another session can return OK without
//     committing. The branch disappears from XA RECOVER but keeps its locks, until a server restart
//     lists it again. So each OK is verified against the branch's row, and a branch is not finished
//     while its session may be terminating ([Sight], [Settle]).
//   - A branch loses its metadata locks when it leaves its session, and a schema change can then
//     lose its rows. So clients keep the connection, and call [Branch.FinishAttached].
//   - "Unknown XID" may mean committed, rolled back, never prepared, or still attached.
//   - With binlog_format=STATEMENT, InnoDB rejects all writes at READ COMMITTED (1665). Listing and
//     finishing branches need such writes, so every branch votes No.
//   - With snapshot isolation, the default since 11.6, a write to a row that has changed since the
//     branch began to read fails (1020). The transaction can be retried.
//   - XA RECOVER lists the whole server, and shows no database, owner or age.
//   - Every account that can connect may commit or roll back any XID on the list.
//
// # The row
//
// Before XA END, each branch writes a row into gavel.branch. The row commits with the branch, so it
// proves the commit for as long as it is kept. A session that reads without waiting for commits
// (READ UNCOMMITTED) sees the row earlier. The row has what XA RECOVER lacks: the database, the
// user, the session and the age of a branch.
//
//	number      of the branch, from AUTO_INCREMENT: the XID of its evidence
//	name        unique, so that a name is prepared once
//	db          the database that was current when it was prepared
//	connection  the id of its session, or 0 if XA PREPARE is known to detach the branch
//
// Each session that runs a branch also holds a user lock named after the branch, from before XA
// START. The lock shows whether the branch is attached, even after a server restart, when
// connection IDs are reused.
//
// # Server identity
//
// MariaDB has no system identifier, so [Schema] stores 60 random bits in gavel.identity. The
// identity also includes the server_id. A promoted replica may have lost branches, so it counts as
// another server until an operator accepts it. The table also stores the highest branch number ever
// listed. If that number decreases, the server was restored from a backup. Two cases go undetected:
// a backup that contains every branch listed so far, and a copy of the data directory that runs
// with the same server_id.
//
// # Differences of MySQL (measured at 8.0.33, 8.4.2 and 9.6.0)
//
//   - XA PREPARE detaches the branch immediately (xa_detach_on_prepare). XA COMMIT never returned a
//     false OK in 20,000 races with a terminating session at 8.4.2, half of them without that
//     setting. The package applies the rules above to MySQL too.
//   - Temporary tables are refused within such a branch (4091).
//   - XA RECOVER requires the privilege XA_RECOVER_ADMIN (1401).
//   - Before 8.0.30 a crash in the middle of XA PREPARE, XA COMMIT or XA ROLLBACK may leave server
//     and binary log in disagreement, as its manual says. Such a server is refused.
//
// integration/system tests each of these behaviours.
//
// The protocol is presumed abort; see Mohan, Lindsay and Obermarck (TODS 1986), section 3.
package xabranch
