package locktable

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/txn"
)

// Instant is a point on the coordinator's monotonic clock, or a duration, in nanoseconds.
type Instant int64

// ReqID matches a Reply to its call. Zero means that no caller waits.
type ReqID uint64

// Config has the limits of a Table.
type Config struct {
	// Log is named in each reply, because tokens belong to one log.
	Log txn.LogID
	// MaxLocks bounds the locks that are held or waited for.
	MaxLocks int
	// MaxQueue bounds the queue of one lock, and MaxWaiting all queues together.
	MaxQueue, MaxWaiting int
	// MaxHolderCalls bounds the calls of one holder that wait for a record.
	MaxHolderCalls int
}

// Grant is a lock with its holder, as the log keeps it.
type Grant struct {
	Name  string
	Token uint64
	// Either Session or ID is the holder.
	Session string
	ID      txn.ID
	// TTL is the lease of a session.
	TTL              Instant
	Label, Principal string
}

// HasSameHolder reports whether two grants have the same holder. Sessions of different clients are
// different holders, even with equal names.
func (g Grant) HasSameHolder(o Grant) bool {
	return g.Session == o.Session && g.ID == o.ID && g.Principal == o.Principal
}

// DescribeHolder returns a description of the holder for messages.
func (g Grant) DescribeHolder() string {
	holder := "a session"
	switch {
	case !g.ID.IsZero() && g.Label != "":
		holder = fmt.Sprintf("transaction %s (%q)", g.ID, g.Label)
	case !g.ID.IsZero():
		holder = "transaction " + g.ID.String()
	case g.Label != "":
		holder = fmt.Sprintf("session %q", g.Label)
	}
	if g.Principal != "" {
		holder += fmt.Sprintf(" of client %q", g.Principal)
	}
	return holder
}

// describeHolderTo is like DescribeHolder, but hides labels and ids from other clients.
func (g Grant) describeHolderTo(client string) string {
	if client != "" && client != g.Principal {
		return "another client"
	}
	return g.DescribeHolder()
}

// Call is a validated request. Principal is the client that owns the session or the transaction.
type Call struct {
	txn.LockRequest

	Req       ReqID
	Principal string
}

// Ready is the output of a Table.
type Ready struct {
	// Records go to the log, in this order. Each is passed to [Table.Persisted] once it is durable.
	Records []Record
	Replies []Reply
}

// Record begins a grant, lengthens its lease or, with Unlock, ends it.
type Record struct {
	Grant  Grant
	Unlock bool
	// Forced means that a reply waits for the record.
	Forced bool
}

// Reply answers a call. The reply to a successful Release has neither Lock nor Err.
type Reply struct {
	Req  ReqID
	Lock *txn.Lock
	Err  error
	// NeedsProof: confirm log ownership (rule L5 in doc.go), then pass the reply to
	// [Table.Refresh].
	NeedsProof bool
}

// Table has the named locks of one epoch. It is not safe for concurrent use.
type Table struct {
	cfg   Config
	now   Instant
	ready Ready

	byName map[string]*lock
	// byTransaction has the names that each transaction holds or waits for.
	byTransaction map[txn.ID][]string
	heldByClient  map[string]int
	// pendingUnlocks lists the pending UNLOCK records of each name, oldest first.
	pendingUnlocks map[string][]pendingUnlock
	waiting        int
	timers         timerHeap

	// lastToken is the highest token, durable or not.
	lastToken uint64
	// wallAtStart is the wall clock at the start of the epoch (started), in Unix nanoseconds, or
	// zero.
	wallAtStart int64
	started     Instant

	isLogFull, isDraining bool
}

// lock exists while it is held or has a cancelled waiter. Without a holder, its token is zero.
type lock struct {
	Grant

	// isDurable: the log has the grant, with a lease of durableTTL.
	isDurable  bool
	durableTTL Instant
	// leaseEnd is zero until the grant is durable, and for the lock of a transaction.
	leaseEnd    Instant
	holderCalls []holderCall
	queue       []waiter
	// timer is the time of this lock's earliest entry in the timer heap.
	timer Instant
	// heldSince is the time of the grant or, if isInherited, the start of the epoch. Both are only
	// for operators.
	heldSince   Instant
	isInherited bool
}

