// Package etcdlog stores a transaction log in etcd, so a coordinator on another machine can take
// the log over. etcd provides consensus, membership and storage; this package adds a few
// transactions.
//
// Package [github.com/gavel-tx/gavel/txlog/etcdlog/etcdclient] connects it to a cluster, and has an
// example that opens a coordinator on a shared log.
//
// A [KV] that also implements [Server] stores the same keys in another system, as pglog does.
//
// # Keys
//
// All keys have the log's prefix. Only alive has a lease.
//
//	id                 log id, first LSN, id of the etcd cluster; written once
//	owner              epoch, nonce, address: the fence; only a new owner changes it
//	alive              a copy of owner while the owner is running; only a hint for standbys
//	f/<LSN>            a frame: one group commit; the next one starts at LSN + length
//	snap               the LSN and the name of the snapshot that replaces the frames below
//	s/<LSN>/<name>/<n> its chunks, encoded like frames
//	void               etcd was restored from a backup, so the log must not be continued
//	aside              there is no log here: it was moved, or a new log is replacing it
//	<name>/…           the keys of a log that was moved or adopted
//
// # Transactions
//
//	CREATE   if id does not exist                   put id, put owner with epoch 0
//	TAKE     if owner and snap are what was read    put owner: next epoch, new nonce; put alive
//	APPEND   if owner is mine                       no other process has the log
//	         and f/<LSN> does not exist             a request that arrives twice acts once
//	         and the last durable frame exists      etcd has not lost any frames
//	         then put f/<LSN>                       else read owner and f/<LSN>
//	SNAPSHOT if owner is mine, snap is unchanged    put snap, delete older chunks
//	ALIVE    if owner is mine                       put alive with a new lease, after an expiry
//	CONFIRM  read owner, linearizable
//
// A standby reads the owner key, waits until the alive key disappears, and then takes the log from
// exactly that owner. If several standbys try, one succeeds and the others wait again.
//
// The fence is the exact value of the owner key, which the nonce makes unique. Leases, clocks and
// revisions cannot serve as a fence: a lease can expire while its owner is running, and a restored
// etcd reuses revisions. For the same reason, LSNs count bytes and not revisions.
//
// # Correctness
//
// etcd's transactions are strictly serializable, so each APPEND of the old owner is ordered before
// or after a TAKE. Appends after the TAKE fail. The new owner reads the end of the log after its
// TAKE, and sees all earlier appends. So at most one epoch appends at any moment, and the new owner
// sees every acknowledged frame. Most of the log is read before the TAKE, so a log that cannot be
// read or admitted keeps its old owner.
//
// A request whose response is lost is retried until etcd responds. If the conditions then fail, the
// keys read in the else branch show why. If the owner has changed, this process is deposed. If the
// frame exists, an earlier attempt succeeded. Otherwise etcd was restored from a backup, which is
// called set back. The log is then marked void, because acknowledged records may be lost.
package etcdlog
