package core

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// stateError is an error of a database, with its code.
type stateError string

func (e stateError) Error() string    { return "SQLSTATE " + string(e) }
func (e stateError) SQLState() string { return string(e) }

// starting drives a core whose resource b gives other answers than a good one.
func starting(t *testing.T, b func(*Call, *Answer)) *driver {
	t.Helper()
	d := startDriver(t, 1, protocol.NewState(7), func(call *Call, a *Answer) {
		if call.Resource == "b" {
			b(call, a)
		}
	})
	d.run()
	return d
}

// silent is a resource that does not answer.
func silent(_ *Call, a *Answer) { *a = Answer{Err: errors.New("connection refused")} }

// ask sends a Begin for resources and carries.
func (d *driver) ask(r txn.BeginRequest, until protocol.Instant) protocol.Event {
	d.t.Helper()
	e := d.core.Request(protocol.Begin{Request: r, Until: until})
	d.run()
	return e
}

// reply is the reply to an event, or nil.
func (d *driver) reply(e protocol.Event) *protocol.Reply {
	for i := range d.replies {
		if d.replies[i].Req == ReqOf(e) {
			return &d.replies[i]
		}
	}
	return nil
}

// refused checks the reason and the words of a refusal.
func (d *driver) refused(e protocol.Event, reason txn.Reason, words ...string) {
	d.t.Helper()
	r := d.reply(e)
	if r == nil || txn.ReasonOf(r.Err) != reason {
		d.t.Errorf("reply %+v, want %s", r, reason)
		return
	}
	for _, w := range words {
		if !strings.Contains(r.Err.Error(), w) {
			d.t.Errorf("%q does not say %q", r.Err, w)
		}
	}
}

var both = txn.BeginRequest{Resources: []string{"a", "b"}}

// TestBeginWaitsForSilentResource: a Begin is answered as soon as its resources are registered, and
// nobody else waits with it.
func TestBeginWaitsForSilentResource(t *testing.T) {
	up := false
	d := starting(t, func(call *Call, a *Answer) {
		if !up {
			silent(call, a)
		}
	})
	first, second := d.ask(both, 0), d.ask(both, 0)
	d.begin("a")
	d.tick(3e9)
	if d.reply(first) != nil {
		t.Fatalf("reply %+v", d.reply(first))
	}
	up = true
	d.tick(1e9)
	one, two := d.reply(first), d.reply(second)
	if one == nil || one.Begun == nil || two == nil || two.Begun == nil {
		t.Fatalf("replies %+v and %+v", one, two)
	}
	if one.Begun.ID.Seq() > two.Begun.ID.Seq() {
		t.Error("the later Begin was served first")
	}
	if got := one.Begun.Branches[1].Owner; got != ownerAt("b") {
		t.Errorf("owner %+v", got)
	}
}

// TestBeginIsRefusedInTime: the refusal leaves before the caller's deadline, and says what is in
// the way.
func TestBeginIsRefusedInTime(t *testing.T) {
	long := txn.BeginRequest{Resources: both.Resources, Timeout: time.Hour}
	short := txn.BeginRequest{Resources: both.Resources, Timeout: time.Second}
	for _, c := range []struct {
		request     txn.BeginRequest
		until, want protocol.Instant
	}{
		{both, 0, 9500e6}, {long, 0, 9500e6}, {both, 60e9, 59500e6}, {both, 1e9, 900e6},
		{short, 60e9, 900e6},
	} {
		d := starting(t, silent)
		e := d.ask(c.request, c.until)
		for d.now < c.want-1e6 {
			d.tick(min(1e9, c.want-1e6-d.now))
		}
		if d.reply(e) != nil {
			t.Errorf("%+v: refused before %v", c, d.now)
		}
		if next := d.core.Next(); next > c.want {
			t.Errorf("%+v: the next tick is at %v", c, next)
		}
		d.tick(1e6)
		d.refused(e, txn.ReasonNotReady, "b cannot take part", "connection refused")
	}
}