// holderCall waits for a record with a lease of at least ttl.
type holderCall struct {
	req ReqID
	ttl Instant
}

func (l *lock) isHeld() bool { return l.Token != 0 }

// New returns the table of an epoch, with the grants and the highest token that the log has.
func New(cfg Config, held []Grant, lastToken uint64, now Instant) *Table {
	t := &Table{cfg: cfg, now: now, started: now, lastToken: lastToken,
		byName: map[string]*lock{}, byTransaction: map[txn.ID][]string{},
		heldByClient: map[string]int{}, pendingUnlocks: map[string][]pendingUnlock{}}
	for _, g := range held {
		l := &lock{Grant: g, isDurable: true, durableTTL: g.TTL, heldSince: now, isInherited: true}
		t.byName[g.Name] = l
		t.heldByClient[g.Principal]++
		t.linkTransaction(g)
		if g.ID.IsZero() {
			l.leaseEnd = now + g.TTL
			t.armTimer(l)
		}
	}
	return t
}

// Ready returns the output since the last call. The caller owns it.
func (t *Table) Ready() Ready {
	r := t.ready
	t.ready = Ready{}
	return r
}

// Persisted reports that r, the oldest pending record, is durable, and releases its replies.
func (t *Table) Persisted(r Record) {
	if r.Unlock {
		t.onUnlockDurable(r.Grant.Name)
	} else {
		t.onGrantDurable(r.Grant)
	}
}

// SetWallClock sets the wall time of the epoch's start, in Unix nanoseconds. Tokens then exceed all
// tokens of a restored or replaced log, which issued fewer than one per microsecond.
func (t *Table) SetWallClock(wall int64) {
	t.wallAtStart = max(wall, 0)
	t.lastToken = max(t.lastToken, uint64(t.wallAtStart)/1000)
}

// SetLogFull sets whether the log has space only for decisions. A full log grants no lock.
func (t *Table) SetLogFull(isFull bool) { t.isLogFull = isFull }

// Waiting returns the number of waiters in all queues.
func (t *Table) Waiting() int { return t.waiting }

// List returns up to limit durably granted locks, sorted by name. It includes a lock if the name
// starts with prefix and sorts later than the argument "after", and if show returns true for the
// holder's principal.
func (t *Table) List(prefix, after string, limit int, show func(principal string) bool) []txn.Lock {
	var names []string
	for name, l := range t.byName {
		if l.isDurable && name > after && strings.HasPrefix(name, prefix) && show(l.Principal) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	names = names[:min(limit, len(names))]
	all := make([]txn.Lock, len(names))
	for i, name := range names {
		all[i] = *t.describeLock(t.byName[name])
	}
	return all
}

// describeLock returns a lock as callers see it. It shares nothing with l.
func (t *Table) describeLock(l *lock) *txn.Lock {
	waiting := 0
	for _, w := range l.queue {
		if w.req != 0 {
			waiting++
		}
	}
	return &txn.Lock{Name: l.Name, Token: l.Token, Left: txn.Nanoseconds(int64(t.leaseLeft(l))),
		ID: l.ID, Label: l.Label, Principal: l.Principal, Waiting: waiting, Log: t.cfg.Log}
}

func (t *Table) appendRecord(r Record) { t.ready.Records = append(t.ready.Records, r) }

func (t *Table) reply(r Reply) { t.ready.Replies = append(t.ready.Replies, r) }

func (t *Table) replyAfterProof(r Reply) {
	r.NeedsProof = true
	t.reply(r)
}

// rejectAfterProof refuses a caller for a reason that only the owner of the log can know.
func (t *Table) rejectAfterProof(req ReqID, err error) {
	if req != 0 {
		t.replyAfterProof(Reply{Req: req, Err: err})
	}
}
