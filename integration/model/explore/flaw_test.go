package explore

import (
	"slices"
	"strings"
	"testing"
)

// flawed is a world with one deliberate mistake, and the checker that must find it.
type flawed struct {
	flaw Flaw
	want Checker
	// says is a part of what the checker says.
	says string
	sc   Scenario
}

func flaws() []flawed {
	client := func(b Bounds) Scenario {
		return Scenario{Resources: resources("ab", proves), Transactions: ofClient("a", "b"),
			Bounds: b}
	}
	quick := client(Bounds{Crashes: 1})
	quick.Transactions = decided(quick.Transactions)
	asked := client(Bounds{Crashes: 1})
	asked.Transactions = ofCoordinator("a", "b")
	shared := client(Bounds{Sweeps: 2, Ticks: 1})
	shared.Resources[0].Decoys = true
	two := client(Bounds{Crashes: 1})
	two.Transactions = append(ofClient("a"), ofClient("a")...)
	left := client(Bounds{Ticks: 1, Noes: 1})
	left.Resources[1].Marks, left.Transactions = true, delegated("a", "b")
	return []flawed{
		{LooksOnly, ClientTruth, "is aborted, and 1.2 is committed", left},
		{DecidesFirst, Atomicity, "is rolled back", left},
		{MissingIsCommitted, NoMaskedHeuristic, "is not committed",
			client(Bounds{Interventions: 1})},
		{AnswerBeforeDone, Forget, "is not finished", client(Bounds{})},
		{VoteBeforeDurable, CommitValidity, "was never prepared", client(Bounds{})},
		{Unilateral, Atomicity, "is rolled back", client(Bounds{})},
		{FenceIgnored, Fencing, "obeys epoch 1 after epoch 2", asked},
		{ForeignTaken, Containment, "which is not ours", shared},
		{SentOnce, Liveness, "never over", client(Bounds{Losses: 1})},
		{SweepBlind, PresumedAbort, "its transaction runs", client(Bounds{Sweeps: 1})},
		{ToldBeforeDurable, LogBeforeSend, "without a durable record", client(Bounds{})},
		{LogLosesCommit, AcknowledgedDurability, "is committed, and 1.1 is not", quick},
		{LogLosesRange, ExactlyOnce, "given out twice", two},
		{FailedAppendAborts, UnknownAppend, "while its commit is in flight", client(Bounds{})},
		{AnswersUnowned, OneTruth, "was told ROLLED_BACK, and now COMMITTED",
			client(Bounds{Asks: 1})},
		{CrashIsRollback, ClientTruth, "after its transaction was rolled back",
			client(Bounds{Crashes: 1})},
		{ClockRunsBack, Assertion, "the clock went backwards", client(Bounds{})},
		{SaysGone, NeedlessAlarm, "a person is called", client(Bounds{})},
		{AbortsAtWill, AbortValidity, "for no reason", client(Bounds{})},
	}
}

// readFlaws are the flawed worlds of consistent reads.
func readFlaws() []flawed {
	read := func(r Read) Scenario {
		return Scenario{Resources: resources("ab", proves),
			Transactions: decided(ofClient("a", "b")), Reads: readOfBoth(r)}
	}
	return []flawed{
		{SnapshotBeforeToken, ConsistentRead, "and not at", read(Read{})},
		{StrictDropped, StrictRead, "before a read that lacks it", read(Read{Strict: true})},
		{HoldDropped, ReadHold, "commits during the hold", read(Read{Hold: true})},
	}
}

// lockFlaws are the flawed worlds of named locks.
func lockFlaws() []flawed {
	a, try := resources("a", proves), []LockCall{TryLock}
	two := func(b Bounds) Scenario {
		return Scenario{Resources: a, Lockers: sessions(try, try), Bounds: b}
	}
	again := Scenario{Resources: a, Lockers: sessions([]LockCall{TryLock, ReleaseLock, RenewLock}),
		Bounds: Bounds{Crashes: 1}}
	locked := func(b Bounds) Scenario {
		return Scenario{Resources: a, Transactions: ofClient("a"),
			Lockers: transactionAndSession(AwaitLock), Bounds: b}
	}
	return []flawed{
		{ClockRunsFast, OneHolder, "hold the lock at once", two(Bounds{Ticks: 1})},
		{LogLosesLock, RisingTokens, "granted to two holders", two(Bounds{Crashes: 1})},
		{LogLosesUnlock, RisingTokens, "granted after its end", again},
		{AnswerBeforeDone, TransactionLock, "passes on, and 1.1 is prepared", locked(Bounds{})},
		{LogLosesLock, TransactionLock, "commits after its lock has passed on",
			Scenario{Resources: resources("a", commitsPlainly), Transactions: ofCoordinator("a"),
				Lockers: transactionAndSession(TryLock), Bounds: Bounds{Crashes: 1}}},
		{ToldBeforeDurable, LogBeforeSend, "granted without a durable record", two(Bounds{})},
		{ClockStops, Liveness, "never free", two(Bounds{})},
	}
}

// TestFlaws proves that every checker can complain: each of these worlds goes wrong in one way, and
// the checker of that way finds it.
func TestFlaws(t *testing.T) {
	found := map[Checker]bool{}
	for _, f := range slices.Concat(flaws(), readFlaws(), lockFlaws()) {
		t.Run(f.flaw.String(), func(t *testing.T) {
			f.sc.Name, f.sc.Flaw, f.sc.Only = f.flaw.String(), f.flaw, f.want
			v := Run(f.sc).Violation
			if v == nil {
				t.Fatalf("%q does not complain", f.want)
			}
			t.Logf("%s: %s\n%s", v.Checker, v.What, v.History)
			if v.Checker != f.want || !strings.Contains(v.What, f.says) {
				t.Errorf("%s: %s; want %s: … %s …", v.Checker, v.What, f.want, f.says)
			}
			found[v.Checker] = true
		})
	}
	for _, c := range append(Checkers(), ConsistentRead, StrictRead, ReadHold, OneHolder,
		RisingTokens, TransactionLock) {
		if !found[c] {
			t.Errorf("no flaw is found by %q", c)
		}
	}
}
