// Package owners runs three coordinators that want one log, in worlds that are drawn from a seed.
//
//	clients ──▶ g1, g2, g3 ──▶ participants
//	               │
//	               ▼
//	  log in etcd or PostgreSQL
//
// A process waits for the log as a standby, opens it, owns it until it is deposed, closed or
// killed, and is a standby again. Clients ask one address after the other. Participants, and the
// witness of each machine, outlive the processes. Machines are killed and stand still; they are cut
// from etcd, from clients and from participants, in one direction or both. Messages are lost, come
// late, or twice. etcd stops, fills up, ends leases, and is restored from a backup.
//
// One seed is one world. What goes wrong once goes wrong again:
//
//	go test ./integration/model/sim/owners -run TestReplay -v -sim.seed=123
//
// # What is real
//
// Everything of the product: package coordinator with its goroutines, and package etcdlog. etcd is
// the one of package etcdtest. Package sim drives the core in one goroutine instead; here the
// goroutines that answer, append, confirm and take over at the same time are what is tested.
//
// A world runs in a bubble of testing/synctest, where time passes only when every goroutine waits.
// Delays are drawn in nanoseconds, so hardly any two things happen at the same moment, and each
// message has its own dice, by what it is about: the order in which goroutines run changes nothing.
//
// # PostgreSQL
//
// Seeds from 10^18 on, a quarter of each run, keep the log in a model of package pglog. Package
// etcdlog treats it as a Server: calls have no time limit, and a frame replaces a read. Old
// revisions end with each removal. The standby stalls, and commits are visible without it; waits
// for it are cancelled; it is promoted, and the old primary may go on. The log then asks the
// participants as witnesses, or stops until an operator accepts the failover.
//
// No code of package pglog runs here; its own tests use real servers. The model lacks its SQL and
// row locks (P1, P2), its limit on connections (P6), hidden timelines, witnesses that are silent,
// keys as rows, and revisions that a restore assigns again.
//
// # Copies and adoption
//
// Adding 5*10^17 to a seed gives a world in which an operator restores an outdated copy of the log
// at a second server, and adopts the copy. The original stays available, and each new process
// connects to either server. The participants are the witnesses, through a real witness.Group.
//
// No process may own the copy before its adoption. A witness must have fenced the original before
// the adopted log has an owner. After the healing, all witnesses have the fence, and the original
// has no owner. No read shows half of a transaction, and no transaction is both committed and
// rolled back. Branches of the original may stay prepared, and a key may run once in each log.
//
// A few percent of these worlds depend on the order of goroutines. Replay a failure with -count.
//
// # What is judged
//
// At any moment: each frame is put by the epoch that owns the log; no two final answers about a
// transaction contradict each other, whichever process gives them; no transaction that was begun is
// refused as unknown; no read of several participants that a process accepts, also a deposed one,
// shows half of a transaction. After the healing, within ten seconds: nothing is prepared or in
// doubt. Then the owner is killed, and the next one must give the same answers, which the
// participants must have carried out, all of them or none.
//
// If etcd was restored without frames that it had acknowledged, every coordinator must stop. There
// are two exceptions, which are counted: no participant has seen what was lost, and only the
// machines whose witness has seen it stop; or takeovers have made the log longer than what was seen
// of it, before any participant was reached.
package owners
