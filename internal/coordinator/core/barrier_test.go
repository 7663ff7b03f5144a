package core

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// barrierDriver has resources that keep markers and list other logs.
type barrierDriver struct {
	*driver

	// others are the other logs at both resources, and failures the errors of calls.
	others   []txn.LogID
	failures map[What]error
	// waiter has a branch at a, and a second one at b.
	waiter txn.ID
}

func newBarrierDriver(t *testing.T) *barrierDriver {
	d := &barrierDriver{driver: &driver{t: t, log: &paper{}}, failures: map[What]error{}}
	d.bend = func(call *Call, a *Answer) {
		a.Description.Delegate, a.Err = true, d.failures[call.What]
		for _, log := range d.others {
			a.Logs.Others = append(a.Logs.Others, participant.OtherLog{Log: log, Connected: true})
		}
	}
	d.core = New(protocol.NewState(7), d.log, Config{
		Resources: []Resource{{Name: "a", ListsLogs: true}, {Name: "b", ListsLogs: true}},
		Workers:   2, SweepEvery: 1e9, SnapshotEvery: 1 << 20, Rand: rand.New(rand.NewPCG(1, 0)),
	}, 0)
	d.run()
	d.waiter = d.begin("a", "b")
	return d
}

func (d *barrierDriver) barrierAtB() protocol.Event {
	return protocol.AwaitCommits{Request: txn.Barrier{ID: d.waiter, Branch: 2}}
}

// pass returns the refusal of a barrier at b, or nil.
func (d *barrierDriver) pass() error {
	d.t.Helper()
	rep := d.request(d.barrierAtB())
	if rep == nil {
		d.t.Fatal("the barrier is not answered")
	}
	return rep.Err
}

// beginDelegated starts a transaction that a decides.
func (d *barrierDriver) beginDelegated() {
	d.t.Helper()
	rep := d.request(protocol.Begin{Request: txn.BeginRequest{Resources: []string{"a", "b"},
		Delegate: "a"}})
	if rep == nil || rep.Err != nil || rep.Begun.Delegate == 0 {
		d.t.Fatalf("the reply to Begin is %+v", rep)
	}
}

// delayCalls keeps the calls of one kind unanswered, and returns a function that answers them.
func (d *barrierDriver) delayCalls(what What) (answer func()) {
	var calls []*Call
	d.late = func(call *Call) bool {
		if call.What == what {
			calls = append(calls, call)
		}
		return call.What == what
	}
	return func() {
		d.late = nil
		for _, call := range calls {
			d.core.Answered(call, d.answer(call))
		}
		d.run()
	}
}

func wantRefusalAt(t *testing.T, err error, reason txn.Reason, resource, text string) {
	t.Helper()
	r, ok := errors.AsType[*txn.Refusal](err)
	if !ok || r.Reason != reason || r.Resource != resource || !strings.Contains(r.Message, text) {
		t.Errorf("the barrier ends with %v, want %s at %s with %q", err, reason, resource, text)
	}
}

func TestBarrierIsRefusedWhileAnotherLogWorks(t *testing.T) {
	d := newBarrierDriver(t)
	if err := d.pass(); err != nil {
		t.Fatal(err)
	}
	d.others = []txn.LogID{9}
	d.tick(otherLogsMaxAge)
	for range 2 {
		err := d.pass()
		if err == nil {
			t.Fatal("the barrier passes with another log at both databases")
		}
		wantRefusalAt(t, err, txn.ReasonOtherLog, "a", txn.LogID(9).String())
	}
	d.others = nil
	if err := d.pass(); err != nil {
		t.Errorf("after the other log has gone: %v", err)
	}
}

func TestBarriersListLogsOnceInAWhile(t *testing.T) {
	d := newBarrierDriver(t)
	for range 100 {
		if err := d.pass(); err != nil {
			t.Fatal(err)
		}
		d.tick(otherLogsMaxAge / 25)
	}
	if a, b := d.asked("a", ListLogs), d.asked("b", ListLogs); a != 4 || b != 4 {
		t.Errorf("%d and %d calls of ListLogs in one second, want 4", a, b)
	}
}

