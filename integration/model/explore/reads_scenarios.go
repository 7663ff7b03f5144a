package explore

import "github.com/gavel-tx/gavel/coordinator/protocol"

// readOfBoth is one read of the resources a and b.
func readOfBoth(r Read) []Read {
	r.Resources = []string{"a", "b"}
	return []Read{r}
}

func readOfA(r Read) []Read {
	r.Resources = []string{"a"}
	return []Read{r}
}

// withDelegate are the resources a and b, of which b can keep markers.
func withDelegate() []Resource { return append(resources("a", proves), resources("b", marks)...) }

// quickReads are small worlds about consistent reads.
func quickReads() []Scenario {
	return []Scenario{
		{Name: "read, classic", Resources: resources("ab", proves),
			Transactions: ofClient("a", "b"), Reads: readOfBoth(Read{Retries: 1}),
			MustSee: []string{"tell COMMITTED CLASSIC", "read shows a commit",
				"read precedes a commit", "check waits for a transaction", "snapshot is stale",
				"read is accepted after a retry"}},
		{Name: "read, delegate", Resources: withDelegate(),
			Transactions: delegated("a", "b"), Reads: readOfBoth(Read{Retries: 1}),
			MustSee: []string{"tell COMMITTED DELEGATE", "read shows a commit",
				"check waits for a transaction", "snapshot is stale"}},
	}
}

// strictReads are worlds about what a strict read shows, in each plan.
func strictReads() []Scenario {
	ab, strict := resources("ab", proves), readOfBoth(Read{Strict: true})
	const shown, stale = "read shows an acknowledged commit", "snapshot is stale"
	return []Scenario{
		{Name: "strict read, classic", Resources: ab,
			Transactions: decided(ofClient("a", "b")), Reads: strict,
			MustSee: []string{"tell COMMITTED CLASSIC", shown, stale}},
		{Name: "strict read, parallel", Resources: ab,
			Transactions: announced("a", "b"), Reads: strict,
			MustSee: []string{"told ahead of the record", shown, stale}},
		{Name: "strict read, one phase", Resources: resources("a", commitsPlainly),
			Transactions: ofCoordinator("a"),
			Reads:        readOfA(Read{Strict: true, Retries: 1}),
			Bounds:       Bounds{Noes: 1},
			MustSee: []string{"tell COMMITTED ONE_PHASE", shown, "check waits for a transaction",
				"refuse READ_EXPIRED"}},
		{Name: "strict read, delegate", Resources: withDelegate(),
			Transactions: delegated("a", "b"), Reads: strict, Bounds: Bounds{Noes: 1},
			MustSee: []string{"tell COMMITTED DELEGATE", "tell ROLLED_BACK DELEGATE", shown,
				stale}},
	}
}

// troubledReads are worlds about holds, and about reads that meet a fault.
func troubledReads() []Scenario {
	ab, held := resources("ab", proves), readOfBoth(Read{Hold: true})
	return []Scenario{
		{Name: "read with a hold, classic", Resources: ab, Transactions: ofClient("a", "b"),
			Reads: held, Bounds: Bounds{Ticks: 1},
			MustSee: []string{"hold delays a commit", "hold ends before its check"}},
		{Name: "read with a hold, delegate", Resources: withDelegate(),
			Transactions: delegated("a", "b"), Reads: held, Bounds: Bounds{Cancels: 1},
			MustSee: []string{"hold delays a Begin", "read loses its answer"}},
		{Name: "read, a crash", Resources: ab, Transactions: decided(ofClient("a", "b")),
			Reads: readOfBoth(Read{Strict: true}), Bounds: Bounds{Crashes: 1},
			MustSee: []string{"refuse READ_EXPIRED", "read is accepted by a later epoch",
				"read loses its answer"}},
		{Name: "strict read, a deposed owner", Resources: resources("a", proves),
			Transactions: decided(ofClient("a")), Reads: readOfA(Read{Strict: true}),
			Machine: protocol.Config{Shared: true},
			Bounds:  Bounds{Depositions: 1, Lingers: 2, Asks: 1},
			MustSee: []string{"check waits at a deposed owner",
				"read is accepted by a deposed owner", "read is accepted by a later epoch"}},
	}
}

