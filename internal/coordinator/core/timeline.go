package core

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// timelines records the timing of transaction steps for operators. The data is only in memory and
// affects no decision. The core sees all events and effects, so the machine records no timing.
type timelines struct {
	// running holds the timelines of running transactions. They are created on first use.
	running map[txn.ID]*timeline
	// recent holds the most recently ended transactions. On eviction, slow or failed transactions
	// move to notable.
	recent, notable txnRing
	// pendingWrites are the steps that end when the log is durable, oldest first.
	pendingWrites []pendingWrite
	// events is the feed for watchers. nextSlowScan is when reportSlow scans next.
	events       txnRing
	nextSlowScan protocol.Instant
	// traced is set by the first traced transaction. Until then, traceOf skips its lookup.
	traced bool
}

// timeline has the steps of one transaction.
type timeline struct {
	steps []step
	// since is when the first step was recorded. slow means that reportSlow has published an event.
	since protocol.Instant
	slow  bool
	// voted means that the client's timings are recorded. A retried Commit repeats them.
	voted bool
	// isOwnRollback comes from a No vote.
	isOwnRollback bool
	// groupSize comes from the commit request.
	groupSize uint32
	// trace is the client's trace context, or nil.
	trace *txn.Trace
	// stepsBuf backs steps, so a transaction with two branches needs no second allocation.
	stepsBuf [7]step
}

// step is a [txn.Step] in absolute time. The end time of a running step is zero.
type step struct {
	kind txn.StepKind
	// fromClient: the client measured the step.
	fromClient bool
	branch     txn.BranchNo
	tries      uint32
	from, to   protocol.Instant
	err        string
}

type pendingWrite struct {
	// index is the record's protocol.Append.Index.
	index    uint64
	timeline *timeline
	step     int
}

const (
	// maxEnded limits the transactions in a txnRing, and maxEndedBranches limits their branches. A
	// transaction with two branches takes about 1 KB.
	maxEnded         = 10_000
	maxEndedBranches = 10 * maxEnded
	// maxTrySteps limits the failed attempts stored per branch and step kind. Further attempts are
	// merged into the last step.
	maxTrySteps = 4
	// maxErrorLen bounds the error of a step, in bytes.
	maxErrorLen = 200
)

// txnRing is a ring buffer with the entries numbered [first, next). Entry n is at n % maxEnded.
type txnRing struct {
	entries     []txnEntry
	first, next uint64
	// branches is the total number of branches in all entries.
	branches int
}

// txnEntry is an ended transaction. It copies the fields that eviction needs, because following the
// pointers of an old entry would cause cache misses in the event loop.
type txnEntry struct {
	id       txn.ID
	endedAt  protocol.Instant
	branches int32
	notable  bool
	result   *txn.Result
	// timeline is nil if there were no steps.
	timeline *timeline
}

func (e *txnRing) at(n uint64) *txnEntry { return &e.entries[n%maxEnded] }

// add appends an entry, and calls onEvict for each entry that it evicts.
func (e *txnRing) add(p txnEntry, onEvict func(txnEntry)) {
	e.branches += int(p.branches)
	for e.first < e.next && (e.next-e.first == maxEnded || e.branches > maxEndedBranches) {
		old := e.at(e.first)
		e.branches -= int(old.branches)
		onEvict(*old)
		*old = txnEntry{}
		e.first++
	}
	if len(e.entries) < maxEnded {
		e.entries = append(e.entries, p)
	} else {
		*e.at(e.next) = p
	}
	e.next++
}

// find returns the newest entry of a transaction, or nil.
func (e *txnRing) find(id txn.ID) *txnEntry {
	for n := e.next; n > e.first; n-- {
		if p := e.at(n - 1); p.id == id {
			return p
		}
	}
	return nil
}

// ensureTimeline returns the timeline of a running transaction, and creates it if necessary. It
// returns nil for other transactions, because no event would ever remove their timelines.
func (c *Core) ensureTimeline(id txn.ID) *timeline {
	t := c.timelines.running[id]
	switch {
	case t == nil && c.machine.Runs(id):
		t = &timeline{since: c.now}
		t.steps = t.stepsBuf[:0]
		c.timelines.running[id] = t
	case t != nil && len(t.steps) == 0:
		t.since = c.now
	}
	return t
}

// Traced sets the trace context of a running transaction, unless it is already set.
func (c *Core) Traced(id txn.ID, trace txn.Trace) {
	if t := c.ensureTimeline(id); t != nil && t.trace == nil {
		t.trace = &trace
		c.timelines.traced = true
	}
}

// traceOf returns the trace of a running transaction, or nil.
func (c *Core) traceOf(id txn.ID) *txn.Trace {
	if c.timelines.traced {
		if t := c.timelines.running[id]; t != nil {
			return t.trace
		}
	}
	return nil
}