func TestBarriersShareARunningListLogs(t *testing.T) {
	d := newBarrierDriver(t)
	answer := d.delayCalls(ListLogs)
	d.replies = nil
	canceled := d.core.Request(d.barrierAtB())
	for range 3 {
		d.request(d.barrierAtB())
	}
	d.core.Cancel(canceled)
	if len(d.replies) > 0 {
		t.Fatalf("barriers pass before the first answer: %+v", d.replies)
	}
	answer()
	if n := d.asked("a", ListLogs); n != 1 || len(d.replies) != 3 || d.core.Waiting() > 0 {
		t.Errorf("%d calls of ListLogs give the replies %+v", n, d.replies)
	}
}

func TestBarrierNeedsAnAnswerAboutOtherLogs(t *testing.T) {
	d := newBarrierDriver(t)
	d.failures[ListLogs] = errDown
	for range 2 {
		wantRefusalAt(t, d.pass(), txn.ReasonNotReady, "a", errDown.Error())
	}
	d.failures[ListLogs] = errors.ErrUnsupported
	if err := d.pass(); err != nil {
		t.Errorf("with participants that cannot list logs: %v", err)
	}
}

func TestFailedLookupNamesTheDelegate(t *testing.T) {
	d := newBarrierDriver(t)
	d.beginDelegated()
	d.failures[FindMarkers] = errDown
	wantRefusalAt(t, d.pass(), txn.ReasonNotReady, "a", errDown.Error())
	d.failures[FindMarkers] = fmt.Errorf("sidecar: %w", errors.ErrUnsupported)
	wantRefusalAt(t, d.pass(), txn.ReasonInvalid, "a", "too old")
	d.failures[FindMarkers] = nil
	if err := d.pass(); err != nil || d.asked("a", FindMarkers) != 3 {
		t.Errorf("after %d lookups: %v", d.asked("a", FindMarkers), err)
	}
}

func TestFencedLookupEndsTheEpoch(t *testing.T) {
	d := newBarrierDriver(t)
	d.beginDelegated()
	d.failures[FindMarkers] = participant.ErrFenced
	if rep := d.request(d.barrierAtB()); rep != nil || !errors.Is(d.failed, participant.ErrFenced) {
		t.Errorf("the reply is %+v, and the epoch ends with %v", rep, d.failed)
	}
}

func TestPausedDelegateGetsNoLookup(t *testing.T) {
	d := newBarrierDriver(t)
	d.beginDelegated()
	if err := d.core.SetMode("a", txn.ResourcePaused); err != nil {
		t.Fatal(err)
	}
	wantRefusalAt(t, d.pass(), txn.ReasonNotReady, "a", "paused")
	if n := d.asked("a", FindMarkers); n > 0 {
		t.Errorf("the paused resource gets %d lookups", n)
	}
}

func TestDelegateIsRemovedOnlyAfterItsLookup(t *testing.T) {
	d := newBarrierDriver(t)
	d.beginDelegated()
	answer := d.delayCalls(FindMarkers)
	d.request(d.barrierAtB())
	for _, running := range d.core.Machine().Transactions() {
		d.request(protocol.Rollback{ID: running.ID})
	}
	if err := d.core.Remove("a"); !errors.Is(err, ErrBusy) {
		t.Fatalf("Remove during the lookup returns %v", err)
	}
	answer()
	if err := d.core.Remove("a"); err != nil {
		t.Errorf("Remove after the lookup returns %v", err)
	}
}

func TestBarrierIsRefusedIfTheDelegateIsNotConfigured(t *testing.T) {
	d := newBarrierDriver(t)
	d.beginDelegated()
	d.core = New(d.core.Machine().State(), d.log, Config{Resources: []Resource{{Name: "b"}},
		Workers: 2, SweepEvery: 1e9, SnapshotEvery: 1 << 20, Rand: rand.New(rand.NewPCG(1, 0)),
	}, 0)
	d.run()
	d.replies = nil
	d.waiter = d.begin("b")
	d.request(protocol.Begin{Request: txn.BeginRequest{ID: d.waiter, Part: "p",
		Resources: []string{"b"}}})
	wantRefusalAt(t, d.pass(), txn.ReasonNotReady, "a", "not configured")
}