// restorePoints are worlds about the hold that the coordinator confirms.
func restorePoints() []Scenario {
	point := readOfBoth(Read{RestorePoint: true})
	return []Scenario{
		{Name: "restore point, classic", Resources: resources("ab", proves),
			Transactions: ofClient("a", "b"), Reads: point, Bounds: Bounds{Ticks: 1},
			MustSee: []string{"hold delays a commit", "refuse READ_EXPIRED",
				"read shows a commit"}},
		{Name: "restore point, delegate", Resources: withDelegate(),
			Transactions: delegated("a", "b"), Reads: point,
			MustSee: []string{"hold delays a Begin", "read shows a commit"}},
	}
}

// deepReads are worlds about reads for a long run.
func deepReads() []Scenario {
	a, ab, strict := resources("a", proves), resources("ab", proves), readOfBoth(Read{Strict: true})
	const later, shown = "read is accepted by a later epoch", "read shows an acknowledged commit"
	return []Scenario{
		{Name: "deep: restore point, parallel, a crash", Resources: ab,
			Transactions: announced("a", "b"), Reads: readOfBoth(Read{RestorePoint: true}),
			Bounds: Bounds{Crashes: 1}, MustSee: []string{"hold delays a commit", later}},
		{Name: "deep: restore point, delegate, a crash", Resources: withDelegate(),
			Transactions: delegated("a", "b"), Reads: readOfBoth(Read{RestorePoint: true}),
			Bounds:  Bounds{Crashes: 1},
			MustSee: []string{"DECIDE answered COMMITTED", later}},
		{Name: "deep: restore point, a deposed owner", Resources: ab,
			Transactions: ofClient("a", "b"), Reads: readOfBoth(Read{RestorePoint: true}),
			Machine: protocol.Config{Shared: true}, Bounds: Bounds{Depositions: 1, Lingers: 1},
			MustSee: []string{"check waits at a deposed owner", later}},
		{Name: "deep: read, a deposed owner", Resources: ab, Transactions: ofClient("a", "b"),
			Machine: protocol.Config{Shared: true}, Reads: readOfBoth(Read{}),
			Bounds:  Bounds{Depositions: 1, Lingers: 1},
			MustSee: []string{"check waits at a deposed owner", later}},
		{Name: "deep: strict read, two transactions", Resources: a,
			Transactions: decided(append(ofClient("a"), ofClient("a")...)),
			Reads:        readOfA(Read{Strict: true}),
			MustSee:      []string{"snapshot lists a running transaction", shown}},
		{Name: "deep: strict read, parallel, a crash", Resources: ab,
			Transactions: announced("a", "b"), Reads: strict, Bounds: Bounds{Crashes: 1},
			MustSee: []string{"INQUIRE answered PREPARED", later, shown}},
		{Name: "deep: strict read, one phase, a crash", Resources: resources("a", commitsPlainly),
			Transactions: ofCoordinator("a"), Reads: readOfA(Read{Strict: true, Retries: 1}),
			Bounds:  Bounds{Crashes: 1},
			MustSee: []string{"INQUIRE answered COMMITTED", later, shown}},
		{Name: "deep: read, delegate, a crash", Resources: withDelegate(),
			Transactions: delegated("a", "b"), Reads: readOfBoth(Read{}),
			Bounds:  Bounds{Crashes: 1},
			MustSee: []string{"DECIDE answered COMMITTED", later, "read shows a commit"}},
		{Name: "deep: read with a hold, parallel", Resources: ab,
			Transactions: announced("a", "b"), Reads: readOfBoth(Read{Strict: true, Hold: true}),
			Bounds:  Bounds{Ticks: 1, Cancels: 1},
			MustSee: []string{"hold delays a commit", "told ahead of the record", shown}},
		{Name: "deep: two reads with a hold, delegate", Resources: withDelegate(),
			Transactions: delegated("a", "b"), Bounds: Bounds{Ticks: 1},
			Reads: append(readOfBoth(Read{Hold: true}),
				readOfA(Read{Strict: true, Hold: true})...),
			MustSee: []string{"hold delays a Begin", "hold ends before its check", shown}},
	}
}
