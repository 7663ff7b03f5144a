package explore

import "github.com/gavel-tx/gavel/coordinator/protocol"

// sessions makes a Locker of each list of calls.
func sessions(calls ...[]LockCall) []Locker {
	var all []Locker
	for _, c := range calls {
		all = append(all, Locker{Calls: c})
	}
	return all
}

// transactionAndSession lets the first transaction and a session make the same one call.
func transactionAndSession(c LockCall) []Locker {
	return []Locker{{Transaction: 1, Calls: []LockCall{c}}, {Calls: []LockCall{c}}}
}

// quickLocks are small worlds about named locks.
func quickLocks() []Scenario {
	return []Scenario{
		{Name: "lock, two sessions", Resources: resources("a", proves),
			Lockers: sessions([]LockCall{TryLock, RenewLock, ReleaseLock}, []LockCall{AwaitLock}),
			Bounds:  Bounds{Ticks: 1},
			MustSee: []string{"lock passes on", "lease is renewed", "lock is released",
				"lease expires", "refuse LOCK_HELD", "refuse LOCK_LOST"}},
	}
}

// sessionLocks are worlds about leases and tokens.
func sessionLocks() []Scenario {
	a := resources("a", proves)
	return []Scenario{
		{Name: "lock, a longer lease and a wait that ends", Resources: a,
			Lockers: sessions([]LockCall{TryLock, ExtendLock}, []LockCall{AwaitLock}),
			Jump:    3 * second, Bounds: Bounds{Ticks: 2},
			MustSee: []string{"lease is renewed", "wait for a lock times out", "lock passes on"}},
		{Name: "lock, callers go away", Resources: a,
			Lockers: sessions([]LockCall{TryLock, ReleaseLock}, []LockCall{AwaitLock, AwaitLock}),
			Bounds:  Bounds{Cancels: 1, Ticks: 1},
			MustSee: []string{"lock call loses its answer", "lock passes on"}},
		{Name: "lock, a crash", Resources: a,
			Lockers: sessions([]LockCall{TryLock, ExtendLock}, []LockCall{TryLock}),
			Bounds:  Bounds{Crashes: 1, Ticks: 1},
			MustSee: []string{"lease is renewed in a later epoch",
				"lock passes on in a later epoch"}},
		{Name: "lock, a release and a crash", Resources: a,
			Lockers: sessions([]LockCall{TryLock, ReleaseLock, TryLock}, []LockCall{AwaitLock}),
			Bounds:  Bounds{Crashes: 1},
			MustSee: []string{"lock is released", "lock passes on in a later epoch"}},
		{Name: "lock, a deposed owner", Resources: a, Machine: protocol.Config{Shared: true},
			Lockers: sessions([]LockCall{TryLock, RenewLock}, []LockCall{TryLock}),
			Bounds:  Bounds{Depositions: 1, Lingers: 1, Ticks: 1},
			MustSee: []string{"lock call waits at a deposed owner",
				"lease is renewed at a deposed owner", "lock is granted at a deposed owner",
				"lock passes on in a later epoch"}},
	}
}

// transactionLocks are worlds about the lock of a transaction.
func transactionLocks() []Scenario {
	a, ab := resources("a", proves), resources("ab", proves)
	const committed, passed = "commit under a lock", "lock passes from a transaction"
	return []Scenario{
		{Name: "lock of a transaction, classic", Resources: ab, Transactions: ofClient("a", "b"),
			Lockers: transactionAndSession(AwaitLock), Bounds: Bounds{Rollbacks: 1},
			MustSee: []string{committed, passed, "lock passes to a transaction", "send ROLLBACK",
				"refuse BRANCH_SET_CLOSED"}},
		{Name: "lock of a transaction, delegate", Resources: withDelegate(),
			Transactions: delegated("a", "b"), Lockers: transactionAndSession(AwaitLock),
			MustSee: []string{committed, passed, "tell COMMITTED DELEGATE"}},
		{Name: "lock of a transaction, a crash", Resources: a, Transactions: ofClient("a"),
			Lockers: transactionAndSession(TryLock), Bounds: Bounds{Crashes: 1},
			MustSee: []string{committed, passed + " in a later epoch"}},
	}
}

// deepLocks are worlds about locks for a long run.
func deepLocks() []Scenario {
	a, shared := resources("a", proves), protocol.Config{Shared: true}
	const passed = "lock passes from a transaction in a later epoch"
	return []Scenario{
		{Name: "deep: lock, two crashes", Resources: a,
			Lockers: sessions([]LockCall{TryLock, ExtendLock, RenewLock, ReleaseLock},
				[]LockCall{AwaitLock, RenewLock}),
			Bounds:  Bounds{Crashes: 2, Ticks: 2},
			MustSee: []string{"lock passes on in a later epoch", "lease expires"}},
		{Name: "deep: lock, a deposed owner goes on", Resources: a, Machine: shared,
			Lockers: sessions([]LockCall{TryLock, RenewLock, ReleaseLock}, []LockCall{AwaitLock}),
			Jump:    3 * second, Bounds: Bounds{Depositions: 1, Lingers: 2, Ticks: 2},
			MustSee: []string{"lease is renewed at a deposed owner",
				"lock passes on in a later epoch"}},
		{Name: "deep: lock of a transaction, parallel, a crash",
			Resources: resources("ab", proves), Transactions: announced("a", "b"),
			Lockers: transactionAndSession(TryLock), Bounds: Bounds{Crashes: 1},
			MustSee: []string{"INQUIRE answered PREPARED", passed}},
		{Name: "deep: lock of a transaction, delegate, a crash", Resources: withDelegate(),
			Transactions: delegated("a", "b"), Lockers: transactionAndSession(TryLock),
			Bounds: Bounds{Crashes: 1}, MustSee: []string{"DECIDE answered COMMITTED", passed}},
		{Name: "deep: lock of a transaction, one phase, a crash",
			Resources: resources("a", commitsPlainly), Transactions: ofCoordinator("a"),
			Lockers: transactionAndSession(TryLock), Bounds: Bounds{Crashes: 1},
			MustSee: []string{"INQUIRE answered COMMITTED", passed}},
		{Name: "deep: lock of a transaction, a deposed owner", Resources: a, Machine: shared,
			Transactions: ofClient("a"), Lockers: transactionAndSession(TryLock),
			Bounds:  Bounds{Depositions: 1, Lingers: 2},
			MustSee: []string{"lock is granted at a deposed owner", passed}},
	}
}
