package readtracker

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

func TestMain(m *testing.M) { testmain.Run(m) }

// driver is a tracker, and the Source of a coordinator with the resources a and b.
type driver struct {
	*Tracker

	t            *testing.T
	now          Instant
	transactions map[txn.ID]*Transaction
	answers      map[ReqID]Reply
	lastReq      ReqID
}

func newDriver(t *testing.T) *driver {
	d := &driver{Tracker: New(), t: t, now: 1, transactions: map[txn.ID]*Transaction{},
		answers: map[ReqID]Reply{}}
	for _, name := range []string{"a", "b"} {
		d.ListingStarted(resourceOf(name), 1)
		d.ListingEnded(resourceOf(name).RM, false)
	}
	return d
}

func resourceOf(name string) Resource {
	return Resource{RM: RM(name[0]), Identity: txn.Identity{System: uint64(name[0])}, Timeline: 1}
}

func (d *driver) env() Env { return Env{Source: d, Now: d.now} }

func (d *driver) TransactionIDs() []txn.ID { return slices.Collect(maps.Keys(d.transactions)) }

func (d *driver) Resource(_, name string) (Resource, error) { return resourceOf(name), nil }

func (d *driver) CheckFullHold([]string) error { return nil }

func (d *driver) Transaction(id txn.ID, buf []Branch) (t Transaction) {
	if found := d.transactions[id]; found != nil {
		t = *found
		t.Branches = append(buf, t.Branches...)
	}
	return t
}

// transfer adds a transaction that is prepared under one number at a and b.
func (d *driver) transfer(xid uint64, phase Phase) txn.ID {
	id, t := txn.NewID(1, txn.Seq(xid)), &Transaction{Phase: phase}
	for i, name := range []string{"a", "b"} {
		res := resourceOf(name)
		t.Branches = append(t.Branches, Branch{No: txn.BranchNo(i + 1), RM: res.RM,
			State: txn.BranchPrepared, Decides: phase == Delegated && i == 0,
			Evidence: txn.Evidence{Identity: res.Identity, XID: xid,
				Position: txn.Position{Timeline: 1}}})
	}
	d.transactions[id] = t
	if phase == Delegated {
		d.Delegated(id)
	} else {
		d.Decided(id, false)
	}
	return id
}

func (d *driver) finish(id txn.ID) {
	t := d.transactions[id]
	d.Decided(id, false)
	for i := range t.Branches {
		t.Branches[i].State = txn.BranchCommitted
		d.BranchCommitted(id, t.Branches[i].No)
	}
	t.Phase = Invisible
	d.Ended(d.env(), id)
	d.Forget(id)
	delete(d.transactions, id)
	d.Progressed()
}

func (d *driver) start(hold bool) ReqID {
	d.lastReq++
	s := txn.ReadStart{Resources: []string{"a", "b"}, Hold: hold}
	if err := d.Start(d.env(), d.lastReq, s, 0); err != nil {
		d.t.Fatal(err)
	}
	d.advance()
	return d.lastReq
}

func (d *driver) token() string { return d.answers[d.start(false)].Token }

// check sends snapshots that show the numbers below a and b.
func (d *driver) check(token string, strict bool, a, b uint64) ReqID {
	d.lastReq++
	c := txn.ReadCheck{Token: token, Strict: strict}
	for i, name := range []string{"a", "b"} {
		end := []uint64{a, b}[i]
		c.Snapshots = append(c.Snapshots, txn.Snapshot{Resource: name,
			Identity: resourceOf(name).Identity, Timeline: 1, Min: end, Max: end})
	}
	if err := d.Check(d.env(), d.lastReq, c, 0); err != nil {
		d.answers[d.lastReq] = Reply{Err: err}
	}
	return d.lastReq
}

func (d *driver) advance() {
	for again := true; again; {
		var replies []Reply
		replies, again = d.Advance(d.env())
		for _, r := range replies {
			d.answers[r.Req] = r
		}
	}
}

func (d *driver) wait(span Instant) {
	d.now += span
	d.Tick(d.now)
	d.advance()
}

func (d *driver) want(req ReqID, want string) {
	d.t.Helper()
	d.advance()
	got := "waits"
	switch r, isAnswered := d.answers[req]; {
	case !isAnswered:
	case r.Err != nil:
		got = string(txn.ReasonOf(r.Err))
	case r.Token != "":
		got = "token"
	case r.NeedsProof:
		got = "ok"
	default:
		got = "stale " + strings.Join(r.Stale, ",")
	}
	if got != want {
		d.t.Fatalf("got %q, want %q", got, want)
	}
}

