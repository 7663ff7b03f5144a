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
//	(silent)     none answers, or all are paused: the outcome is unknown until one does
//
// A shared log has one owner, and needs none of this. Operators see the log's word in any case.

// confirmReply holds a reply back if it needs that, and reports whether it did.
func (c *Core) confirmReply(rep protocol.Reply) bool {
	isDisplay := c.displays[rep.Req]
	delete(c.displays, rep.Req)
	if isDisplay || c.cfg.Machine.Shared {
		return false
	}
	id, resources := c.atStake(rep)
	var lanes []*lane
	var paused []error
	for _, name := range resources {
		switch l := c.byName[name]; {
		case l == nil || !l.keeper.res.Confirms || slices.Contains(lanes, l):
		case l.mode == txn.ResourcePaused:
			paused = append(paused, fmt.Errorf("resource %s is paused", name))
		default:
			lanes = append(lanes, l)
		}
	}
	release := func(answers []error) {
		if err := judgeConfirmations(append(answers, paused...)); err != nil {
			rep = protocol.Reply{Req: rep.Req, Err: err}
		} else if rep.Result != nil && c.m.Runs(id) {
			c.confirmed[id] = true
		}
		c.out.Replies = append(c.out.Replies, rep)
	}
	switch {
	case len(lanes) > 0:
		c.awaitRound(rep.Req, Confirm, lanes, release)
	case len(paused) > 0:
		release(nil)
	default:
		return false
	}
	return true
}

// judgeConfirmations returns nil if the answers to Confirm let a reply go out.
func judgeConfirmations(answers []error) error {
	var silent error
	for _, err := range answers {
		switch {
		case errors.Is(err, participant.ErrNotResolver): // (contested)
			return fmt.Errorf("%w: another process may run on a copy of the log: %s",
				txn.ErrUnknown, short(err.Error()))
		case !errors.Is(err, errors.ErrUnsupported):
			silent = cmp.Or(silent, err)
		}
	}
	if slices.Contains(answers, nil) || silent == nil { // (confirmed), (unable)
		return nil
	}
	return fmt.Errorf("%w: no database of the transaction confirms that this coordinator still "+
		"owns the log: %s", txn.ErrUnknown, short(silent.Error())) // (silent)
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
	if r == nil || r.ID.Seq() < c.first || r.Plan == txn.PlanDelegate || c.confirmed[r.ID] {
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
	l.endRound(Confirm, err)
}
