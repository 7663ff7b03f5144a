package core

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// outageLimit is the time within which admission must follow the route. It includes the wait
// for the next poll.
const outageLimit = protocol.Instant(11100e6)

// route is a driver that controls the calls to b. A call that hangs fails at its timeout.
type route struct {
	*driver
	isRefusing bool
	hangs      func(What) bool
	hanging    []*Call
	// prepared is the listing of a.
	prepared []participant.Listed
}

func allCalls(What) bool { return true }

func newRoute(t *testing.T) *route {
	r := &route{driver: newDriver(t, 1)}
	r.core.byName["b"].monitor.resource.Pings = true
	r.bend = func(call *Call, a *Answer) {
		if call.Resource == "a" {
			a.Listing.Branches = r.prepared
		} else if r.isRefusing {
			silent(call, a)
		}
	}
	r.late = func(call *Call) bool {
		hangs := call.Resource == "b" && r.hangs != nil && r.hangs(call.What)
		if hangs {
			r.hanging = append(r.hanging, call)
		}
		return hangs
	}
	return r
}

const routeStep = protocol.Instant(50e6)

func (r *route) advance(by protocol.Instant) {
	for range by / routeStep {
		r.tick(routeStep)
		r.hanging = slices.DeleteFunc(r.hanging, func(call *Call) bool {
			age := r.now - call.startedAt
			isOver := age >= 5e9 || call.What == Ping && age >= protocol.Instant(PingTimeout)
			if isOver {
				r.core.Answered(call, Answer{Err: context.DeadlineExceeded})
			}
			return isOver
		})
		r.run()
	}
}

// wantOutage checks admission and status at each step of a period.
func (r *route) wantOutage(isOutage bool, period protocol.Instant) {
	r.t.Helper()
	for range period / routeStep {
		begin := r.ask(both, 0)
		if isOutage {
			r.refused(begin, txn.ReasonNotReady, "b cannot take part")
			if e, _ := errors.AsType[*txn.Refusal](r.reply(begin).Err); e == nil || !e.IsOutage {
				r.t.Fatalf("at %d the refusal names no outage: %+v", r.now, e)
			}
		} else if !r.served(begin) {
			r.t.Fatalf("at %d Begin is not admitted: %+v", r.now, r.reply(begin))
		}
		if s := r.core.Resources()[1]; s.Up == isOutage || (s.Err != nil) != isOutage {
			r.t.Fatalf("at %d the status is %t, %v", r.now, s.Up, s.Err)
		}
		if !isOutage {
			r.endWithoutCalls(r.reply(begin).Begun.ID)
		}
		r.advance(routeStep)
	}
}

func (r *route) endWithoutCalls(id txn.ID) {
	r.core.Request(protocol.Commit{Request: txn.CommitRequest{ID: id, Votes: []txn.BranchVote{
		{Branch: 1, Vote: txn.VoteReadOnly}, {Branch: 2, Vote: txn.VoteReadOnly}}}})
}

func TestUnreachableResourceTakesNoWork(t *testing.T) {
	r := newRoute(t)
	running := r.begin("a")
	r.isRefusing = true
	r.advance(outageLimit)
	r.wantOutage(true, 10e9)
	for _, request := range []txn.BeginRequest{{Resources: both.Resources, Ahead: true},
		{ID: running, Resources: []string{"b"}}} {
		r.refused(r.ask(request, 0), txn.ReasonNotReady, "connection refused")
	}
	r.begin("a")
	r.isRefusing = false
	r.advance(recheckInterval)
	r.wantOutage(false, 10e9)
}

// The silence begins at each phase of a poll and of a periodic check. Old calls never return.
func TestSilentResourceTakesNoWork(t *testing.T) {
	for phase := protocol.Instant(0); phase < 6e9; phase += 250e6 {
		r := newRoute(t)
		r.advance(quickCheckEvery - 2e9 + phase)
		r.hangs = allCalls
		r.advance(outageLimit)
		r.wantOutage(true, 3*phase+routeStep)
		r.hangs = nil
		r.advance(silentPingInterval)
		r.wantOutage(false, 10e9)
	}
}

func TestShortRestartIsNoOutage(t *testing.T) {
	r := newRoute(t)
	for range 4 {
		r.isRefusing = true
		r.wantOutage(false, 9900e6)
		r.isRefusing = false
		r.wantOutage(false, 1250e6)
	}
}

// The calls that were running during the silence never return.
func TestShortSilenceIsNoOutage(t *testing.T) {
	for length := protocol.Instant(1e9); length <= 8e9; length += 500e6 {
		r := newRoute(t)
		r.hangs = allCalls
		r.wantOutage(false, length)
		r.hangs = nil
		r.wantOutage(false, 12e9)
	}
}

func TestSilenceAndErrorsShareOneClock(t *testing.T) {
	r := newRoute(t)
	r.isRefusing = true
	r.advance(5e9)
	r.hangs = allCalls
	r.advance(outageLimit - 5e9)
	r.wantOutage(true, 1e9)
}

func TestRefusalsExpediteTheEndOfAnOutage(t *testing.T) {
	for phase := routeStep; phase <= recheckInterval; phase += routeStep {
		r := newRoute(t)
		r.isRefusing = true
		r.advance(outageLimit + phase)
		r.wantOutage(true, 2*routeStep)
		r.ask(both, 0)
		r.isRefusing = false
		r.advance(urgentPollInterval)
		r.wantOutage(false, 1e9)
	}
}

