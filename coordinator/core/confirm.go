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

// The lock on a directory does not stop a coordinator on a snapshot of the log's volume. That one
// takes the databases over, and ends what its copy has no record of. This one may only have been
// paused, and would go on. Three replies rest on a record alone, with no answer of a database:
//
//	COMMITTED before the branches are committed    the copy would roll them back
//	ROLLED_BACK after an intent                    the copy would commit them
//	the branches of the delegate plan              the copy would roll back what a marker commits
//
// So they wait until the transaction's databases, asked after the record was durable, have answered
// or failed. A copy takes over every database that it reaches before it ends anything, so one
// confirmation shows that it had not started:
//
//	(deposed)    a database knows a newer epoch: this one ends
//	(contested)  another process finishes the branches at one: the outcome is unknown
//	(confirmed)  otherwise, if one confirms this epoch: the reply goes out
//	(unable)     none has a way to tell: the reply goes out
//	(silent)     none answers: the outcome is unknown until one does
//
// A database that is known to be down, or is paused, is left out if the transaction has another.
// A shared log has one owner, and needs none of this. Operators see the log's word in any case.

// confirmReply holds a reply back if it needs that, and reports whether it did.
func (c *Core) confirmReply(rep protocol.Reply) bool {
	isDisplay := c.displays[rep.Req]
	delete(c.displays, rep.Req)
	if isDisplay || c.cfg.Machine.Shared {
		return false
	}
	id, resources := c.atStake(rep)
	lanes := c.confirmLanes(resources)
	if len(lanes) == 0 {
		return false
	}
	c.awaitRound(rep.Req, Confirm, lanes, func(answers []error) {
		switch why := judgeConfirmations(answers); {
		case why == "":
			if rep.Result != nil && c.m.Runs(id) {
				c.confirmed[id] = true
			}
			c.refreshResult(&rep)
		case rep.Begun != nil && rep.Begun.Existing == nil:
			// The call of the delegate then fails too, and later transactions get the classic plan.
			c.m.Step(protocol.Rollback{ID: id, Reason: why})
			rep = protocol.Reply{Req: rep.Req,
				Err: txn.Refusef(txn.ReasonNotReady, "delegate", "%s", why)}
		default:
			rep = protocol.Reply{Req: rep.Req, Err: fmt.Errorf("%w: %s", txn.ErrUnknown, why)}
		}
		c.out.Replies = append(c.out.Replies, rep)
	})
	return true
}

// refreshResult puts what is known now into a reply that has waited. Branches may have ended
// meanwhile, also against the decision.
func (c *Core) refreshResult(rep *protocol.Reply) {
	result := &rep.Result
	if rep.Begun != nil {
		result = &rep.Begun.Existing
	}
	if *result == nil {
		return
	}
	if now := c.m.Latest((*result).ID); now != nil {
		*result = now
	}
}

// confirmLanes returns the lanes of the resources that are asked to confirm.
func (c *Core) confirmLanes(resources []string) []*lane {
	var up, away []*lane
	for _, name := range resources {
		switch l := c.byName[name]; {
		case l == nil || !l.keeper.res.Confirms:
		case slices.Contains(up, l) || slices.Contains(away, l):
		case l.down() || l.mode == txn.ResourcePaused:
			away = append(away, l)
		default:
			up = append(up, l)
		}
	}
	if len(up) == 0 {
		return away
	}
	return up
}

// judgeConfirmations says why the answers to Confirm withhold a reply, or nothing.
func judgeConfirmations(answers []error) (why string) {
	var silent error
	for _, err := range answers {
		switch {
		case errors.Is(err, participant.ErrNotResolver): // (contested)
			return "another process may run on a copy of the log; stop one of them: " +
				short(err.Error())
		case !errors.Is(err, errors.ErrUnsupported):
			silent = cmp.Or(silent, err)
		}
	}
	if slices.Contains(answers, nil) || silent == nil { // (confirmed), (unable)
		return ""
	}
	return "the answer waits until a database of the transaction confirms that no copy of the " +
		"log has taken over: " + short(silent.Error()) // (silent)
}

// atStake returns the transaction of a reply, and the resources that must confirm it.
func (c *Core) atStake(rep protocol.Reply) (id txn.ID, resources []string) {
	r := rep.Result
	if b := rep.Begun; b != nil && b.Existing != nil {
		r = b.Existing
	} else if b != nil && b.Delegate != 0 {
		for _, branch := range b.Branches {
			resources = append(resources, branch.Resource)
		}
		return b.ID, resources
	}
	if r == nil || r.Plan == txn.PlanDelegate || c.confirmed[r.ID] {
		return id, nil
	}
	isUnapplied := r.Outcome == txn.OutcomeCommitted && slices.ContainsFunc(r.Branches,
		func(b txn.BranchStatus) bool { return b.State == txn.BranchPrepared })
	if isUnapplied || r.Outcome == txn.OutcomeRolledBack && r.Plan == txn.PlanParallel {
		for _, b := range r.Branches {
			resources = append(resources, b.Resource)
		}
	}
	return r.ID, resources
}

// takeConfirmation takes the answer to Confirm.
func (l *lane) takeConfirmation(err error) {
	if err != nil {
		err = fmt.Errorf("resource %s: %w", l.name, err)
	}
	if deposed(err) { // (deposed)
		l.c.fail(err)
		return
	}
	if r := l.round(Confirm); err != nil {
		// A database that hangs delays no reply by more than one call.
		r.running, r.next = append(r.running, r.next...), nil
	}
	l.endRound(Confirm, err)
}
