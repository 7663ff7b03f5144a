package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Prepared lists the prepared transactions at one resource, for operators.
type Prepared struct {
	Resource string
	// Branches lists gavel's branches, oldest first. Total also counts branches beyond the limit.
	Branches []PreparedBranch
	Total    int
	// Others is the number of prepared transactions of other programs.
	Others int
	// Waiting has the sessions that wait for any of Branches.
	Waiting txn.Waiting
	// Err is the reason why the resource could not be queried.
	Err error
}

// PreparedBranch is a prepared branch with its recovery verdict.
type PreparedBranch struct {
	PlanRow

	// Waiting is the number of sessions that the branch blocks, or -1 if unknown.
	Waiting int
}

const (
	// listingTimeout limits the queries for one resource's prepared branches.
	listingTimeout = time.Second
	// maxWaiterQueries limits the branches per resource whose waiters are counted individually.
	maxWaiterQueries = 20
)

// Prepared lists up to limit prepared branches for each resource, in configuration order. It
// queries only resources that responded recently, for up to one second.
func (c *Coordinator) Prepared(ctx context.Context, limit int) ([]Prepared, error) {
	status, err := c.Resources(ctx)
	if err != nil {
		return nil, err
	}
	select {
	case c.inspectSem <- struct{}{}:
		defer func() { <-c.inspectSem }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	all := make([]Prepared, len(status))
	resources := c.registry.resources()
	var wg sync.WaitGroup
	for i, s := range status {
		all[i].Resource = s.Name
		at := slices.IndexFunc(resources, func(r Resource) bool { return r.Name == s.Name })
		switch {
		case s.Err != nil:
			all[i].Err = s.Err
		case s.Mode == txn.ResourcePaused:
			all[i].Err = errors.New("an operator has paused the resource")
		case !s.Up || at < 0:
			all[i].Err = errors.New("the resource has not been listed yet")
		default:
			manager := resources[at].Manager
			wg.Go(func() { all[i].Err = c.inspectResource(ctx, manager, &all[i], limit) })
		}
	}
	wg.Wait()
	return all, nil
}

func (c *Coordinator) inspectResource(
	ctx context.Context, from participant.Resource, p *Prepared, limit int,
) error {
	ctx, cancel := context.WithTimeout(ctx, listingTimeout)
	defer cancel()
	plan := PlanRequest{Running: true, RollBack: c.cfg.RollBack}
	// Read the known position before the listing, because the position keeps advancing.
	known, err := queryCore(ctx, c, func(k *core.Core) protocol.ResourceRecord {
		plan.State, plan.First, plan.Fence = k.Machine().State(), k.First(), k.Fence()
		r, _ := plan.findRegistration(p.Resource)
		return r
	})
	if err != nil {
		return err
	}
	l, err := from.List(ctx, plan.Fence)
	if err != nil {
		return fmt.Errorf("list: %w", err)
	}
	p.Total, p.Others = len(l.Branches), l.Unknown
	slices.SortStableFunc(l.Branches, func(a, b participant.Listed) int {
		return cmp.Compare(b.Age, a.Age)
	})
	l.Branches = l.Branches[:min(limit, len(l.Branches))]
	held := known.Name != "" &&
		(known.Identity != l.Identity || l.Position.Before(known.Position))
	p.Branches, err = queryCore(ctx, c, func(*core.Core) []PreparedBranch {
		// Only the loop may read plan.State.
		rows := make([]PreparedBranch, len(l.Branches))
		for i, b := range l.Branches {
			rows[i] = PreparedBranch{
				PlanRow: plan.planListedBranch(p.Resource, l.Identity, b, held)}
		}
		return rows
	})
	if err == nil {
		p.countWaiters(ctx, from)
	}
	return err
}

// countWaiters counts the sessions that the branches block. It queries all branches together first.
// If any session is blocked, it then queries the oldest branches individually.
func (p *Prepared) countWaiters(ctx context.Context, from participant.Resource) {
	q, ok := from.(participant.Queue)
	names := make([]txn.Name, len(p.Branches))
	for i, b := range p.Branches {
		names[i], p.Branches[i].Waiting = b.Name, -1
	}
	if !ok || len(names) == 0 {
		return
	}
	var err error
	if p.Waiting, err = q.Waiting(ctx, names); err != nil {
		if !errors.Is(err, errors.ErrUnsupported) {
			p.Waiting.Unknown = err.Error()
		}
		return
	}
	for i := range p.Branches {
		switch {
		case p.Waiting.Total == 0:
			p.Branches[i].Waiting = 0
		case len(names) == 1:
			p.Branches[i].Waiting = p.Waiting.Total
		case i < maxWaiterQueries:
			if w, err := q.Waiting(ctx, names[i:i+1]); err == nil {
				p.Branches[i].Waiting = w.Total
			}
		}
	}
}
