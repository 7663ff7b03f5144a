package coordinator

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Details returns a transaction's current status, the timing of its steps, and the sessions that
// its branches block. It queries the databases for up to a second. The sessions contain other
// clients' statements, so they are omitted unless the [Caller] may read all transactions. The
// outcome is for display only: unlike [Coordinator.Outcome], Details needs no confirmation.
//
// Steps are kept only in memory. They cover running transactions, the last 10,000 finished
// transactions, and 10,000 earlier transactions that were slow or did not commit. Fewer are kept if
// transactions average more than 10 branches.
func (c *Coordinator) Details(ctx context.Context, id txn.ID) (txn.Details, error) {
	r, err := c.queryOutcome(ctx, protocol.Ask{ID: id, ForDisplay: true})
	if err != nil {
		return txn.Details{}, err
	}
	var locked map[string][]txn.Name
	d, err := queryCore(ctx, c, func(k *core.Core) txn.Details {
		d, begun := k.Details(r)
		address, deadline := k.Machine().DescribeClient(id)
		if len(d.Steps) > 0 || d.Age > 0 || deadline != 0 {
			d.Begun = c.start.Add(time.Duration(begun))
		}
		if d.ClientAddress = address; deadline != 0 {
			d.Deadline = c.start.Add(time.Duration(deadline))
		}
		locked = preparedByResource(k, d.Result)
		return d
	})
	if err != nil {
		// The coordinator is stopping, but the outcome is known.
		return txn.Details{Result: r}, nil
	}
	if !CallerOf(ctx).isAllowed(d.Principal, ActRead) {
		return txn.Details{}, deniedError(id, ActRead)
	}
	if len(locked) > 0 && CallerOf(ctx).ReadsAll() {
		d.Waiting = c.queryWaiters(ctx, locked)
	}
	return d, nil
}

// preparedByResource groups the branches that may be prepared by resource. It skips resources that
// are down, because no session can be waiting there.
func preparedByResource(k *core.Core, r txn.Result) map[string][]txn.Name {
	names := map[string][]txn.Name{}
	for _, b := range r.Branches {
		if (b.Pending() || b.NeedsOperator) && k.Answers(b.Resource) {
			names[b.Resource] = append(names[b.Resource], b.Name)
		}
	}
	return names
}

const (
	// waitersTimeout limits the queries for the sessions that one transaction blocks.
	waitersTimeout = time.Second
	// maxInspections limits the diagnostic requests that query the databases concurrently.
	maxInspections = 4
)

// queryWaiters queries each resource for the sessions that its branches block. Resources without
// blocked sessions are omitted.
func (c *Coordinator) queryWaiters(ctx context.Context, names map[string][]txn.Name) []txn.Waiting {
	ctx, cancel := context.WithTimeout(ctx, waitersTimeout)
	defer cancel()
	select {
	case c.inspectSem <- struct{}{}:
		defer func() { <-c.inspectSem }()
	case <-ctx.Done():
		return nil
	}
	resources := c.registry.resources()
	all := make([]txn.Waiting, len(resources))
	var wg sync.WaitGroup
	for i, r := range resources {
		if len(names[r.Name]) == 0 {
			continue
		}
		wg.Go(func() {
			w, err := c.Waiting(ctx, r.Name, names[r.Name])
			if err != nil && !errors.Is(err, errors.ErrUnsupported) {
				w.Unknown = err.Error()
			}
			w.Resource = r.Name
			all[i] = w
		})
	}
	wg.Wait()
	return slices.DeleteFunc(all, func(w txn.Waiting) bool {
		return w.Total == 0 && w.Unknown == ""
	})
}

// Waiting queries a resource for the sessions that prepared branches block. The result contains
// other clients' statements, and the [Caller] is not checked. The error wraps errors.ErrUnsupported
// if the resource is not configured or cannot report lock waits.
//
// A sidecar accepts [txn.MaxBranches] names in one query. With more names, Waiting returns the
// first batch that blocks a session, because a sum could count a session twice.
func (c *Coordinator) Waiting(
	ctx context.Context, resource string, names []txn.Name,
) (txn.Waiting, error) {
	q, ok := c.registry.managerOf(resource).(participant.Queue)
	if !ok {
		return txn.Waiting{}, errors.ErrUnsupported
	}
	for batch := range slices.Chunk(names, txn.MaxBranches) {
		if w, err := q.Waiting(ctx, batch); err != nil || w.Total > 0 || w.Unknown != "" {
			return w, err
		}
	}
	return txn.Waiting{}, nil
}
