// Package pglog keeps a transaction log in tables of a PostgreSQL database, where a coordinator on
// another machine can take it over. It implements [etcdlog.KV], so package etcdlog provides the
// frames, fencing, snapshots and standbys.
//
// Create the log once, with gavel log init or [Client.Init]. Each process then calls [Dial], waits
// with [etcdlog.Store.Await] until no other process owns the log, and passes the result to
// coordinator.Open as a [Tenure].
//
// # Tables
//
//	gavel.log_format   one row: the version of the tables
//	gavel.log_head     a row for each log: its server, and whether failovers are declared lossless
//	gavel.log_entry    keys and values, each with the revision that wrote it
//	gavel.log_floor    the last revision that deleted an entry; older ones cannot be read
//	gavel.log_lease    leases, which expire by the server's clock; they are hints
//	gavel.log_keys     the tables of older idempotency keys, with rows in gavel.log_keys_<slot>
//
// An append locks the head row and inserts an entry. Appends and snapshots update no row, so they
// do not slow down while an old prepared transaction keeps PostgreSQL from removing dead rows.
//
// # Rules
//
//	P1  A transaction first locks the head row, and reads in later statements. A statement that
//	    has waited for a row reads other rows from its old snapshot, and could miss a takeover.
//	P2  No transaction spans two round trips, because a paused process would keep the lock. If a
//	    process pauses within a round trip, a waiting process terminates the paused session.
//	P3  A commit can be visible although the standby lacks it: after a cancelled wait, or a
//	    restart. So a transaction writes WAL even if its conditions fail, through its row lock.
//	    Waiting for that commit also waits for all earlier commits.
//	P4  A read also writes WAL. A primary that was replaced can still read, but no standby
//	    confirms its commit.
//	P5  A result is used only after its transaction has committed without a WARNING.
//	P6  Connections are bounded. A backend that waits for its standby survives a disconnect,
//	    so a call keeps its connection until the server responds or has lost the session.
//	P7  Each call compares the server with the head row, and writes only if they agree.
//
// # Correctness
//
// Assume that the server keeps every acknowledged commit, and that a replaced primary acknowledges
// none. The lock on the head row orders all transactions, and by P1 each sees all earlier
// transactions. By P3 to P5 no response depends on data that a failover can remove, or comes from a
// replaced primary. So the KV is strictly serializable, and the argument of package etcdlog holds.
//
// A client cannot verify that the assumption held in a failover. So by P7 the log stops after every
// failover with a [*StoppedError], until an operator calls [Client.Accept] or adopts the log. If
// failovers are declared lossless, the log resumes once [Config.AskWitnesses] returns nil.
package pglog
