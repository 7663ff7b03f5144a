// Package etcdtest is an in-memory etcd for gavel's own tests. Applications should not import it:
// use package etcdclient to connect to etcd, and package gaveltest for a coordinator in tests.
//
// An [Etcd] is a cluster as its clients see it: transactions, revisions that are compacted, leases,
// a quota, backups. A [Conn] is the connection of one process, and implements etcdlog.KV with the
// faults of a network:
//
//	process ── Conn ── request: refused, lost, late, arrives twice ──▶ Etcd
//	              ◀── reply: lost, late ─────────────────────────────┘
//
// A request that was sent arrives, even if its process has stopped waiting or has died meanwhile.
//
// Tests run in a testing/synctest bubble. Faults and delays are derived from a seed, separately for
// each kind of call, so concurrent calls of different kinds do not affect each other.
package etcdtest
