package mutants

// lockMutants are the mutants of named locks, and of commands under a lock.
var lockMutants = []mutant{{
	name: "LOCK_TOLD_EARLY", fault: "tells a holder of its lock before the grant is durable",
	edits: []edit{{"coordinator/protocol/internal/locktable/acquire.go",
		`t.heldByClient[l.Principal]++`,
		`t.heldByClient[l.Principal]++
		if mutant.On() {
			t.reply(Reply{Req: w.req, Lock: t.describeLock(l)})
		}`}},
	tests: []test{
		world("S22", "lock, two sessions", "log before send"),
		{"S22", "protocol.TestHistories/locks", "reply #1 has report 1"},
		{"S22", "owners.TestFixedWorlds", "no order of these calls explains their answers"},
	},
}, {
	name: "LEASE_GOES_ON", fault: "lets the leases of an epoch go on in the next one",
	edits: []edit{{"coordinator/protocol/internal/locktable/table.go",
		`l.leaseEnd = now + g.TTL
`,
		`if l.leaseEnd = now + g.TTL; mutant.On() {
				l.leaseEnd = now + 1
			}
`}},
	tests: []test{
		world("S22", "lock, a crash", "one holder"),
		{"S22", "protocol.TestHistories/locks_restart", "lazy UNLOCK report 1"},
		{"S22", "owners.TestFixedWorlds", "two hold the lock at once"},
	},
}, {
	name:  "RENEWAL_UNPROVEN",
	fault: "answers a renewal without a proof that the log is still owned",
	edits: []edit{{"coordinator/protocol/internal/locktable/table.go", `r.NeedsProof = true`,
		`r.NeedsProof = !mutant.On()`}},
	tests: []test{
		world("S22", "lock, a deposed owner", "one holder"),
		{"S22", "protocol.TestHistories/locks_shared", "reply #2 has report 1 for 10s"},
		{"S22", "owners.TestFixedWorlds", "two hold the lock at once"},
	},
}, {
	name:  "LOCK_ENDS_EARLY",
	fault: "answers that a lock is lost or released before that is durable",
	edits: []edit{{"coordinator/protocol/internal/locktable/release.go",
		`if token == 0 || all[i].token == token {`,
		`if (token == 0 || all[i].token == token) && !mutant.On() {`}},
	tests: []test{
		world("S22", "lock, a release and a crash", "rising tokens"),
		{"S22", "protocol.TestHistories/locks_ended", "reply #2 refused LOCK_LOST"},
	},
}, {
	name: "TOKENS_FORGOTTEN", fault: "counts the tokens of locks from the beginning in each epoch",
	edits: []edit{{"coordinator/protocol/internal/locktable/table.go", `for _, g := range held {`,
		`if mutant.On() {
		t.lastToken = 0
	}
	for _, g := range held {`}},
	tests: []test{
		world("S22", "lock, a release and a crash", "assertion"),
		{"S22", "protocol.TestHistories/locks_restart", "force LOCK other 1 to"},
	},
}, {
	name:  "LOCK_ENDS_WITH_DECISION",
	fault: "gives the lock of a transaction on before its branches are committed",
	edits: []edit{{"coordinator/protocol/classic.go",
		`t.state, t.commitRecord = txn.StateCommitting, recordDurable
`,
		`t.state, t.commitRecord = txn.StateCommitting, recordDurable
	if mutant.On() {
		m.releaseLocks(t.id)
	}
`}},
	tests: []test{
		world("S23", "lock of a transaction, classic", "transaction lock"),
		{"S23", "protocol.TestHistories/locks_txn", "lazy UNLOCK report 1"},
	},
}, {
	name: "TOKENS_STAY", fault: "begins above the last token of the log, whatever the clock says",
	edits: []edit{{"coordinator/protocol/internal/locktable/table.go",
		`t.wallAtStart = max(wall, 0)`,
		`if !mutant.On() {
		t.wallAtStart = max(wall, 0)
	}`}},
	tests: []test{{"S22", "TestTokensAfterALogWasSetBack", "the older log gives token"}},
}, {
	name: "LOCK_OF_ANYONE", fault: "lets each client renew and release the locks of all others",
	edits: []edit{{"coordinator/protocol/internal/locktable/lease.go", `case l.HasSameHolder(`,
		`case mutant.On(), l.HasSameHolder(`}},
	tests: []test{{"S18", "TestLocksOfClients", "want PERMISSION_DENIED"}},
}, {
	name:  "JOB_UNTIED",
	fault: "leaves the process group of a command running when gavel lock is killed",
	edits: []edit{{"cmd/gavel/internal/command/lock/group_linux.go", `var ends [2]int`,
		`if mutant.On() {
		return func() {}, nil
	}
	var ends [2]int`}},
	tests: []test{{"S22", "TestSignalEndsGroup/SIGKILL", "still waiting for: the group is tied"}},
}, {
	name: "JOB_LEFT_RUNNING", fault: "releases the lock of a command whose first process has ended",
	edits: []edit{{"cmd/gavel/internal/command/lock/run.go", `lost := o.awaitStop(ctx, p, g, lock)`,
		`lost := o.awaitStop(ctx, p, g, lock)
	if mutant.On() && p.Ended() {
		lock.Unlock()
		time.Sleep(10 * time.Second)
	}`}},
	tests: []test{{"S22", "TestExitEndsGroup", "the command goes on under the next holder"}},
}, {
	name:  "JOB_OUTLASTS_LEASE",
	fault: "gives a command all of --kill-after, although its lease ends before",
	edits: []edit{{"cmd/gavel/internal/command/lock/run.go",
		`lock.Context().Err() == nil && time.Until(lock.LeaseEnd()) > margin {`,
		`(mutant.On() ||
		lock.Context().Err() == nil && time.Until(lock.LeaseEnd()) > margin) {`}},
	tests: []test{{"S22", "TestGroupEndsBeforeLease", "the command goes on under the next holder"}},
}, {
	name: "AT_LEAST_RELEASED", fault: "releases a lock within the time of LockAtLeast",
	edits: []edit{{"client/lock_lease.go", `case time.Now().Before(l.minHoldEnd):`,
		`case time.Now().Before(l.minHoldEnd) && !mutant.On():`}},
	tests: []test{{"S22", "TestLockIsHeldAtLeast", "the lock is free after"}},
}, {
	name: "AT_LEAST_UNRECORDED", fault: "asks for a first lease that is shorter than LockAtLeast",
	edits: []edit{{"client/lock_lease.go", `if r.TTL >= txn.MinLockTTL {`,
		`if r.TTL >= txn.MinLockTTL && !mutant.On() {`}},
	tests: []test{{"S22", "TestAtLeastOutlivesProcess/kill", "the next holder began after"}},
}}
