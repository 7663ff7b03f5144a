package core

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Call is one request to a resource.
type Call struct {
	// ID is unique within an epoch.
	ID       uint64
	Resource string
	What     What
	// Fence identifies the calling log and epoch. Describe does not use it.
	Fence txn.Fence
	// Branches is set for the branch operations, Prepare to Decide.
	Branches []participant.Branch
	// IDs lists the transactions for RemoveMarkers and FindMarkers.
	IDs []txn.ID
	// Paused means that Confirm must not be sent to the resource. Only a witness can answer it.
	Paused bool
	// IsQuick marks a Describe that may skip expensive checks: see participant.WithQuickCheck.
	IsQuick bool

	batch     []*item
	floor     txn.Position
	startedAt protocol.Instant
}

// What selects the resource method of a Call.
type What uint8

// The methods. Prepare to Decide have the same values as the protocol.Act constants.
const (
	Prepare = What(iota)
	Commit
	Rollback
	OnePhase
	Inquire
	Decide
	List
	Describe
	RemoveMarkers
	Hello
	Confirm
	ListLogs
	FindMarkers
	Ping
)

// String returns the name of the method for messages.
func (w What) String() string {
	if w < protocol.Acts {
		return protocol.Act(w).String()
	}
	return [...]string{"LIST", "DESCRIBE", "REMOVE_MARKERS", "HELLO", "CONFIRM",
		"LIST_LOGS", "FIND_MARKERS", "PING"}[w-protocol.Acts]
}

// Answer is the response to a Call. Only the field for the called method is set. A non-nil Err
// means that the result is unknown.
type Answer struct {
	Votes       []participant.Vote
	Findings    []participant.Finding
	Listing     participant.Listing
	Description participant.Description
	Logs        participant.Logs
	Markers     []txn.ID
	Err         error
}

// resourceQueue carries messages to one resource, and its answers back to the machine. Each
// resource has its own bounded queue and its own calls, so a dead resource delays no other.
type resourceQueue struct {
	c       *Core
	name    string
	pending *retryQueue
	monitor *monitor
	// heldInquiries wait until this epoch has the resource's resolver lock.
	heldInquiries []protocol.Message
	runningCalls  int
	congestion    congestion
	// retryAt is when to check pending again, or zero.
	retryAt protocol.Instant
	// order is the position in the configuration. The scheduler owns the next three fields. heapPos
	// is the 1-based index in the wakeupHeap.
	order   int
	awake   bool
	wakeAt  protocol.Instant
	heapPos int
	// awaitingHello: a Hello call is announcing the epoch. Other calls wait, because the resource
	// would treat a call that overtakes Hello as a log regression.
	awaitingHello bool
	// mode is set by an operator.
	mode txn.ResourceMode
	// downSince is the start of the current outage, and lastError is the latest call's error.
	downSince protocol.Instant
	lastError string
	// slots is the server's pool, or nil without a limit. orphans counts the prepared branches of
	// this log that belong to no transaction.
	slots   *slotPool
	orphans int
	// refusedLogs holds the adopted logs whose branches the resource refuses to finish.
	refusedLogs map[txn.LogID]bool
	// rounds is for Confirm and ListLogs. cannotListLogs means that ListLogs is unsupported.
	rounds         [2]round
	otherLogs      otherLogs
	cannotListLogs bool
	// isFindingMarkers: a call of FindMarkers is in progress.
	isFindingMarkers bool
}

// newResourceQueue creates a queue with twice the capacity of MaxPending, so rollbacks and votes
// still fit when the backlog of decisions is full.
func newResourceQueue(c *Core, r Resource) *resourceQueue {
	limit := 2*c.cfg.Machine.MaxPending + participant.MaxBatch
	c.lastQueueNo++
	rq := &resourceQueue{c: c, name: r.Name, pending: newRetryQueue(limit, c.cfg.Rand),
		refusedLogs: map[txn.LogID]bool{}, order: c.lastQueueNo}
	rq.monitor = newMonitor(c, r, rq)
	c.scheduler.wake(rq)
	return rq
}

