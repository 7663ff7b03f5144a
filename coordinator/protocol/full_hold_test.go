package protocol

import (
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol/internal/readtracker"
	"github.com/gavel-tx/gavel/txn"
)

// The histories full_hold*.txt have the main cases. These tests need more resources or failovers.

func (w *readWorld) startFullHold() ReqID {
	return w.do(StartHold{Databases: []txn.Snapshot{snap(0, 1), snap(1, 1), snap(2, 1)}})
}

// wantHold compares the reply's verdict, or a part of its error.
func (w *readWorld) wantHold(req ReqID, want string) {
	w.t.Helper()
	got, err := w.verdict(req), w.replies[req].Err
	if got != want && (err == nil || !strings.Contains(err.Error(), want)) {
		w.t.Fatalf("the hold says %s (%v), want %s", got, err, want)
	}
}

func (w *readWorld) addResource(name, kind string, isReadOnly bool) {
	at := txn.Position{Timeline: 1, LSN: 1}
	identity := readDatabase(len(w.m.resources))
	w.do(Register{Name: name, Kind: kind, Identity: identity, Position: at, Evidence: true,
		Delegate: true, ReadOnly: isReadOnly})
	w.persist()
	w.do(Swept{RM: w.m.RM(name), Identity: identity, Position: at})
}

// listUnknownBranch shows a branch at a, whose sequence the log has never issued.
func (w *readWorld) listUnknownBranch() txn.ID {
	id := txn.NewID(testLog, 1<<50)
	w.list(0, 1, SweptName{Name: txn.NameOf(id, 1), Ours: true})
	w.persist()
	return id
}

func (w *readWorld) order(id txn.ID, isCommit bool) {
	r := txn.ResolveRequest{ID: id, Commit: isCommit, DryRun: true, ContradictLog: true,
		Principal: "ops", Reason: "test"}
	r.ETag = w.replies[w.do(Resolve{Req: w.last + 1, Request: r})].Resolution.ETag
	r.DryRun = false
	w.do(Resolve{Request: r})
	w.persist()
}

func TestBrokenHoldIsNotConfirmed(t *testing.T) {
	for name, c := range map[string]struct {
		during func(w *readWorld)
		want   string
	}{
		"unbroken":     {func(w *readWorld) { w.transfer(10); w.persist(); w.tick(1) }, "ok"},
		"expiry":       {func(w *readWorld) { w.tick(holdTime) }, "the hold has ended"},
		"failover":     {func(w *readWorld) { w.list(1, 2) }, "an old primary"},
		"other log":    {func(w *readWorld) { w.do(ExpireReads{RM: 2}) }, "another log"},
		"stuck branch": {func(w *readWorld) { w.listUnknownBranch() }, "waits for an operator"},
		"new resource": {func(w *readWorld) { w.addSecondName() }, `"d" is missing`},
		"restart": {func(w *readWorld) { w.crash(); w.token(w.startFullHold()) },
			"another coordinator"},
		"sweep": {func(w *readWorld) {
			prepared := SweptName{Name: txn.NameOf(w.transfer(10), 1), Ours: true}
			w.persist()
			w.list(0, 1, prepared)
			w.tick(2)
			w.list(0, 1, prepared)
		}, "has finished a branch"},
		"order": {func(w *readWorld) {
			id := w.listUnknownBranch()
			w.order(id, true)
			w.do(Finished{ID: id, Branch: 1, RM: 1, Act: ActCommit,
				Standing: txn.StandingCommitted})
			w.persist()
		}, "has finished a branch"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newReadWorld(t, Config{Grace: 1})
			token := w.token(w.startFullHold())
			c.during(w)
			w.wantHold(w.do(ConfirmHold{Token: token}), c.want)
			if len(w.m.held.commits) > 0 {
				t.Error("commits are still held")
			}
		})
	}
}

