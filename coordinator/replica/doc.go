// Package replica gives the replicas of an application one coordinator, without a server. Each
// replica embeds it. One owns a log in PostgreSQL and decides, and the others forward to that one:
//
//	replica 1 ── gRPC, TLS ──▶ replica 2, the owner ◀── gRPC, TLS ── replica 3
//	                              │ in process
//	                              ▼
//	                         coordinator ──▶ the log, and the databases
//
// If the owner ends or falls silent, another replica takes the log and finishes what was left.
//
// # Usage
//
// Create the log once with gavel log init, and set a resource up with gavel witness. Then:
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
// standbys. The other replicas are followers. A follower keeps one connection to the log's server,
// and competes only if the log stays vacant.
//
// An owner drains and gives up the log in two cases:
//
//   - A reachable replica has all of the owner's resources and at least one more.
//   - Most replicas report, through the log's server, that they cannot reach the owner.
//
// # Results
//
// Calls are made by package client/remote, also at the owner, where they are not encoded and pass
// no connection. So they have its results wherever the coordinator is. A call that a takeover
// interrupts is repeated at the new owner. A transaction that was not decided is rolled back there,
// and a commit whose outcome no owner can tell in time wraps txn.ErrUnknown.
//
// # Trust
//
// The owner writes its address into the log. Both ends of a connection prove a key that they derive
// from the log's secret, so only roles that can read the log's tables get in. They may do
// everything, also as operators: gavel tx ls --replicas URL.
//
// A copy of the database has the same address and secret. A replica therefore dials only an owner
// that renews its lease at the replica's own server.
package replica
