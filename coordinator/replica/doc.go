// Package replica gives the replicas of an application one coordinator, without a server. Each
// replica embeds it. One owns a log in PostgreSQL and decides, and the others forward to that one:
//
//	replica 1 ── gRPC, TLS ──▶ replica 2, the owner ◀── gRPC, TLS ── replica 3
//	                              │ in process
//	                              ▼
//	                         coordinator ──▶ the log, and the databases
//
// If the owner stops or hangs, another replica takes over the log and finishes its transactions.
//
// # Usage
//
// Set up the databases and a log in PostgreSQL once, with gavel init. Then:
//
//	r, err := replica.Open(ctx, replica.Config{
//		Log:         pglog.Config{DSN: os.Getenv("GAVEL_LOG")},
//		Coordinator: coordinator.Config{Resources: resources},
//	})
//	…
//	defer r.Close()
//	c := client.New(r)
//
// All replicas must reach each other at one TCP port. They need the same resources, except during a
// deploy that either adds or removes resources. No gavel server may run on the same log.
//
// # Election
//
// Each replica joins the owner, which connects back to check the replica's address. The owner names
// two candidates: reachable replicas with the most resources. Candidates wait for the log as
// standbys, and keep two spare connections to each database. The other replicas are followers. A
// follower keeps one connection to the log's server, and competes only if the log stays vacant.
//
// An owner drains and gives up the log in two cases:
//
//   - A reachable replica has all of the owner's resources and at least one more.
//   - Most replicas report, through the log's server, that they cannot reach the owner.
//
// # Results
//
// All calls go through package client/remote, so every replica gets the same results. At the owner
// they skip encoding and the network. A call that a takeover interrupts is retried at the new
// owner, which rolls back undecided transactions. If the outcome of a commit is not known in time,
// the error wraps txn.ErrUnknown.
//
// # Operators
//
// Commands such as gavel status --replicas URL find the owner through the log. [Config.Console]
// adds the web console, with the TLS files and the access file of a server.
//
// # Trust
//
// The owner writes its address into the log. Replicas authenticate each other with a key derived
// from the log's secret. Any role that can read the log's tables therefore has full access,
// including operator commands such as gavel tx ls --replicas URL.
//
// A copy of the database has the same address and secret. A replica therefore dials only an owner
// that renews its lease at the replica's own server.
package replica