func TestFullHoldGetsNoToken(t *testing.T) {
	const stuck = "waits for an operator"
	for name, c := range map[string]struct {
		before func(w *readWorld)
		want   string
	}{
		"delegate in doubt": {func(w *readWorld) { w.begin("ab", "a"); w.crash() }, "waits"},
		"delegate elsewhere": {func(w *readWorld) {
			w.addResource("x", "test", false)
			w.addResource("y", "test", false)
			w.begin("xy", "x")
		}, "waits"},
		"renamed resource": {func(w *readWorld) {
			w.addSecondName()
			id := w.begin("ad", "")
			w.do(Commit{Request: txn.CommitRequest{ID: id,
				Votes: []txn.BranchVote{vote(1, 0, 10), vote(2, 1, 10)}}})
			w.persist()
			w.applied(id, 1)
			w.m.Configured([]string{"a", "b", "c"})
		}, "waits"},
		"heuristic": {func(w *readWorld) {
			id := w.begin("ab", "a")
			w.crash()
			// The delegate's answer has no identity, so the marker may have been lost.
			w.do(Finished{ID: id, Branch: 1, RM: 1, Act: ActDecide,
				Standing: txn.StandingRolledBack})
			w.persist()
		}, stuck},
		"order": {func(w *readWorld) {
			id := w.listUnknownBranch()
			w.order(id, true)
			w.list(0, 1, SweptName{Name: txn.NameOf(id, 1), Ours: true})
		}, stuck},
		"unlisted failover": {func(w *readWorld) {
			id := w.transfer(10)
			w.persist()
			w.applied(id, 1)
			w.do(Finished{ID: id, Branch: 2, RM: 2, Act: ActCommit, Standing: txn.StandingCommitted,
				Evidence: txn.Evidence{Position: txn.Position{Timeline: 2}}})
		}, "has failed over"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newReadWorld(t, Config{})
			c.before(w)
			w.wantHold(w.startFullHold(), c.want)
		})
	}
}

func TestFullHoldWaitsForAnUndoneCommit(t *testing.T) {
	w := newReadWorld(t, Config{})
	id := w.transfer(10)
	w.persist()
	w.applied(id, 1, 2)
	w.list(1, 2, SweptName{Name: txn.NameOf(id, 2), Ours: true})
	start := StartHold{Databases: []txn.Snapshot{snap(0, 1), snap(1, 1), snap(2, 1)}}
	start.Databases[1].Timeline = 2
	w.wantHold(w.do(start), "may lack commits")
	w.list(1, 2)
	w.wantHold(w.do(start), "ok")
}

func TestFullHoldDelaysDelegatesAtOtherResources(t *testing.T) {
	w := newReadWorld(t, Config{})
	w.addResource("r", snapshotKind, true)
	w.addResource("x", "test", false)
	token := w.token(w.startFullHold())
	begin := w.do(Begin{Request: txn.BeginRequest{Resources: []string{"x", "r"}, Delegate: "x"}})
	w.persist()
	w.wantHold(begin, "waits")
	w.wantHold(w.do(ConfirmHold{Token: token}), "ok")
	w.wantHold(begin, "ok")
}

// TestFullHoldWaitsLongerThanARead: both share a hold, which begins while a delegate is running.
func TestFullHoldWaitsLongerThanARead(t *testing.T) {
	w := newReadWorld(t, Config{})
	first := w.token(w.hold("c"))
	full, read := w.startFullHold(), w.hold("ab")
	id := w.begin("ab", "a")
	w.check(first, false)
	w.tick(Instant(readtracker.MaxDrain))
	w.wantHold(w.do(ConfirmHold{Token: w.token(read)}), "the hold has ended")
	w.wantHold(full, "waits")
	w.reportDelegateCommit(id)
	w.wantHold(full, "waits")
	w.applied(id, 2)
	w.wantHold(w.do(ConfirmHold{Token: w.token(full)}), "ok")
}

func TestRefusedHoldNamesTheAwaitedDatabase(t *testing.T) {
	w := newReadWorld(t, Config{})
	id := w.transfer(10)
	w.persist()
	w.applied(id, 1)
	full := w.startFullHold()
	w.tick(Instant(time.Minute))
	w.wantHold(full, `has not been finished at "b" in time`)
}

func TestDeposedCoordinatorConfirmsNoHold(t *testing.T) {
	w := newReadWorld(t, Config{Shared: true})
	req := w.do(ConfirmHold{Token: w.token(w.startFullHold())})
	w.wantHold(req, "waits")
	w.do(Confirmed{Round: w.round})
	w.wantHold(req, "ok")
}
