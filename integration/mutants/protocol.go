package mutants

// protocolMutants are the mutants of the protocol's machine, each with the world of the explorer
// that shows it soonest.
var protocolMutants = []mutant{{
	name: "NO_LOG", fault: "decides without a record",
	edits: []edit{{"coordinator/protocol/classic.go",
		`m.appendCommit(t, prepared, !m.canDeferCommitRecord(t))`,
		`if mutant.On() {
		m.onCommitDurable(t)
		return
	}
	m.appendCommit(t, prepared, !m.canDeferCommitRecord(t))`}},
	tests: []test{world("S6", "nothing goes wrong", "log before send")},
}, {
	name: "PHASE2_BEFORE_COMMIT_DURABLE", fault: "sends COMMIT before the record is durable",
	edits: []edit{{"coordinator/protocol/classic.go",
		`m.requestOwnershipProof(t)
}`,
		`m.requestOwnershipProof(t)
	if mutant.On("ACK_BEFORE_LOG") {
		t.state = txn.StateCommitting
		m.replyToWaiters(t)
		t.state = txn.StateDeciding
	}
	if mutant.On("PHASE2_BEFORE_COMMIT_DURABLE") {
		m.startPhaseTwo(t)
	}
}`}},
	tests: []test{
		world("S6", "nothing goes wrong", "log before send"),
		world("S6", "parallel, nothing goes wrong", "log before send"),
		rule("S1", "no branch commits before COMMIT is durable", "atomicity"),
	},
}, {
	name: "ACK_BEFORE_LOG", fault: "tells the client before the record is durable",
	// It shares an edit of PHASE2_BEFORE_COMMIT_DURABLE.
	tests: []test{world("S10", "answered when decided, crash and loss", "unknown append")},
}, {
	name:  "UNLOGGED_ABORT",
	fault: "tells an abort, and rolls back, although an intent may be durable",
	edits: []edit{{"coordinator/protocol/parallel.go",
		`func (parallel) abort(m *Machine, t *transaction) { m.appendAbort(t) }`,
		`func (parallel) abort(m *Machine, t *transaction) {
	if mutant.On() {
		m.startRollback(t)
		return
	}
	m.appendAbort(t)
}`}},
	tests: []test{
		world("S10", "parallel, a refusal and a rollback", "unknown append"),
		rule("S2", "after an intent an abort is recorded", "one truth"),
		rule("S9", "who is deposed does not roll back either", "one truth"),
	},
}, {
	name: "IMPLICIT_ACK_WITHOUT_INTENT", fault: "tells a commit before its intent is durable",
	edits: []edit{{"coordinator/protocol/parallel.go", `!t.intentDurable || !t.ownershipProven {`,
		`!(t.intentDurable || mutant.On("IMPLICIT_ACK_WITHOUT_INTENT")) ||
		!(t.ownershipProven || mutant.On("IMPLICIT_ACK_WITHOUT_CONFIRM")) {`}},
	tests: []test{
		world("S6", "parallel, nothing goes wrong", "unknown append"),
		rule("S5", "nobody is told before the intent is durable", "one truth"),
	},
}, {
	name:  "IMPLICIT_ACK_WITHOUT_CONFIRM",
	fault: "tells a commit without knowing who owns the log by now",
	// It shares an edit of IMPLICIT_ACK_WITHOUT_INTENT.
	edits: []edit{{"coordinator/protocol/parallel.go",
		`m.proofs.next.ids = append(m.proofs.next.ids, t.id)
	}`,
		`m.proofs.next.ids = append(m.proofs.next.ids, t.id)
	}
	if mutant.On() {
		m.tryImplicitCommit(t)
	}`}},
	tests: []test{
		world("S9", "parallel, a deposed owner goes on", "unknown append"),
		rule("S9", "who tells has confirmed that it owns the log", "one truth"),
		{"S2", "owners.TestFixedWorlds", " was told "},
	},
}, {
	name:  "IMPLICIT_ACK_WITH_READER",
	fault: "tells a commit although a branch of its intent has nothing prepared",
	edits: []edit{{"coordinator/protocol/parallel.go", `if prepared < t.listedBranches {`,
		`if prepared < t.listedBranches && !mutant.On() {`}},
	tests: []test{
		world("S3", "parallel, a reader among them", "unknown append"),
		rule("S3", "a branch that only read implies nothing", "one truth"),
	},
}, {
	name:  "ONE_RIGHT_IS_ENOUGH",
	fault: "tells a commit because one branch was prepared while its right was there",
	edits: []edit{{"coordinator/protocol/parallel.go", `owned == prepared:`,
		`(owned == prepared || owned > 0 && mutant.On()):`}},
	tests: []test{rule("S9", "a right at one resource says nothing about the other", "one truth")},
}, {
	name:  "GONE_IS_NEVER_PREPARED",
	fault: "takes a branch that a failover has lost for one that never was",
	edits: []edit{{"coordinator/protocol/parallel.go",
		`return shown.Identity == intended.Identity && shown.Timeline == intended.Timeline &&`,
		`if s == txn.StandingGone && mutant.On() {
		return true
	}
	return shown.Identity == intended.Identity && shown.Timeline == intended.Timeline &&`}},
	tests: []test{
		world("S5", "parallel, failover to a standby that lags", "acknowledged durability"),
		rule("S2", "what another server has not may be lost", "one truth"),
	},
}, {
	name: "ABORT_WHILE_APPENDING", fault: "rolls back while the decision is on its way to the disk",
	edits: []edit{
		{"coordinator/protocol/finish.go", `if !t.isUndecided() {`,
			`if !t.isUndecided() && !mutant.On() {`},
		{"coordinator/protocol/finish.go", `if t.isUndecided() {`,
			`if t.isUndecided() ||
		mutant.On() && t.state == txn.StateDeciding {`},
	},
	tests: []test{world("S2", "two transactions of one key", "unknown append")},
}, {
	name: "COMMIT_ON_MISSING_VOTE", fault: "takes a branch without a vote for one that only read",
	edits: []edit{{"coordinator/protocol/classic.go", `|| t.firstUnvotedBranch() != nil {`,
		`|| t.firstUnvotedBranch() != nil && !mutant.On() {`}},
	tests: []test{
		world("S3", "votes of the client, crash and loss", "commit validity"),
		world("S3", "grant, the coordinator collects a vote", "commit validity"),
	},
}, {
	name: "VOTE_IDENTITY_UNCHECKED", fault: "takes a Yes from another database",
	edits: []edit{{"coordinator/protocol/classic.go", `case v.Evidence.Identity != r.Identity:`,
		`case mutant.On():
		case v.Evidence.Identity != r.Identity:`}},
	tests: []test{world("S3", "votes from another server", "commit validity")},
}, {
	name: "RESUME_VOTING", fault: "lets votes of an older epoch decide",
	edits: []edit{
		{"coordinator/protocol/classic.go",
			`if t == nil {
		m.replyKnown(e.Req, r.ID)`,
			`if t == nil && mutant.On() {
		t = m.resumeVoting(r)
	}
	if t == nil {
		m.replyKnown(e.Req, r.ID)`},
		{"coordinator/protocol/classic.go",
			`// sendPrepares sends Prepare to every branch whose vote is not known.`,
			`// resumeVoting goes on by its client's votes where an earlier epoch stopped.
func (m *Machine) resumeVoting(r txn.CommitRequest) *transaction {
	known := m.knownResult(r.ID)
	if known == nil || known.Cause != txn.CausePresumed || len(r.Votes) == 0 {
		return nil
	}
	t := &transaction{id: r.ID, state: txn.StateActive, begun: m.now,
		deadline: m.now + m.cfg.DefaultTimeout}
	for _, v := range r.Votes {
		for _, res := range m.resources {
			if res.Identity == v.Evidence.Identity {
				t.growBranches(v.Branch)
				*t.branch(v.Branch) = branch{no: v.Branch, rm: res.RM, state: txn.BranchEnlisted}
			}
		}
	}
	m.addTransaction(t)
	m.active++
	return t
}

// sendPrepares sends Prepare to every branch whose vote is not known.`},
	},
	tests: []test{world("S3", "votes from another server", "commit validity")},
}, {
	name: "SOFT_NO_IS_DEFINITIVE", fault: "takes an unknown vote for a No",
	edits: []edit{{"coordinator/protocol/classic.go",
		`b.lastErr = truncateReason(v.Reason)
	}`,
		`b.lastErr = truncateReason(v.Reason)
		if mutant.On() {
			m.abort(t, abortReason{txn.CauseVotedNo, b.lastErr, r.Name, v.SQLState})
		}
	}`}},
	tests: []test{world("S4", "three branches, two losses", "abort validity")},
}, {
	name: "HEURISTIC", fault: "gives up a prepared branch that has waited for long",
	edits: []edit{{"coordinator/protocol/tick.go",
		`m.replyToWaiters(t)
	}`,
		`m.replyToWaiters(t)
		if mutant.On() {
			m.sendMessage(ActRollback, t, &t.branches[0])
		}
	}`}},
	tests: []test{world("S1", "late PREPARE, deadline, sweep", "presumed abort")},
}, {
	name:  "DELEGATE_UNWRITTEN",
	fault: "tells of a transaction whose delegate is not on the disk yet",
	edits: []edit{{"coordinator/protocol/begin.go",
		`t.beginWaiters = append(t.beginWaiters, e.Req)`,
		`if mutant.On() {
		m.replyBegun(t, e.Req)
		return
	}
	t.beginWaiters = append(t.beginWaiters, e.Req)`}},
	tests: []test{
		world("S7", "delegate, nothing goes wrong", "log before send"),
		rule("L1", "nobody hears of a transaction whose delegate is not on the disk", "liveness"),
	},
}, {
	name: "DELEGATE_PRESUMED", fault: "calls one off without asking for its marker",
	edits: []edit{{"coordinator/protocol/delegate.go", `if d.state == txn.BranchRolledBack || `,
		`if d.state == txn.BranchRolledBack || mutant.On() || `}},
	tests: []test{
		world("S2", "delegate, a refusal and a rollback", "client truth"),
		world("S2", "grant, a late marker", "client truth"),
		rule("S1", "only the marker calls off", "atomicity"),
	},
}, {
	name:  "MARKER_LOSS_UNNOTICED",
	fault: "takes a marker that a failover has lost for one that never was",
	edits: []edit{{"coordinator/protocol/delegate.go", `case t.resumed && moved:`,
		`case t.resumed && moved && !mutant.On():`}},
	tests: []test{world("S5", "delegate, failover of the delegate", "acknowledged durability"),
		{"S5", "TestFailoverOfAnUndeclaredDelegateNeedsAnOperator",
			"without a declaration, the outcome is"}},
}, {
	name: "MARKER_REMOVED_EARLY", fault: "removes the markers of transactions that have not ended",
	edits: []edit{{"coordinator/protocol/sweep.go",
		`for _, id := range ids {
		switch {`,
		`for _, id := range ids {
		if mutant.On() && id.Log() == m.state.Log {
			obsolete = append(obsolete, id)
			continue
		}
		switch {`}},
	tests: []test{world("S8", "delegate, late marker, deadline, sweeps", "forget")},
}, {
	name: "FORGET_EARLY", fault: "ends a transaction whose branches are not all finished",
	edits: []edit{{"coordinator/protocol/finish.go",
		`case !t.allBranchesEnded() || t.state == txn.StateHeuristic:`,
		`case !t.allBranchesEnded() && !mutant.On(),
		t.state == txn.StateHeuristic:`}},
	tests: []test{world("S8", "nothing goes wrong", "forget")},
}, {
	name:  "CLOSED_EARLY",
	fault: "lets an operator close a transaction that has a branch which may still end",
	edits: []edit{
		{"coordinator/protocol/heuristic.go",
			`case b.rm == 0 || !b.isOpen() && !b.endRecordPending:`,
			`case b.rm == 0 || !b.isOpen() && !b.endRecordPending ||
			mutant.On():`},
		{"coordinator/protocol/heuristic.go", `if len(open) > 0 || t.state != txn.StateHeuristic {`,
			`if !mutant.On() && (len(open) > 0 ||
		t.state != txn.StateHeuristic) {`},
	},
	tests: []test{world("S8", "an operator deals with it", "forget")},
}, {
	name: "CLOSED_TOLD_EARLY", fault: "tells that a transaction is closed before that is durable",
	edits: []edit{{"coordinator/protocol/heuristic.go",
		`		t.closing = true
`,
		`		t.closing = true
		if mutant.On() {
			reported := m.buildResult(t)
			reported.State = txn.StateClosed
			m.reply(Reply{Req: e.Req, Result: reported})
			e.Req = 0
		}
`}},
	tests: []test{world("S6", "an operator deals with it", "log before send")},
}, {
	name:  "LISTING_FORGOTTEN",
	fault: "keeps nothing of what a listing shows of branches that have not voted",
	edits: []edit{{"coordinator/protocol/sweep.go", `if b != nil && b.rm == r.RM && `,
		`if b != nil && !mutant.On() && b.rm == r.RM && `}},
	tests: []test{world("S16", "a person commits what a listing has shown", "no masked heuristic")},
}, {
	name:  "KEPT_UNWRITTEN",
	fault: "lets the low-water mark pass a heuristic transaction without a record of it",
	edits: []edit{{"coordinator/protocol/heuristic.go", `id.Seq() < low && !t.kept {`,
		`id.Seq() < low && !t.kept && !mutant.On() {`}},
	tests: []test{world("S5", "outcomes are forgotten around one that is heuristic", "assertion")},
}, {
	name: "NOTFOUND_IS_OK", fault: "takes a branch that is gone for a committed one",
	edits: []edit{{"coordinator/protocol/recovery_table.go", `case f.Standing == txn.StandingHeld:`,
		`case mutant.On("RECOVER_COMMIT") && f.Says == SaysNothing && prepared:
		return 'E', VerdictCommit
	case mutant.On("NOTFOUND_IS_OK") && f.Says == SaysCommit && f.Standing == txn.StandingGone:
		return 'B', VerdictAcknowledge
	case f.Standing == txn.StandingHeld:`}},
	tests: []test{world("S16", "failover, nothing is proven", "no masked heuristic")},
}, {
	name: "RECOVER_COMMIT", fault: "commits what is prepared and has no record",
	// It shares an edit of NOTFOUND_IS_OK.
	tests: []test{world("S7", "votes from another server", "log before send")},
}, {
	name: "SWEEP_INFLIGHT", fault: "takes a running transaction's branch for an orphan",
	edits: []edit{{"coordinator/protocol/sweep.go", `if t != nil && (!t.isDecided() || asked) {`,
		`if t != nil && (!t.isDecided() || asked) && !mutant.On() {`}},
	tests: []test{world("S7", "failover, nothing is proven", "presumed abort")},
}, {
	name: "ONE_PHASE_UNLOGGED", fault: "commits in one phase without the record before",
	edits: []edit{{"coordinator/protocol/onephase.go", `m.append(OnePhaseRecord{`,
		`if mutant.On() {
		onePhase{}.onDurable(m, t, OnePhaseRecord{})
		return true
	}
	m.append(OnePhaseRecord{`}},
	tests: []test{world("S7", "one phase, crash and loss", "log before send")},
}, {
	name:  "ONE_PHASE_DENIED",
	fault: "records an abort of what an inquiry has found committed in one phase",
	edits: []edit{{"coordinator/protocol/onephase.go",
		`fenced := e.Act == ActInquire && t.id.Log() == m.state.Log`,
		`if mutant.On() && e.Act == ActInquire &&
		verdict == VerdictAcknowledge {
		verdict = VerdictRollback
	}
	fenced := e.Act == ActInquire && t.id.Log() == m.state.Log`}},
	tests: []test{world("S2", "one phase, crash and loss", "client truth")},
}, {
	name: "ONE_PHASE_TOLD_EARLY", fault: "tells a commit in one phase before its record is durable",
	edits: []edit{{"coordinator/protocol/onephase.go", `case VerdictRollback:`,
		`if mutant.On() {
			t.implicitlyCommitted = true
			for i := range t.waiters {
				t.waiters[i].deadline = 0
			}
			m.replyToWaiters(t)
		}
	case VerdictRollback:`}},
	tests: []test{world("S5", "one phase, crash and loss", "unknown append")},
}, {
	name: "OLD_LOG_IN_BLOCK", fault: "presumes abort for names that the log has never handed out",
	edits: []edit{{"coordinator/protocol/recovery_table.go", `case n.Seq >= next || s.Lost(n.Seq):`,
		`case (n.Seq >= next || s.Lost(n.Seq)) && !mutant.On():`}},
	tests: []test{world("S13", "branches of others", "containment")},
}, {
	name:  "HOLE_UNNOTICED",
	fault: "presumes abort for names of a lost epoch until their loss is on the disk",
	edits: []edit{{"coordinator/protocol/sequences.go", `if len(m.pendingHoles) > 0 {`,
		`if len(m.pendingHoles) > 0 && !mutant.On() {`}},
	tests: []test{world("S13", "branches of others", "containment")},
}, {
	name: "FOREIGN_IS_OURS", fault: "presumes abort for names of another log",
	edits: []edit{{"coordinator/protocol/recovery_table.go", `case n.Log != s.Log:`,
		`case n.Log != s.Log && !mutant.On():`}},
	tests: []test{world("S15", "branches of others", "containment")},
}, {
	name: "ID_ABOVE_HIGHWATER", fault: "hands out sequences before they are durably reserved",
	edits: []edit{{"coordinator/protocol/begin.go",
		`if m.nextSeq >= m.state.High || len(m.pendingHoles) > 0 {`,
		`if mutant.On() {
	} else if m.nextSeq >= m.state.High || len(m.pendingHoles) > 0 {`}},
	tests: []test{world("S14", "sequences run out", "client truth")},
}, {
	name: "KEY_NOT_LOGGED", fault: "leaves the idempotency key out of the record",
	edits: []edit{{"coordinator/protocol/classic.go",
		`t.commitRecord = recordPending
`,
		`t.commitRecord = recordPending
	if mutant.On() {
		key := t.key
		t.key = Key{}
		defer func() { t.key = key }()
	}
`}},
	tests: []test{world("S14", "two transactions of one key", "exactly once")},
}, {
	name: "KEYS_LEAVE_EARLY", fault: "forgets the keys that are on their way to a table",
	edits: []edit{{"coordinator/protocol/keys.go", `s.moving = keySet{old.byHash, move.Keys}`,
		`if s.moving = (keySet{old.byHash, move.Keys}); mutant.On() {
		s.moving = keySet{}
	}`}},
	tests: []test{world("S14", "keys move to a table", "exactly once")},
}, {
	name:  "LOOKED_ONCE",
	fault: "takes a look at the tables for true although keys have moved since",
	edits: []edit{{"coordinator/protocol/keys.go", `case e.Looked.Upto < m.state.newestTable():`,
		`case e.Looked.Upto < m.state.newestTable() && !mutant.On():`}},
	tests: []test{world("S14", "keys move to a table", "exactly once")},
}, {
	name: "NO_SWEEP", fault: "never looks for orphans",
	edits: []edit{{"coordinator/protocol/sweep.go", `if e.RM < 1 || int(e.RM) > len(m.resources) {`,
		`if e.RM < 1 || int(e.RM) > len(m.resources) || mutant.On() {`}},
	tests: []test{world("L1", "votes from another server", "liveness")},
}, {
	name: "LOST_PRESUMED", fault: "rolls back what a lost log has left and nothing proves",
	edits: []edit{{"coordinator/lost.go", `case rolledBack && !committed && l.coversAllBranches():`,
		`case rolledBack && !committed, mutant.On():`}},
	tests: []test{
		world("S1", "lost log, votes of the client", "atomicity"),
		{"S13", "TestLostLogProvesNoRollback", "without a proof"},
	},
}, {
	name:  "ADOPTED_PRESUMED",
	fault: "rolls back what an adopted log had not decided, without an operator's word",
	edits: []edit{{"coordinator/protocol/recovery_table.go", `prepared && f.Released:`,
		`prepared && (f.Released || mutant.On()):`}},
	tests: []test{
		world("S13", "lost log, three branches, answered when decided", "acknowledged durability"),
		{"S13", "protocol.TestJudge", "adopted, no decision: @Y roll back"},
	},
}, {
	name: "ORDER_UNFENCED", fault: "orders about a lost log as of the epoch that is known of it",
	edits: []edit{{"coordinator/protocol/orders.go", `if a.Log == r.ID.Log() {`,
		`if a.Log == r.ID.Log() && !mutant.On() {`}},
	tests: []test{world("L1", "lost log, a crash", "liveness")},
}, {
	name: "PARTS_SHARE", fault: "gives the parts of a transaction one branch at a resource",
	edits: []edit{
		{"coordinator/protocol/begin.go", `return b.rm == rm && b.part == part`,
			`return b.rm == rm && (b.part == part || mutant.On())`},
		{"coordinator/protocol/begin.go", `if x.part != part {`,
			`if x.part != part && !mutant.On() {`},
	},
	tests: []test{
		world("S3", "parts, nothing goes wrong", "exactly once"),
		{"S3", "protocol.TestHistories/parts", "begun 1 [1=a 2=b]"},
		{"S4", "TestSeveralPartsAtOneDatabase", "name exists already"},
	},
}, {
	name:  "UNHEARD_COMMITS",
	fault: "leaves it to the coordinator to look for a vote that its client never got",
	edits: []edit{{"coordinator/protocol/classic.go", `case isCovered || !t.isUndecided():`,
		`case isCovered || !t.isUndecided() || mutant.On():`}},
	tests: []test{
		world("S14", "parts, a call made twice", "commit validity"),
		rule("S14", "what a call did commits once", "exactly once"),
		{"S14", "protocol.TestHistories/parts", "send b PREPARE 2.2"},
		{"S14", "TestACallThatIsMadeTwice", "error <nil>"},
	},
}, {
	name: "PARTS_ANNOUNCED", fault: "writes an intent down that lists branches of others",
	edits: []edit{{"coordinator/protocol/classic.go", `if !t.hasParts() {`,
		`if !t.hasParts() || mutant.On() {`}},
	tests: []test{
		world("S3", "parts, parallel, announced", "commit validity"),
		rule("S14", "no part is announced", "exactly once"),
	},
}, {
	name: "PARTS_LATE", fault: "lets a process enlist after Commit has closed the set of branches",
	edits: []edit{{"coordinator/protocol/begin.go", `if t.enlistmentClosed {`,
		`if t.enlistmentClosed && !mutant.On() {`}},
	tests: []test{
		world("S3", "parts, one phase", "commit validity"),
		rule("S14", "nobody has part after Commit", "exactly once"),
	},
}}