// nextDue returns the time of the next poll, retry or ping, or zero.
func (rq *resourceQueue) nextDue() protocol.Instant {
	at := rq.monitor.nextDue()
	for _, other := range [...]protocol.Instant{rq.retryAt, rq.monitor.contact.nextPing} {
		if at == 0 || other != 0 && other < at {
			at = other
		}
	}
	return at
}

// dispatch starts calls for the queued messages, up to the Workers limit.
func (rq *resourceQueue) dispatch() {
	rq.retryAt = 0
	if rq.awaitingHello {
		return
	}
	if rq.startRounds(); rq.mode == txn.ResourcePaused {
		return
	}
	rq.dropRollbacksIfDown()
	maxCalls := rq.c.cfg.Workers
	if until := rq.congestion.limitUntil; rq.c.now < until {
		maxCalls, rq.retryAt = min(maxCalls, congestedCalls), until
	}
	for rq.runningCalls < maxCalls {
		batch, at := rq.pending.nextBatch(rq.c.now, maxCalls-rq.runningCalls)
		if batch == nil {
			rq.retryAt = at
			return
		}
		for _, group := range groupByLog(batch) {
			rq.sendBatch(group)
		}
	}
}

// dropRollbacksIfDown fails the queued rollbacks without a call, if both calls and listings fail.
// Such a resource receives one message per backoff, so the transactions of failing clients would
// otherwise stay active until the resource is back. As after any failed rollback, the sweep finds a
// branch that was prepared.
func (rq *resourceQueue) dropRollbacksIfDown() {
	if !rq.isDown() || rq.monitor.status.Err == nil && !rq.monitor.contact.isFailing {
		return
	}
	for _, m := range rq.pending.dropRollbacks() {
		rq.c.machine.Step(unknownResultEvent(m, rq.lastError))
	}
}

// hasSweepRoom reports whether a sweep may continue. The sweep's messages must fit into the queue,
// or their branches would be listed and evaluated again. If the resource is down, its queue drops
// those messages, so the sweep need not wait.
func (rq *resourceQueue) hasSweepRoom() bool {
	return rq.isDown() || len(rq.pending.items) < rq.pending.limit/2
}

func (rq *resourceQueue) isDown() bool { return rq.pending.failures > 0 }

// groupByLog splits a batch by log id, because the branches of an adopted log need that log's
// fence. Without adopted logs, the result is one group.
func groupByLog(batch []*item) [][]*item {
	var groups [][]*item
	for _, it := range batch {
		i := slices.IndexFunc(groups, func(g []*item) bool {
			return g[0].msg.Name.Log == it.msg.Name.Log
		})
		if i < 0 {
			i = len(groups)
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], it)
	}
	return groups
}

func (rq *resourceQueue) sendBatch(batch []*item) {
	branches := make([]participant.Branch, len(batch))
	for i, it := range batch {
		branches[i] = participant.Branch{Name: it.msg.Name,
			Evidence: rq.c.machine.Expected(it.msg), Trace: rq.c.traceOf(it.msg.ID)}
	}
	rq.runningCalls++
	call := rq.c.startCall(rq.name, What(batch[0].msg.Act))
	call.Fence = rq.c.fenceFor(batch[0].msg.Name.Log)
	call.Branches, call.batch = branches, batch
}

// startCall adds a call to the next Work.
func (c *Core) startCall(resource string, what What) *Call {
	c.lastCall++
	call := &Call{ID: c.lastCall, Resource: resource, What: what, Fence: c.fence(),
		startedAt: c.now}
	c.out.Calls = append(c.out.Calls, call)
	return call
}