func TestHalfTransactionIsAwaitedAndThenStale(t *testing.T) {
	d := newDriver(t)
	token, id := d.token(), d.transfer(10, Committing)
	d.want(d.check(token, false, 10, 10), "ok")
	d.want(d.check(token, false, 11, 11), "ok")
	half := d.check(token, false, 11, 10)
	d.want(half, "waits")
	d.finish(id)
	d.want(half, "stale b")
}

func TestStrictReadShowsEarlierDecisions(t *testing.T) {
	d := newDriver(t)
	id := d.transfer(10, Committing)
	token := d.token()
	d.finish(id)
	d.want(d.check(token, false, 10, 10), "ok")
	d.want(d.check(token, true, 10, 10), "stale a,b")
}

func TestDelegateIsAwaitedUntilTheDeadline(t *testing.T) {
	d := newDriver(t)
	token := d.token()
	before := d.check(token, false, 10, 10)
	d.transfer(10, Delegated)
	d.want(before, "ok")
	after := d.check(token, false, 10, 10)
	d.want(after, "waits")
	d.wait(MaxWait)
	d.want(after, string(txn.ReasonNotReady))
}

func TestDelegateUnderOtherNamesIsAwaited(t *testing.T) {
	d := newDriver(t)
	token, id := d.token(), d.transfer(10, Delegated)
	branches := d.transactions[id].Branches
	branches[0].RM, branches[1].RM = 'x', 'y'
	d.want(d.check(token, true, 10, 10), "waits")
}

func TestHoldFinishesEarlierCommitsAndKeepsLaterOnes(t *testing.T) {
	d := newDriver(t)
	earlier := d.transfer(10, Committing)
	req := d.start(true)
	later := d.transfer(11, Committing)
	d.want(req, "waits")
	if d.HoldsCommit(d.env(), earlier) || !d.HoldsCommit(d.env(), later) {
		t.Fatal("the hold must keep exactly the later transaction")
	}
	d.finish(earlier)
	d.want(req, "token")
	d.want(d.check(d.answers[req].Token, true, 11, 11), "ok")
	if d.HoldsCommit(d.env(), later) {
		t.Error("the hold goes on after its last reader")
	}
}

func TestUndoneCommitKeepsReadsOut(t *testing.T) {
	d := newDriver(t)
	token, a := d.token(), resourceOf("a")
	d.ListingStarted(Resource{RM: a.RM}, 5)
	d.ListingStarted(a, 5)
	d.CommitUndone(a.RM, 4)
	d.ListingEnded(a.RM, false)
	req := d.start(false)
	d.want(req, "waits")
	d.ListingStarted(a, 5)
	d.ListingEnded(a.RM, false)
	d.want(req, "token")
	d.want(d.check(token, false, 1, 1), string(txn.ReasonReadExpired))
}

func TestMemoryIsBounded(t *testing.T) {
	d := newDriver(t)
	token := d.token()
	for n := range uint64(MaxEnded + 1) {
		d.finish(d.transfer(10+n, Committing))
	}
	if len(d.ended) != MaxEnded || len(d.entries) != 0 || len(d.visible) > 2000 {
		t.Errorf("%d ended, %d entries, %d visible", len(d.ended), len(d.entries), len(d.visible))
	}
	d.want(d.check(token, false, 10, 10), string(txn.ReasonReadExpired))
	if d.wait(TokenLifetime); d.ended != nil || d.visible != nil {
		t.Error("transactions are remembered for no reader")
	}
}

func TestReadersThatGoAwayLeaveNothing(t *testing.T) {
	d := newDriver(t)
	token := d.token()
	d.transfer(10, Committing)
	waiting := []ReqID{d.check(token, false, 11, 10), d.start(true), d.start(true)}
	d.ListingStarted(Resource{RM: resourceOf("a").RM}, 1)
	for _, req := range append(waiting, d.start(false)) {
		d.want(req, "waits")
		d.Cancel(req)
	}
	d.Progressed()
	d.advance()
	if len(d.starts)+len(d.checks)+len(d.hold.queue)+len(d.hold.readers) != 0 || d.hold.isActive {
		t.Errorf("%+v", d.Tracker)
	}
}

// TestWaitingTransactionsCostReadersLittle: a read is compared with all transactions that wait for
// a resource, and takes no memory for each.
func TestWaitingTransactionsCostReadersLittle(t *testing.T) {
	d := newDriver(t)
	token := d.token()
	for n := range uint64(300) {
		d.transfer(10+n, Committing)
	}
	d.want(d.check(token, false, 400, 10), "waits")
	allocated := testing.AllocsPerRun(10, func() { d.compareSnapshots(d.env(), d.checks[0]) })
	if allocated > 1 {
		t.Errorf("%v allocations for a read while 300 transactions wait", allocated)
	}
}
