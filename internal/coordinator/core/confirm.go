package core

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// The directory lock does not stop a second coordinator on a volume snapshot of the log. That copy
// takes over the databases and finishes branches without the newer records. The original may only
// have been paused, and would continue. Three replies rely on a record alone:
//
//	COMMITTED before the branches are committed    the copy would roll them back
//	ROLLED_BACK after an intent                    the copy would commit them
//	a delegate's branches, or its grant            the copy would roll back what a marker commits
//
// These replies wait until the transaction's databases have answered or failed a Confirm call that
// started after the record was durable. A copy fences every reachable database before it finishes
// any branch, so one confirmation proves that no copy had started:
//
//	(deposed)    a database knows a newer epoch: this epoch ends
//	(contested)  another process finishes the branches at a database: the outcome is unknown
//	(confirmed)  otherwise, if a database confirms this epoch: the reply is sent
//	(unable)     no database supports Confirm: the reply is sent
//	(silent)     no database answers: the outcome is unknown until one does
//
// A database that is down or paused is skipped if the transaction has another database. A shared
// log has one owner and needs no confirmation. Replies for display are never delayed.

// holdForConfirmation defers a reply that needs confirmation, and reports whether it did.
func (c *Core) holdForConfirmation(rep protocol.Reply) bool {
	isDisplay := c.displayOnly[rep.Req]
	delete(c.displayOnly, rep.Req)
	if isDisplay || c.cfg.Machine.Shared {
		return false
	}
	id, resources := c.resourcesToConfirm(rep)
	queues := c.queuesToConfirm(resources)
	if len(queues) == 0 {
		return false
	}
	c.awaitRound(rep.Req, Confirm, queues, func(answers []error) {
		switch why := reasonToWithhold(answers); {
		case why == "":
			if rep.Result != nil && c.machine.Runs(id) {
				c.confirmed[id] = true
			}
			c.refreshResult(&rep)
		case rep.Begun != nil && rep.Begun.Existing == nil:
			// The call to the delegate also fails, so later transactions use the classic plan.
			c.machine.Step(protocol.Rollback{ID: id, Reason: why})
			rep = protocol.Reply{Req: rep.Req,
				Err: txn.Refusef(txn.ReasonNotReady, "delegate", "%s", why)}
		default:
			rep = protocol.Reply{Req: rep.Req, Err: fmt.Errorf("%w: %s", txn.ErrUnknown, why)}
		}
		c.out.Replies = append(c.out.Replies, rep)
	})
	return true
}

// refreshResult updates the result in a deferred reply. Branches may have ended meanwhile, possibly
// against the decision.
func (c *Core) refreshResult(rep *protocol.Reply) {
	result := &rep.Result
	if rep.Begun != nil {
		result = &rep.Begun.Existing
	}
	if *result == nil || (*result).Grant != nil {
		return
	}
	if latest := c.machine.Latest((*result).ID); latest != nil {
		*result = latest
	}
}

// queuesToConfirm returns the queues of the resources that are asked to confirm.
func (c *Core) queuesToConfirm(resources []string) []*resourceQueue {
	var up, unavailable []*resourceQueue
	for _, name := range resources {
		switch rq := c.byName[name]; {
		case rq == nil || !rq.monitor.resource.Confirms:
		case slices.Contains(up, rq) || slices.Contains(unavailable, rq):
		case rq.isDown() || rq.mode == txn.ResourcePaused:
			unavailable = append(unavailable, rq)
		default:
			up = append(up, rq)
		}
	}
	if len(up) == 0 {
		return unavailable
	}
	return up
}

// reasonToWithhold returns the reason why the Confirm responses block a reply, or "".
func reasonToWithhold(answers []error) (why string) {
	var silent error
	for _, err := range answers {
		switch {
		case errors.Is(err, participant.ErrNotResolver): // (contested)
			return "another process may run on a copy of the log; stop one of them: " +
				truncateError(err.Error())
		case !errors.Is(err, errors.ErrUnsupported):
			silent = cmp.Or(silent, err)
		}
	}
	if slices.Contains(answers, nil) || silent == nil { // (confirmed), (unable)
		return ""
	}
	return "the answer waits until a database of the transaction confirms that no copy of the " +
		"log has taken over: " + truncateError(silent.Error()) // (silent)
}

// resourcesToConfirm returns the transaction of a reply, and the resources that must confirm it.
func (c *Core) resourcesToConfirm(rep protocol.Reply) (id txn.ID, resources []string) {
	r := rep.Result
	if b := rep.Begun; b != nil && b.Existing != nil {
		r = b.Existing
	} else if b != nil && b.Delegate != 0 {
		for _, branch := range b.Branches {
			resources = append(resources, branch.Resource)
		}
		return b.ID, resources
	}
	if r == nil || r.Plan == txn.PlanDelegate && r.Grant == nil || c.confirmed[r.ID] {
		return id, nil
	}
	isUnapplied := r.Outcome == txn.OutcomeCommitted && slices.ContainsFunc(r.Branches,
		func(b txn.BranchStatus) bool { return b.State == txn.BranchPrepared })
	if isUnapplied || r.Grant != nil ||
		r.Outcome == txn.OutcomeRolledBack && r.Plan == txn.PlanParallel {
		for _, b := range r.Branches {
			resources = append(resources, b.Resource)
		}
	}
	return r.ID, resources
}

func (rq *resourceQueue) handleConfirm(err error) {
	if err != nil {
		err = fmt.Errorf("resource %s: %w", rq.name, err)
	}
	if isDeposed(err) { // (deposed)
		rq.c.fail(err)
		return
	}
	if r := rq.round(Confirm); err != nil {
		// Also fail the replies that wait for the next Confirm call, so a hanging database delays a
		// reply by at most one call.
		r.running, r.next = append(r.running, r.next...), nil
	}
	rq.endRound(Confirm, err)
}
