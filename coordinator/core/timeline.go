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

// timelines are when the steps of transactions happened, for operators. They live in memory only,
// and nothing is decided by them. The core sees every event and every effect of the machine pass,
// so the machine itself keeps no time of them.
type timelines struct {
	// running are those of transactions that run. A transaction without a step has none.
	running map[txn.ID]*timeline
	// recent are those of the transactions that ended last. Those among them that were slow or did
	// not commit go on to notable.
	recent, notable txnRing
	// pendingWrites are the steps that end when the log is durable, oldest first.
	pendingWrites []pendingWrite
	// events are what watchers are sent, and nextSlowScan is when to look for more of them.
	events       txnRing
	nextSlowScan protocol.Instant
	// traced: some transaction had a trace. Until then nothing looks for them.
	traced bool
}

// timeline has the steps of one transaction.
type timeline struct {
	steps []step
	// since is when the first of them was noted, and slow: an event said that it runs for long.
	since protocol.Instant
	slow  bool
	// voted: the client has said how long its branches took. It sends the same votes again until it
	// knows the outcome.
	voted bool
	// groupSize is that of the request to commit.
	groupSize uint32
	// trace is that of the client, or nil if it has sent none.
	trace *txn.Trace
	// stepsBuf is for the steps of a transaction with two branches, in the same piece of memory.
	stepsBuf [7]step
}

// step is a [txn.Step] in absolute time. One that is under way has no end.
type step struct {
	kind txn.StepKind
	// fromClient: the client has measured it.
	fromClient bool
	branch     txn.BranchNo
	tries      uint32
	from, to   protocol.Instant
	err        string
}

type pendingWrite struct {
	// index is the machine's number of the record.
	index    uint64
	timeline *timeline
	step     int
}

const (
	// maxEnded bounds each of recent and notable, in transactions, and maxEndedBranches in their
	// branches. With two branches a transaction takes about 1 KB.
	maxEnded         = 10_000
	maxEndedBranches = 10 * maxEnded
	// maxTrySteps is how many failed tries of a kind a branch has as steps. The last of them sums
	// up all that follow.
	maxTrySteps = 4
	// maxErrorLen bounds the error of a step, in bytes.
	maxErrorLen = 200
)

// txnRing has the transactions that ended last, numbered in that order: those from first up to, not
// including, next. Number n is at n modulo maxEnded.
type txnRing struct {
	entries     []txnEntry
	first, next uint64
	// branches counts those of all entries.
	branches int
}

// txnEntry is a transaction that has ended, at an instant. Adding the next one must not read what
// the last ones point to: that memory is cold, and the loop would wait for it.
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

// add takes one, and calls onEvict for each that must leave for it.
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

// find returns the last one of a transaction, or nil.
func (e *txnRing) find(id txn.ID) *txnEntry {
	for n := e.next; n > e.first; n-- {
		if p := e.at(n - 1); p.id == id {
			return p
		}
	}
	return nil
}

// ensureTimeline returns the timeline of a running transaction, and creates it if necessary. It is
// nil for all others: nothing would say when theirs end.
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

// Traced notes the trace of a transaction that runs, unless it has one.
func (c *Core) Traced(id txn.ID, trace txn.Trace) {
	if t := c.ensureTimeline(id); t != nil && t.trace == nil {
		t.trace = &trace
		c.timelines.traced = true
	}
}

// traceOf returns the trace of a transaction that runs, or nil.
func (c *Core) traceOf(id txn.ID) *txn.Trace {
	if c.timelines.traced {
		if t := c.timelines.running[id]; t != nil {
			return t.trace
		}
	}
	return nil
}

// Recovers reports whether an earlier epoch began the transaction, or a log whose place this one
// has taken.
func (c *Core) Recovers(id txn.ID) bool { return id.Log() != c.log.ID() || id.Seq() < c.First() }

// recordClientSteps notes what a client says about the branches that it has prepared. It prepares
// them at once, and asks for the commit when the last one is prepared.
func (c *Core) recordClientSteps(r txn.CommitRequest) {
	longest, hasFailed := protocol.Instant(0), false
	for _, v := range r.Votes {
		longest = max(longest, clampDuration(v.Preparing))
		hasFailed = hasFailed || hasFailedAtWork(v)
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

// hasFailedAtWork reports whether a branch failed before its prepare. A client that measures
// nothing does not tell where it failed.
func hasFailedAtWork(v txn.BranchVote) bool {
	return v.Vote == txn.VoteNo && v.Working > 0 && v.Preparing <= 0
}

// clampDuration bounds a time that a client has measured. It is only shown, so an invalid one is
// not refused.
func clampDuration(d time.Duration) protocol.Instant {
	return protocol.Instant(max(0, min(d, day)))
}

const day = 24 * time.Hour

// recordAttempt notes an answer to a message, or an error in its place.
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

// voteFailure is why a vote does not let the transaction commit, or empty.
func voteFailure(v participant.Vote) string {
	if v.Vote == txn.VoteNo || v.Vote == txn.VoteUnknown {
		return cmp.Or(v.Reason, "the vote is "+strings.ToLower(v.Vote.String()))
	}
	return ""
}

// describeFailure is why a finding is not what the act was to reach, or empty.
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

func truncateError(text string) string { return text[:min(len(text), maxErrorLen)] }

// startWriteSteps notes which records are on their way to the disk.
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

// isNotable reports whether an operator may still ask for a transaction when many others have ended
// since: it was slow, or it failed for a reason that its client did not choose.
func (c *Core) isNotable(r *txn.Result) bool {
	return r.Outcome != txn.OutcomeCommitted && r.Cause != txn.CauseClient ||
		protocol.Instant(r.Age) >= c.cfg.Slow
}

// Ended returns the results of the transactions that have ended and are remembered, in no order.
// They must not be changed.
func (c *Core) Ended() []*txn.Result {
	var all []*txn.Result
	for _, e := range []*txnRing{&c.timelines.notable, &c.timelines.recent} {
		for n := e.first; n < e.next; n++ {
			all = append(all, e.at(n).result)
		}
	}
	return all
}

// Details adds to a result what the core remembers about the transaction, and returns the instant
// at which it began.
func (c *Core) Details(r txn.Result) (d txn.Details, begun protocol.Instant) {
	c.Schedule(&r)
	d.Result, d.Facts, d.Recovered = r, c.machine.Facts(r.ID), c.Recovers(r.ID)
	t, end, age := c.timelines.running[r.ID], c.now, r.Age
	if t == nil {
		p := cmp.Or(c.timelines.recent.find(r.ID), c.timelines.notable.find(r.ID))
		if p != nil {
			// One that waits for an operator grows older after its end.
			t, end, age = p.timeline, p.endedAt, p.result.Age
		}
		if p != nil && len(r.Branches) == 0 && r.Outcome == p.result.Outcome {
			// Of one that has ended, the machine knows the outcome alone.
			d.Result = *p.result
			d.Branches = slices.Clone(d.Branches)
		}
	}
	begun = end - protocol.Instant(age)
	if t != nil {
		// A client may have worked before the coordinator received its Begin.
		first := begun
		for _, s := range t.steps {
			first = min(first, s.from)
		}
		d.Age, begun = d.Age+time.Duration(begun-first), first
		d.Steps, d.GroupSize = t.relativeSteps(begun, c.now), t.groupSize
		// Nobody has one that the coordinator itself has begun and does not record.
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