// isOwnRollback reports whether the application has asked for the No vote that ended r.
func (c *Core) isOwnRollback(r *txn.Result) bool {
	if r.Cause != txn.CauseVotedNo {
		return false
	}
	t := c.timelines.running[r.ID]
	return t != nil && t.isOwnRollback
}

// Recovers reports whether the transaction was begun by an earlier epoch or by an adopted log.
func (c *Core) Recovers(id txn.ID) bool { return id.Log() != c.log.ID() || id.Seq() < c.First() }

// recordClientSteps records the timings in a client's votes. It assumes that the client prepared
// all branches in parallel, and requested the commit after the last PREPARE.
func (c *Core) recordClientSteps(r txn.CommitRequest) {
	longest, hasFailed := protocol.Instant(0), false
	for _, v := range r.Votes {
		longest = max(longest, clampDuration(v.Preparing))
		hasFailed = hasFailed || hasFailedAtWork(v) || v.IsOwnRollback
	}
	if longest == 0 && !hasFailed {
		return
	}
	t := c.ensureTimeline(r.ID)
	if t == nil || t.voted {
		return
	}
	t.voted, t.groupSize = true, r.GroupSize
	began := c.now - longest
	for _, v := range r.Votes {
		t.isOwnRollback = t.isOwnRollback || v.IsOwnRollback
		err := truncateError(voteFailure(participant.Vote{Vote: v.Vote, Reason: v.Reason}))
		if took := clampDuration(v.Preparing); took > 0 {
			t.steps = append(t.steps, step{kind: txn.StepPrepare, branch: v.Branch, tries: 1,
				from: began, to: began + took, fromClient: true, err: err})
		}
		work := step{kind: txn.StepWork, branch: v.Branch, tries: 1,
			from: began - clampDuration(v.Working), to: began, fromClient: true}
		if hasFailedAtWork(v) {
			work.err = err
		}
		if work.from < work.to {
			t.steps = append(t.steps, work)
		}
	}
}

// hasFailedAtWork reports whether a branch failed before PREPARE. Without timings it is false.
func hasFailedAtWork(v txn.BranchVote) bool {
	return v.Vote == txn.VoteNo && v.Working > 0 && v.Preparing <= 0
}

// clampDuration clamps a client's timing. The value is only displayed, so it is never rejected.
func clampDuration(d time.Duration) protocol.Instant {
	return protocol.Instant(max(0, min(d, day)))
}

const day = 24 * time.Hour

// recordAttempt adds a step for the response to a message, or for the call's error.
func (c *Core) recordAttempt(it *item, call *Call, err string) {
	t := c.ensureTimeline(it.msg.ID)
	if t == nil {
		return
	}
	s := step{kind: stepKindOf(it.msg.Act), branch: it.msg.Name.Branch, tries: 1,
		from: call.startedAt, to: c.now, err: truncateError(err)}
	same, latest := 0, -1
	for i, old := range t.steps {
		if old.kind == s.kind && old.branch == s.branch && (old.err == "") == (err == "") {
			same, latest = same+1, i
		}
	}
	if same < maxTrySteps && (err != "" || same == 0) {
		t.steps = append(t.steps, s)
		return
	}
	sum := &t.steps[latest]
	sum.tries, sum.to, sum.err = sum.tries+1, s.to, s.err
}

func stepKindOf(a protocol.Act) txn.StepKind {
	switch a {
	case protocol.ActPrepare:
		return txn.StepPrepare
	case protocol.ActCommit, protocol.ActOnePhase:
		return txn.StepCommit
	case protocol.ActRollback:
		return txn.StepRollback
	}
	return txn.StepInquire
}

// voteFailure returns the reason why a vote prevents the commit, or "".
func voteFailure(v participant.Vote) string {
	if v.Vote == txn.VoteNo || v.Vote == txn.VoteUnknown {
		return cmp.Or(v.Reason, "the vote is "+strings.ToLower(v.Vote.String()))
	}
	return ""
}

// describeFailure returns the reason why an operation did not achieve its goal, or "".
func describeFailure(act protocol.Act, f participant.Finding) string {
	switch s := f.Standing; {
	case s == txn.StandingCommitted && act != protocol.ActRollback,
		act == protocol.ActRollback && (s == txn.StandingRolledBack || s == txn.StandingGone),
		stepKindOf(act) == txn.StepInquire && isConclusive(act, s):
		return ""
	}
	return cmp.Or(f.Reason,
		"the branch is "+strings.ReplaceAll(strings.ToLower(f.Standing.String()), "_", " "))
}

func truncateError(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxErrorLen)], "")
}