// Answered delivers the response to a call. After the epoch has failed, it does nothing.
func (c *Core) Answered(call *Call, a Answer) {
	if c.failed {
		return
	}
	rq := c.byName[call.Resource]
	c.scheduler.wake(rq)
	if a.Err == nil && call.What != Confirm { // A witness may have answered Confirm.
		rq.monitor.recordResponse(call.What)
	}
	switch {
	case call.What == Ping:
		rq.monitor.contact.runningPings--
		return
	case call.What == Confirm:
		rq.handleConfirm(a.Err)
		return
	case call.What == ListLogs:
		rq.handleListLogs(a.Logs, a.Err)
		return
	case call.What == FindMarkers:
		rq.handleFoundMarkers(a.Markers, a.Err)
		return
	case call.What >= List:
		rq.monitor.handleAnswer(call, a)
		return
	}
	rq.runningCalls--
	if call.What == Commit && a.Err == nil {
		rq.congestion.recordCall(call.startedAt, c.now)
	}
	asked := len(call.batch)
	err := a.Err
	switch {
	case err != nil:
	case call.What == Prepare:
		if err = checkAnswerCount(len(a.Votes), asked); err == nil {
			rq.handleVotes(call, a.Votes)
		}
	default:
		if err = checkAnswerCount(len(a.Findings), asked); err == nil {
			rq.handleFindings(call, a.Findings)
		}
	}
	if err != nil {
		rq.handleCallError(call, err)
	}
}

// checkAnswerCount rejects a response whose results cannot be matched one-to-one to branches.
func checkAnswerCount(answers, asked int) error {
	if answers != asked {
		return fmt.Errorf("the resource returned %d answers for %d branches", answers, asked)
	}
	return nil
}

func (rq *resourceQueue) handleVotes(call *Call, votes []participant.Vote) {
	batch := call.batch
	rq.acceptBatch(batch, func(int) bool { return false })
	for i, it := range batch {
		v := votes[i]
		rq.c.recordAttempt(it, call, voteFailure(v))
		rq.c.machine.Step(protocol.Voted{ID: it.msg.ID, Vote: txn.BranchVote{
			Branch: it.msg.Name.Branch, Vote: v.Vote, Evidence: v.Evidence, Reason: v.Reason,
			SQLState: v.SQLState}})
	}
}

// handleFindings passes the results of a call to the machine. An operation that applies or obtains
// a decision (protocol.Act.Lasting) is retried until the result is conclusive. A rollback is tried
// once; the sweep finds remaining branches.
func (rq *resourceQueue) handleFindings(call *Call, found []participant.Finding) {
	batch := call.batch
	rq.acceptBatch(batch, func(i int) bool {
		act := batch[i].msg.Act
		return act.Lasting() && !isConclusive(act, found[i].Standing)
	})
	for i, it := range batch {
		rq.c.recordAttempt(it, call, describeFailure(it.msg.Act, found[i]))
		if it.msg.Act == protocol.ActRollback && found[i].Standing == txn.StandingForeign {
			rq.monitor.blocked.addRefusedRollback(it.msg.Name, found[i].Reason)
		}
		rq.c.machine.Step(protocol.Finished{ID: it.msg.ID, RM: it.msg.RM,
			Branch: it.msg.Name.Branch, Act: it.msg.Act, Standing: found[i].Standing,
			Reason: found[i].Reason, SQLState: found[i].SQLState, Evidence: found[i].Evidence,
			Votes: found[i].Votes})
	}
}

// isConclusive reports whether s is a final result for the operation.
func isConclusive(act protocol.Act, s txn.Standing) bool {
	switch s {
	case txn.StandingCommitted, txn.StandingRolledBack:
		return true
	case txn.StandingGone:
		return act != protocol.ActDecide
	case txn.StandingPrepared:
		return act == protocol.ActInquire
	}
	return false
}

// acceptBatch finishes the batch of a successful call, and clears any refusal of the batch's log.
func (rq *resourceQueue) acceptBatch(batch []*item, needsRetry func(int) bool) {
	delete(rq.refusedLogs, batch[0].msg.Name.Log)
	rq.finishBatch(batch, needsRetry)
}

