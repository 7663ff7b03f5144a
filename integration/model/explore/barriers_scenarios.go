package explore

import (
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
)

// maxBarrierStates ends a world about barriers early that has grown by mistake.
const maxBarrierStates = 60_000

const (
	sightShown    = "barrier shows a commit"
	sightMissed   = "observer misses a commit"
	sightRepeated = "barrier shows a commit that was repeated"
)

// observing has transactions look at their other resources first, and then at a.
func observing(start ObserverStart, ts []Transaction) []Transaction {
	for i := range ts {
		ts[i].Observer = Observer{Target: "a", Start: start}
	}
	return ts
}

// withObserver adds a transaction that looks at b, and then at a.
func withObserver(start ObserverStart, ts []Transaction) []Transaction {
	return append(ts, observing(start, ofClient("a", "b"))...)
}

// withCalledObserver adds a transaction that looks at b, and calls a process that looks at a.
func withCalledObserver(skipsBarrier bool, ts []Transaction) []Transaction {
	caller := observing(StartsWithCall, calling(ofClient("b"), "a"))
	caller[0].Observer.SkipsBarrier = skipsBarrier
	return append(ts, caller...)
}

func limitStates(all []Scenario) []Scenario {
	for i := range all {
		all[i].MaxStates = maxBarrierStates
	}
	return all
}

// quickBarriers are small worlds about barriers, in each plan.
func quickBarriers() []Scenario {
	ab := resources("ab", proves)
	quiet := append(resources("a", quietly), resources("b", marksQuietly)...)
	return limitStates([]Scenario{
		{Name: "barrier, classic", Resources: ab,
			Transactions: withObserver(StartsEarly, ofClient("a", "b")), Bounds: Bounds{Noes: 1},
			MustSee: []string{"tell COMMITTED CLASSIC", sightShown}},
		{Name: "barrier, the first of an epoch", Resources: ab,
			Transactions: withObserver(StartsWithCall, ofCoordinator("a", "b")),
			MustSee:      []string{sightShown}},
		{Name: "barrier, parallel", Resources: ab,
			Transactions: withObserver(StartsEarly, announced("a", "b")),
			MustSee:      []string{"told ahead of the record", sightShown}},
		{Name: "barrier, one phase", Resources: resources("ab", commitsPlainly),
			Transactions: withObserver(StartsEarly, reading("b", leaving("a", ofClient("a", "b")))),
			MustSee:      []string{"tell COMMITTED ONE_PHASE"}},
		{Name: "barrier, delegate", Resources: quiet,
			Transactions: withObserver(StartsEarly, delegated("a", "b")), Bounds: Bounds{Losses: 1},
			MustSee: []string{"lookup finds a marker", "lookup finds no marker", "lookup fails",
				"barrier waits for the client of a delegate", sightShown}},
		{Name: "barrier, parts", Resources: ab,
			Transactions: withCalledObserver(false, ofClient("a", "b")),
			MustSee:      []string{sightShown}},
	})
}

// troubledBarriers are worlds about barriers that meet each other, a fault, or a process without
// them.
func troubledBarriers() []Scenario {
	ab := resources("ab", proves)
	const earlier = "barrier shows a commit of an earlier epoch"
	return limitStates([]Scenario{
		{Name: "barrier, two share lookups", Resources: withDelegate(),
			Transactions: withObserver(StartsEarly, withObserver(StartsEarly, delegated("a", "b"))),
			MustSee:      []string{"lookup finds a marker", "lookup finds no marker", sightShown}},
		{Name: "barrier, a client dies after its marker", Resources: withDelegate(),
			Transactions: withObserver(StartsWithCall, delegated("a", "b")),
			Bounds:       Bounds{Ticks: 1},
			MustSee:      []string{"DECIDE answered COMMITTED", sightShown}},
		{Name: "barrier, a crash", Resources: ab, Bounds: Bounds{Crashes: 1},
			Transactions: withObserver(StartsAfterCrash, ofClient("a", "b")),
			MustSee:      []string{earlier}},
		{Name: "barrier, parallel, a crash", Resources: ab, Bounds: Bounds{Crashes: 1}, Large: true,
			Transactions: withObserver(StartsAfterCrash, announced("a", "b")),
			MustSee:      []string{"INQUIRE answered PREPARED", earlier}},
		{Name: "barrier, delegate, a crash", Resources: withDelegate(), Large: true,
			Transactions: withObserver(StartsAfterCrash, delegated("a", "b")),
			Bounds:       Bounds{Crashes: 1}, MustSee: []string{"lookup finds a marker", earlier}},
		{Name: "barrier, a delegate elsewhere, a crash", Large: true, Bounds: Bounds{Crashes: 1},
			Resources: append(withDelegate(), resources("c", proves)...),
			Transactions: slices.Concat(delegated("a", "b", "c"),
				observing(StartsAfterCrash, ofClient("a", "c"))),
			MustSee: []string{"lookup finds a marker", earlier}},
		{Name: "barrier, a deposed owner", Resources: ab, Machine: protocol.Config{Shared: true},
			Transactions: withObserver(StartsEarly, ofClient("a", "b")),
			Bounds:       Bounds{Depositions: 1, Lingers: 1},
			MustSee:      []string{"barrier waits at a deposed owner", sightShown}},
		{Name: "barrier, a part skips it", Resources: ab,
			Transactions: withCalledObserver(true, ofClient("a", "b")),
			MustSee:      []string{sightMissed, "tell ROLLED_BACK UNSET"}},
	})
}

// failoverBarriers are worlds in which the target of a barrier loses its last operation.
func failoverBarriers() []Scenario {
	ab := append(resources("a", proves), resources("b", quietly)...)
	plain := append(resources("a", commitsPlainly), resources("b", quietly)...)
	left := append(resources("a", proves), resources("b", marksQuietly)...)
	unnoticed := Bounds{Failovers: 1, LostOps: 1}
	listed := Bounds{Failovers: 1, LostOps: 1, Sweeps: 1}
	withTransfer := func(ts []Transaction) []Transaction {
		return append(ofClient("a", "b"), observing(StartsWithCall, ts)...)
	}
	all := limitStates([]Scenario{
		{Name: "barrier, a failover", Large: true, Resources: ab, Bounds: listed,
			Transactions: withTransfer(ofClient("a", "b")),
			MustSee:      []string{sightMissed, sightRepeated}},
		{Name: "barrier, a failover, one writer", Resources: plain, Bounds: unnoticed,
			Transactions: withTransfer(reading("b", leaving("a", ofClient("a", "b")))),
			MustSee:      []string{sightMissed, "send PREPARE"}},
		{Name: "barrier, delegate, a failover", Resources: left, Bounds: listed, Large: true,
			Transactions: withObserver(StartsWithCall, delegated("a", "b")),
			MustSee:      []string{sightMissed, sightRepeated}},
		{Name: "barrier, a failover and a crash", Resources: ab, Large: true,
			Bounds:       Bounds{Failovers: 1, LostOps: 1, Crashes: 1},
			Transactions: withTransfer(announced("a", "b")), MustSee: []string{sightMissed}},
	})
	for i := range all {
		// Sweeps repeat the commit, and show that, before the barrier gives up.
		all[i].Machine.Grace, all[i].ListAlways = second, true
	}
	return all
}