// startWriteSteps starts a step for each appended opening or decision record.
func (c *Core) startWriteSteps(appends []protocol.Append) {
	for _, a := range appends {
		id, kind := txn.ID{}, txn.StepIntent
		switch r := a.Record.(type) {
		case protocol.CommitRecord:
			id, kind = r.ID, txn.StepDecision
		case protocol.AbortRecord:
			id, kind = r.ID, txn.StepDecision
		case protocol.IntentRecord:
			id = r.ID
		case protocol.OnePhaseRecord:
			id = r.ID
		case protocol.DelegateRecord:
			id = r.ID
		default:
			continue
		}
		if t := c.ensureTimeline(id); t != nil {
			c.timelines.pendingWrites = append(c.timelines.pendingWrites,
				pendingWrite{a.Index, t, len(t.steps)})
			t.steps = append(t.steps, step{kind: kind, tries: 1, from: c.now})
		}
	}
}

// endWriteSteps ends the steps that waited for the log up to index.
func (c *Core) endWriteSteps(index uint64) {
	n := 0
	for _, w := range c.timelines.pendingWrites {
		if w.index > index {
			break
		}
		w.timeline.steps[w.step].to = c.now
		n++
	}
	c.timelines.pendingWrites = slices.Delete(c.timelines.pendingWrites, 0, n)
}

// archiveTimeline keeps the timeline of a transaction that has ended.
func (c *Core) archiveTimeline(r *txn.Result) {
	t := c.timelines.running[r.ID]
	delete(c.timelines.running, r.ID)
	delete(c.askingParts, r.ID)
	p := txnEntry{id: r.ID, endedAt: c.now, branches: int32(len(r.Branches)),
		notable: c.isNotable(r), result: r, timeline: t}
	c.publishEvent(r)
	c.timelines.recent.add(p, func(old txnEntry) {
		if old.notable {
			c.timelines.notable.add(old, func(txnEntry) {})
		}
	})
}

// isNotable reports whether a transaction is kept longer for operators: it was slow, or it failed
// for a reason other than its client's rollback.
func (c *Core) isNotable(r *txn.Result) bool {
	return r.Outcome != txn.OutcomeCommitted && r.Cause != txn.CauseClient ||
		protocol.Instant(r.Age) >= c.cfg.Slow
}

// Ended returns the remembered results of ended transactions, in no particular order. The caller
// must not modify them.
func (c *Core) Ended() []*txn.Result {
	var all []*txn.Result
	for _, e := range []*txnRing{&c.timelines.notable, &c.timelines.recent} {
		for n := e.first; n < e.next; n++ {
			all = append(all, e.at(n).result)
		}
	}
	return all
}

// Details extends r with the transaction's timeline and facts, and also returns its start time.
func (c *Core) Details(r txn.Result) (d txn.Details, begun protocol.Instant) {
	c.Schedule(&r)
	d.Result, d.Facts, d.Recovered = r, c.machine.Facts(r.ID), c.Recovers(r.ID)
	t, end, age := c.timelines.running[r.ID], c.now, r.Age
	if t == nil {
		p := cmp.Or(c.timelines.recent.find(r.ID), c.timelines.notable.find(r.ID))
		if p != nil {
			// Use the age at the end: a transaction that waits for an operator keeps ageing.
			t, end, age = p.timeline, p.endedAt, p.result.Age
		}
		if p != nil && len(r.Branches) == 0 && r.Outcome == p.result.Outcome {
			// The machine knows only the outcome of an ended transaction.
			d.Result = *p.result
			d.Branches = slices.Clone(d.Branches)
		}
	}
	c.showBlocked(&d.Result)
	begun = end - protocol.Instant(age)
	if t != nil {
		// A client may have worked before the coordinator received its Begin.
		first := begun
		for _, s := range t.steps {
			first = min(first, s.from)
		}
		d.Age, begun = d.Age+time.Duration(begun-first), first
		d.Steps, d.GroupSize = t.relativeSteps(begun, c.now), t.groupSize
		// An unsampled trace that the coordinator started is not stored anywhere.
		if t.trace != nil && (t.trace.Sampled() || !t.trace.Local) {
			d.TraceID = t.trace.TraceID()
		}
	}
	return d, begun
}

// relativeSteps returns the steps with their time since the transaction began.
func (t *timeline) relativeSteps(begun, now protocol.Instant) []txn.Step {
	out := make([]txn.Step, len(t.steps))
	for i, s := range t.steps {
		running := s.to == 0
		if running {
			s.to = now
		}
		out[i] = txn.Step{Kind: s.kind, Branch: s.branch, Running: running,
			Start: txn.Nanoseconds(int64(s.from - begun)),
			Took:  txn.Nanoseconds(int64(s.to - s.from)), Tries: int(s.tries), Error: s.err,
			Reported: s.fromClient}
	}
	slices.SortStableFunc(out, func(a, b txn.Step) int { return cmp.Compare(a.Start, b.Start) })
	return out
}
