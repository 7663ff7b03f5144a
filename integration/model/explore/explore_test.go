package explore

import (
	"slices"
	"strings"
	"testing"
)

func TestQuickScenarios(t *testing.T) { exploreScenarios(t, Scenarios(Quick)) }

// exploreScenarios wants every promise kept in all histories of each world. ran counts the worlds
// that the flag -run has selected.
func exploreScenarios(t *testing.T, all []Scenario) (ran, states int, seen map[string]bool) {
	t.Helper()
	seen = map[string]bool{}
	steps := 0
	for _, sc := range all {
		t.Run(sc.Name, func(t *testing.T) {
			r := Run(sc)
			t.Log(r)
			if r.Violation != nil || r.Cut {
				t.Error("not every history is good")
			}
			for _, s := range sc.MustSee {
				if r.Violation == nil && !slices.Contains(r.Sights, s) {
					t.Errorf("no history shows: %s", s)
				}
			}
			states, steps, ran = states+r.States, steps+r.Steps, ran+1
			for _, s := range r.Sights {
				seen[s] = true
			}
		})
	}
	if ran == 0 {
		t.Fatal("no world has that name; with GAVEL_EXPLORE=deep, TestScenarios has all")
	}
	t.Logf("explore: %d worlds, %d different states, %d steps between them", ran, states, steps)
	return ran, states, seen
}

// TestRunsAreAlike: the same scenario gives the same report, whatever the order of maps.
func TestRunsAreAlike(t *testing.T) {
	sc := Scenarios(Quick)[1]
	first, second := Run(sc), Run(sc)
	first.Took, second.Took = 0, 0
	if first.String() != second.String() || !slices.Equal(first.Sights, second.Sights) {
		t.Errorf("two runs differ:\n%s\n%s", first, second)
	}
}

// TestShortestHistory: a violation comes with one of the shortest ways to it, as a history that a
// person can read.
func TestShortestHistory(t *testing.T) {
	sc := Scenario{Name: "told too early", Resources: resources("a", proves),
		Transactions: ofClient("a"), Flaw: ToldBeforeDurable}
	v := Run(sc).Violation
	if v == nil || v.Checker != LogBeforeSend || v.Steps != 3 {
		t.Fatalf("%+v", v)
	}
	want := `
begin resources=(a)
----
reply #1 begun 1 [1=a]

# the client prepares 1.1 at a: YES xid 700

commit seq=1
1 yes
----
force COMMIT 1 {1@1 xid 700}

# faults end here

persist
----
send a COMMIT 1.1

# LOG BEFORE SEND: 1.1 is told to commit without a durable record
`
	if v.History != want {
		t.Errorf("the history is:\n%s", v.History)
	}
	report := Run(sc).String()
	for _, part := range []string{"told too early", "states", "log before send: 1.1 is told",
		"after 3 steps", "    force COMMIT 1"} {
		if !strings.Contains(report, part) {
			t.Errorf("the report does not say %q:\n%s", part, report)
		}
	}
}

// TestBoundOfStates: a search that is cut says so.
func TestBoundOfStates(t *testing.T) {
	sc := Scenarios(Quick)[1]
	sc.MaxStates = 20
	r := Run(sc)
	if !r.Cut || r.States > 60 || !strings.Contains(r.String(), "CUT") {
		t.Errorf("%s", r)
	}
}

// TestOnlyOneChecker: a checker that is not asked for does not count, and the search goes on.
func TestOnlyOneChecker(t *testing.T) {
	sc := Scenario{Name: "late", Resources: resources("a", proves), Transactions: ofClient("a"),
		Flaw: ToldBeforeDurable, Only: Containment}
	if v := Run(sc).Violation; v != nil {
		t.Errorf("%s: %s", v.Checker, v.What)
	}
}

// TestWorldsAreMadeAnew: a search that keeps no world in memory finds the same as one that does.
func TestWorldsAreMadeAnew(t *testing.T) {
	sc := Scenarios(Quick)[1]
	s := &search{sc: &sc, first: newWorld(&sc), seen: map[[2]uint64]struct{}{}}
	s.kept = map[int32]*world{}
	for i := range int32(maxKept) {
		s.kept[-i-1] = nil
	}
	s.explore()
	if want := Run(sc); len(s.nodes) != want.States || s.rep.Steps != want.Steps {
		t.Errorf("%d states and %d steps, want %d and %d", len(s.nodes), s.rep.Steps, want.States,
			want.Steps)
	}
}

func TestScenariosAreSound(t *testing.T) {
	names := map[string]bool{}
	for _, sc := range Scenarios(Deep) {
		if err := sc.validate(); err != nil || names[sc.Name] {
			t.Errorf("%s: %v, or twice", sc.Name, err)
		}
		names[sc.Name] = true
	}
	for name, sc := range map[string]Scenario{
		"nobody":         {},
		"no transaction": {Resources: resources("a", proves)},
		"too many":       {Resources: resources("abcdefghi", proves), Transactions: ofClient("a")},
		"not there":      {Resources: resources("a", proves), Transactions: ofClient("b")},
		"read of another resource": {Resources: resources("a", proves),
			Transactions: ofClient("a"), Reads: readOfBoth(Read{})},
		"lock of no transaction": {Resources: resources("a", proves),
			Lockers: transactionAndSession(TryLock)},
		"deposed on a private log": {Resources: resources("a", proves),
			Lockers: sessions([]LockCall{TryLock}), Bounds: Bounds{Depositions: 1}},
	} {
		if sc.validate() == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

// TestRunRefuses: a scenario that cannot be is a mistake of its author.
func TestRunRefuses(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("it ran")
		}
	}()
	Run(Scenario{Name: "empty"})
}

// TestEveryStepIsBounded: whatever a bound allows can happen as often, and no more.
func TestEveryStepIsBounded(t *testing.T) {
	b := Bounds{1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1}
	for k := doBegin; k <= doFlaw; k++ {
		left := b
		if at, _ := left.of(k); at != nil {
			*at--
		}
		_, spoils := left.of(k)
		harmless := slices.Contains([]kind{doBegin, doPrepare, doCommit, doAnnounce,
			doConfirm, doAsk, doEnlist, doCancel, doPersist, doArrive, doAnswer, doGiveUp,
			doPrepareGiveUp, doList, doSweep, doRegister, doOutage, doReturn, doDecide, doRun,
			doRunAgain, doHome, doLook, doMove, doMoveOn, doMoveFails, doForget, doRight, doOrder,
			doObey, doStartRead, doSnapshot, doCheckRead, doListAll, doLockCall, doBarrier,
			doObserve, doFindMarkers, doDeliverMarkers, doAwaitRelease, doAskForGrant, doFlaw},
			k)
		if spoils == harmless {
			t.Errorf("step %d: may spoil a commit: %v", k, spoils)
		}
	}
	w := newWorld(&Scenario{Resources: resources("a", proves), Transactions: ofClient("a"),
		Bounds: Bounds{Asks: 1}})
	w.take(choice{kind: doBegin})
	w.take(choice{kind: doAsk})
	for _, c := range w.choices(nil) {
		if c.kind == doAsk || c.kind == doBegin {
			t.Errorf("step %d is possible again", c.kind)
		}
	}
}

// TestFlawsHaveNames keeps the words of the flaws in their order.
func TestFlawsHaveNames(t *testing.T) {
	if AbortsAtWill.String() != "aborts at will" || Flaw(99).String() != "Flaw(99)" ||
		SentOnce.String() != "sent once" {
		t.Error(AbortsAtWill, SentOnce, Flaw(99))
	}
}