// finishBatch removes each item of an answered call, or schedules its retry. It must run before the
// machine gets the responses, because the machine may resend the same message immediately.
func (rq *resourceQueue) finishBatch(batch []*item, needsRetry func(int) bool) {
	rq.markUp()
	for i, it := range batch {
		if needsRetry(i) && !it.withdrawn {
			rq.pending.retryLater(it, rq.c.now)
		} else {
			rq.pending.remove(it)
		}
	}
}

// markUp ends an outage of the resource, if there is one.
func (rq *resourceQueue) markUp() {
	if rq.pending.recordSuccess() {
		rq.c.logLine(slog.LevelInfo, "resource answers again", "resource", rq.name)
		rq.c.machine.Step(protocol.Reached{Name: rq.name, Up: true})
		// The server may have been replaced, or may have lost capabilities.
		rq.monitor.pollNow, rq.monitor.needsDescribe = true, true
	}
}

// handleCallError handles a failed call. There are three causes: this epoch is deposed; an adopted
// log has another owner, which does not affect this log's branches; or the resource is down.
func (rq *resourceQueue) handleCallError(call *Call, err error) {
	batch := call.batch
	log := batch[0].msg.Name.Log
	switch ours := log == rq.c.log.ID(); {
	case ours && isDeposed(err):
		rq.c.fail(fmt.Errorf("resource %s: %w", rq.name, err))
		return
	case !ours && (isDeposed(err) || errors.Is(err, participant.ErrNotResolver)):
		rq.handleRefusedLog(batch, log, err)
	default:
		if !rq.isDown() {
			rq.downSince = rq.c.now
			rq.c.machine.Step(protocol.Reached{Name: rq.name})
			rq.c.logLine(slog.LevelWarn, "resource does not answer; trying again until it does",
				"resource", rq.name, "err", err)
		}
		rq.lastError = truncateError(err.Error())
		rq.pending.recordFailure(batch, rq.c.now)
	}
	why := err.Error()
	for _, it := range batch {
		rq.c.recordAttempt(it, call, why)
		rq.c.machine.Step(unknownResultEvent(it.msg, why))
	}
}

// handleRefusedLog handles a batch of an adopted log that another process still owns. The resource
// did respond, so other messages are not delayed. The batch is retried with backoff, because the
// other owner may stop.
func (rq *resourceQueue) handleRefusedLog(batch []*item, log txn.LogID, err error) {
	if !rq.refusedLogs[log] {
		rq.refusedLogs[log] = true
		rq.c.logLine(slog.LevelWarn, "resource refuses to finish the branches of an adopted log; "+
			"trying again until it accepts", "resource", rq.name, "log", log.String(), "err", err,
			"fix", "if no coordinator runs on that log, stop this one, check the data, and run "+
				"gavel recover --apply --roll-back "+log.String())
	}
	rq.finishBatch(batch, func(i int) bool { return batch[i].msg.Act.Lasting() })
}

// Answers reports whether a resource is configured and has answered the last call about branches.
func (c *Core) Answers(resource string) bool {
	rq := c.byName[resource]
	return rq != nil && !rq.isDown()
}

// stuckAfter is how long a resource must be down before a shutdown stops waiting for it. A broken
// connection recovers sooner.
const stuckAfter = protocol.Instant(1e9)

// Stuck reports whether the branches of log cannot currently be finished at a resource. That holds
// if the resource is unconfigured, paused, down for at least a second, or refuses that log.
func (c *Core) Stuck(resource string, log txn.LogID) bool {
	rq := c.byName[resource]
	return rq == nil || rq.refusedLogs[log] || rq.mode == txn.ResourcePaused ||
		rq.isDown() && c.now-rq.downSince >= stuckAfter
}

// unknownResultEvent is the event for a message whose result is not known.
func unknownResultEvent(m protocol.Message, why string) protocol.Event {
	if m.Act == protocol.ActPrepare {
		return protocol.Voted{ID: m.ID, Vote: txn.BranchVote{Branch: m.Name.Branch, Reason: why}}
	}
	return protocol.Finished{ID: m.ID, RM: m.RM, Branch: m.Name.Branch, Act: m.Act, Reason: why}
}