func TestSlowCallsAreNoOutage(t *testing.T) {
	r := newRoute(t)
	if r.advance(10e9); r.asked("b", Ping) != 0 {
		t.Error("an idle resource was pinged")
	}
	r.hangs = func(what What) bool { return what != Ping }
	r.wantOutage(false, 5e9)
	r.hangs = func(what What) bool { return what == Describe }
	r.wantOutage(false, 2*quickCheckEvery)
}

func TestStalledCoordinatorSeesNoOutage(t *testing.T) {
	for before := protocol.Instant(0); before <= 9500e6; before += 250e6 {
		r := newRoute(t)
		r.hangs = allCalls
		r.advance(before)
		r.hangs = func(what What) bool { return what == Ping }
		r.tick(20e9)
		r.wantOutage(false, 5e9)
	}
}

func TestResourceWithoutResolverLockTakesNoWork(t *testing.T) {
	d := starting(t, func(call *Call, a *Answer) {
		if call.What == Hello {
			silent(call, a)
		}
	})
	begin := d.ask(both, 0)
	d.tick(outageAfter)
	d.refused(begin, txn.ReasonNotReady, "to finish branches")
}

func TestReturnEndsTheBackoff(t *testing.T) {
	for _, length := range []protocol.Instant{9e9, 60e9} {
		checkReturnEndsTheBackoff(t, length)
	}
}

func checkReturnEndsTheBackoff(t *testing.T, length protocol.Instant) {
	r := newRoute(t)
	r.hangs = func(what What) bool { return what == Commit }
	r.commit(r.begin("a", "b"))
	r.run()
	r.hangs, r.isRefusing = nil, true
	r.advance(length)
	r.isRefusing = false
	r.advance(recheckInterval)
	if n := r.core.Resources()[1].Pending; n != 0 {
		t.Errorf("%d branches still wait for their commit", n)
	}
}

// prepareAtA begins a transaction whose first branch appears in the listings of a.
func (r *route) prepareAtA(resources ...string) txn.ID {
	begun := r.reply(r.ask(txn.BeginRequest{Resources: resources}, 0)).Begun
	r.prepared = append(r.prepared, participant.Listed{Name: begun.Branches[0].Name, Ours: true})
	return begun.ID
}

func TestOutageRollsBackOnlyStrandedTransactions(t *testing.T) {
	r := newRoute(t)
	stranded, local, working := r.prepareAtA("a", "b"), r.prepareAtA("a"), r.begin("a", "b")
	if r.advance(10e9); r.asked("a", Rollback) != 0 {
		t.Fatal("a slow PREPARE at a responsive resource was rolled back")
	}
	r.hangs = allCalls
	if r.advance(outageLimit); r.asked("a", Rollback) == 0 {
		t.Fatal("the prepared branch at a keeps its locks")
	}
	r.hangs, r.prepared = nil, nil
	r.advance(6e9)
	for id, want := range map[txn.ID]txn.Cause{stranded: txn.CausePrepareLimit, local: "",
		working: ""} {
		req := r.commit(id)
		r.run()
		got := r.result(req)
		if got.Cause != want || (got.Outcome == txn.OutcomeCommitted) != (want == "") {
			t.Errorf("%s ended as %+v, want the cause %q", id, got, want)
		}
	}
}

func TestFailedPrepareDoesNotWaitForTheOutage(t *testing.T) {
	r := newRoute(t)
	failed, preparing := r.prepareAtA("a", "b"), r.prepareAtA("a", "b")
	r.isRefusing = true
	r.commit(failed)
	r.advance(2500e6)
	r.wantOutage(false, routeStep)
	if r.asked("a", Rollback) == 0 {
		t.Error("the prepared branch at a keeps its locks")
	}
	if got := r.core.machine.Running(preparing); got == nil || got.State != txn.StateActive {
		t.Errorf("the transaction that can still get its vote is %+v", got)
	}
}

func TestOutageEndsTheWaitForASlot(t *testing.T) {
	isDown := false
	d := narrow(t, 1, func(call *Call, a *Answer) {
		if isDown && call.Resource == "b" {
			silent(call, a)
		}
	})
	first, second := d.enlists(both, true), d.enlists(both, true)
	d.prepares(first, 0)
	isDown = true
	d.tick(1e9)
	d.tick(outageAfter - 1e9)
	waits := d.prepares(second, 0)
	d.tick(1e9)
	d.refused(waits, txn.ReasonNotReady, "b cannot take part")
}

func TestOnlyALongSilenceEndsStatements(t *testing.T) {
	r := newRoute(t)
	r.isRefusing = true
	if r.advance(20e9); r.core.CheckSilence("b") != nil {
		t.Error("a stopped sidecar ends the application's statements")
	}
	r.isRefusing = false
	r.advance(recheckInterval)
	r.hangs = allCalls
	if r.advance(9900e6); r.core.CheckSilence("b") != nil {
		t.Error("a short silence ends the application's statements")
	}
	r.advance(outageLimit - 9900e6)
	if a, b := r.core.CheckSilence("a"), r.core.CheckSilence("b"); a != nil || b == nil {
		t.Errorf("a: %v; b: %v", a, b)
	}
}