// TestBeginIsRefusedAtOnce: what only an operator can mend is not waited for.
func TestBeginIsRefusedAtOnce(t *testing.T) {
	for says, bend := range map[string]func(*Call, *Answer){
		"max_prepared_transactions is 0 (fix: raise it)": func(_ *Call, a *Answer) {
			a.Description.Checks = []participant.Check{{Level: participant.LevelFail,
				What: "max_prepared_transactions is 0", Fix: "raise it"}}
		},
		"--accept-foreign b": func(_ *Call, a *Answer) {
			a.Listing.Branches = []participant.Listed{{Name: txn.NameOf(txn.NewID(8, 1), 1)}}
		},
		"SQLSTATE 28P01": func(_ *Call, a *Answer) {
			*a = Answer{Err: fmt.Errorf("connect: %w", stateError("28P01"))}
		},
		"SQLSTATE 3D000": func(_ *Call, a *Answer) { *a = Answer{Err: stateError("3D000")} },
		ErrNoDescriber.Error(): func(_ *Call, a *Answer) {
			*a = Answer{Err: ErrNoDescriber}
		},
	} {
		d := starting(t, bend)
		d.refused(d.ask(both, 0), txn.ReasonNotReady, "b cannot take part", says)
	}
	// A server that is starting says so with a code too.
	d := starting(t, func(_ *Call, a *Answer) { *a = Answer{Err: stateError("57P03")} })
	if e := d.ask(both, 0); d.reply(e) != nil {
		t.Errorf("reply %+v", d.reply(e))
	}
}

// TestFindingEndsWait: those that wait for a resource hear of a finding when there is one.
func TestFindingEndsWait(t *testing.T) {
	answers := false
	d := starting(t, func(call *Call, a *Answer) {
		if !answers {
			silent(call, a)
			return
		}
		a.Description.Checks = []participant.Check{{Level: participant.LevelFail, What: "no slots"}}
	})
	e := d.ask(both, 0)
	answers = true
	d.tick(1e9)
	d.refused(e, txn.ReasonNotReady, "no slots")
}

// TestCanceledBeginLeavesNothing: a caller that has gone away is not served later.
func TestCanceledBeginLeavesNothing(t *testing.T) {
	up := false
	d := starting(t, func(call *Call, a *Answer) {
		if !up {
			silent(call, a)
		}
	})
	e, stays := d.ask(both, 0), d.ask(both, 0)
	d.core.Cancel(e)
	if len(d.core.waiters) != 1 || len(d.core.waiterByReq) != 1 {
		t.Errorf("%d and %d wait", len(d.core.waiters), len(d.core.waiterByReq))
	}
	up = true
	d.tick(1e9)
	if r := d.reply(stays); d.reply(e) != nil || r == nil || r.Begun == nil {
		t.Errorf("replies %+v and %+v", d.reply(e), r)
	}
	if n := d.core.Machine().Active(); n != 1 {
		t.Errorf("%d transactions run", n)
	}
}

// TestDrainEndsWaits: a coordinator that shuts down does not wait for resources.
func TestDrainEndsWaits(t *testing.T) {
	d := starting(t, silent)
	id := d.begin("a")
	enlist := txn.BeginRequest{ID: id, Resources: []string{"b"}}
	begun, joining := d.ask(both, 0), d.ask(enlist, 0)
	d.core.Drain()
	d.run()
	d.refused(begun, txn.ReasonShutdown)
	d.refused(joining, txn.ReasonNotReady, "b cannot take part", "connection refused")
	d.refused(d.ask(both, 0), txn.ReasonShutdown)
	d.refused(d.ask(enlist, 0), txn.ReasonNotReady, "b cannot take part")
}

// TestFullDiskIsNotWaitedFor: a transaction that cannot begin whatever its resources do is refused
// at once.
func TestFullDiskIsNotWaitedFor(t *testing.T) {
	d := starting(t, silent)
	d.log.crowded = true
	d.tick(1e6)
	d.refused(d.ask(both, 0), txn.ReasonLogFull)
}

// TestFailedLogIsNotFull: clients do not repeat a Begin that a full log has refused, so a deposed
// owner must not say that. The Begin waits until the driver has learnt of the failure.
func TestFailedLogIsNotFull(t *testing.T) {
	d := starting(t, silent)
	d.log.failed = true
	d.tick(1e6)
	if e := d.ask(both, 0); d.reply(e) != nil {
		t.Errorf("reply %+v", d.reply(e))
	}
}

