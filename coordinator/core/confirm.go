package core

import (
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
// So they wait until the databases, asked after the record was durable, confirm this epoch. A
// database that does not answer holds a reply up only until the call has failed. A shared log has
// one owner, and needs none of this.

// confirmReply holds a reply back if it needs that, and reports whether it did.
func (c *Core) confirmReply(rep protocol.Reply) bool {
	if c.cfg.Machine.Shared {
		return false
	}
	id, resources := c.atStake(rep)
	var lanes []*lane
	for _, name := range resources {
		l := c.byName[name]
		if l != nil && l.keeper.res.Confirms && l.mode != txn.ResourcePaused &&
			!slices.Contains(lanes, l) {
			lanes = append(lanes, l)
		}
	}
	if len(lanes) == 0 {
		return false
	}
	c.awaitRound(rep.Req, Confirm, lanes, func(err error) {
		if err != nil {
			rep = protocol.Reply{Req: rep.Req, Err: err}
		} else if rep.Result != nil && c.m.Runs(id) {
			c.confirmed[id] = true
		}
		c.out.Replies = append(c.out.Replies, rep)
	})
	return true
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
	for _, b := range r.Branches {
		if r.Outcome == txn.OutcomeCommitted && b.State == txn.BranchPrepared ||
			r.Outcome == txn.OutcomeRolledBack && r.Plan == txn.PlanParallel {
			resources = append(resources, b.Resource)
		}
	}
	return r.ID, resources
}

// takeConfirmation takes the answer to Confirm.
func (l *lane) takeConfirmation(err error) {
	switch {
	case deposed(err):
		l.c.fail(fmt.Errorf("resource %s: %w", l.name, err))
	case errors.Is(err, participant.ErrNotResolver):
		// It may be a coordinator on a copy that has come to the same epoch.
		l.endRound(Confirm, fmt.Errorf("%w: another process finishes the branches of this log "+
			"at %s", txn.ErrUnknown, l.name))
	default:
		l.endRound(Confirm, nil)
	}
}