// TestWaitingBeginsAreLimited: as many may wait as may run.
func TestWaitingBeginsAreLimited(t *testing.T) {
	d := starting(t, silent)
	for range 50 {
		if e := d.ask(both, 0); d.reply(e) != nil {
			t.Fatalf("reply %+v", d.reply(e))
		}
	}
	d.refused(d.ask(both, 0), txn.ReasonOverloaded, "(limit 50)")
	d.begin("a")
}

// known is the state of a log that has registered a and b.
func known(t *testing.T) *protocol.State {
	t.Helper()
	state := protocol.NewState(7)
	for i, name := range []string{"a", "b"} {
		if err := state.Apply(protocol.ResourceRecord{RM: protocol.RM(i + 1), Name: name,
			Identity: txn.Identity{System: uint64(name[0]), Database: 1}}); err != nil {
			t.Fatal(err)
		}
	}
	return state
}

// TestBeginAfterRestartNamesTheOwner: a resource that the log knows is asked who must own its
// branches before one is prepared.
func TestBeginAfterRestartNamesTheOwner(t *testing.T) {
	d := startDriver(t, 1, known(t), func(*Call, *Answer) {})
	r := d.reply(d.ask(both, 0))
	if r == nil || r.Begun == nil || r.Begun.Branches[1].Owner != ownerAt("b") {
		t.Errorf("reply %+v", r)
	}
}

// TestBeginAfterRestartWaitsForTheOwner: a resource that the log knows, and the coordinator does
// not reach, could get a branch that the coordinator may not finish. No transaction names it before
// it has said who must own its branches.
func TestBeginAfterRestartWaitsForTheOwner(t *testing.T) {
	up := false
	d := startDriver(t, 1, known(t), func(call *Call, a *Answer) {
		if !up && call.Resource == "b" {
			silent(call, a)
		}
	})
	late, early := d.ask(both, 1e9), d.ask(both, 60e9)
	d.tick(900e6)
	d.refused(late, txn.ReasonNotReady, "b cannot take part", "connection refused")
	if d.reply(early) != nil {
		t.Fatalf("reply %+v", d.reply(early))
	}
	up = true
	d.tick(5e9)
	r := d.reply(early)
	if r == nil || r.Begun == nil || r.Begun.Branches[1].Owner != ownerAt("b") {
		t.Errorf("reply %+v", r)
	}
}

// TestRepeatedBeginNeedsNoResource: what was committed under its key is the answer, whoever is
// away.
func TestRepeatedBeginNeedsNoResource(t *testing.T) {
	state := known(t)
	again := txn.BeginRequest{Resources: both.Resources, Key: "order 7"}
	id, sum, none := txn.NewID(7, 1), sha256.Sum256([]byte(again.Key)), sha256.Sum256(nil)
	key := protocol.Key{Hash: [16]byte(sum[:16]), Body: [16]byte(none[:16])}
	if err := state.Apply(protocol.KeyRecord{Key: key, ID: id}); err != nil {
		t.Fatal(err)
	}
	d := startDriver(t, 1, state, silent)
	if r := d.reply(d.ask(again, 0)); r == nil || r.Begun == nil || r.Begun.ID != id {
		t.Errorf("reply %+v", r)
	}
}

// TestBeginOfARemovedResource: one that waits for a resource is refused when that is removed.
func TestBeginOfARemovedResource(t *testing.T) {
	state := protocol.NewState(7)
	err := state.Apply(protocol.ResourceRecord{RM: 1, Name: "b", Kind: "paper",
		Identity: txn.Identity{System: 'b', Database: 1}})
	if err != nil {
		t.Fatal(err)
	}
	d := startDriver(t, 1, state, func(call *Call, a *Answer) {
		if call.Resource == "b" {
			a.Err = errors.New("connection refused")
		}
	})
	d.run()
	request := protocol.Begin{Request: txn.BeginRequest{Resources: []string{"b"}}}
	waiting := ReqOf(d.core.Request(request))
	d.run()
	if err := d.core.Remove("b"); err != nil {
		t.Fatal(err)
	}
	d.run()
	late := ReqOf(d.core.Request(request))
	for range 15 {
		d.tick(1e9)
	}
	for _, r := range d.replies {
		if r.Err == nil {
			t.Errorf("request %d, of %d and %d, begins %+v", r.Req, waiting, late, r.Begun)
		}
	}
	if len(d.replies) != 2 {
		t.Errorf("%d of 2 requests are answered", len(d.replies))
	}
}
