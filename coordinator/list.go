package coordinator

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/txn"
)

// List returns the transactions that are running or need manual action, ordered by id. With
// r.Finished it returns recently finished transactions instead. The result is not a consistent
// snapshot: each transaction is read at some point during the call.
func (c *Coordinator) List(ctx context.Context, r txn.ListRequest) ([]txn.Result, error) {
	if r.Limit < 0 || r.Limit > txn.MaxListLimit {
		return nil, txn.Refusef(txn.ReasonInvalid, "page_size", "must be between 0 and %d (got %d)",
			txn.MaxListLimit, r.Limit)
	}
	limit := cmp.Or(r.Limit, txn.DefaultListLimit)
	if r.Finished {
		return c.listFinished(ctx, r, limit)
	}
	pageSize := listPageSize
	if r.All() {
		// Without a filter, every transaction matches unless it has just finished.
		pageSize = limit
	}
	caller := CallerOf(ctx)
	var picked []txn.Result
	for t, err := range c.scanTransactions(ctx, r.After, pageSize) {
		if err != nil {
			return nil, err
		}
		if r.Selects(t) && caller.isAllowed(t.Principal, ActRead) {
			picked = append(picked, t)
		}
		if len(picked) == limit {
			break
		}
	}
	return picked, nil
}

// listFinished lists finished transactions, newest first. The loop only supplies the list; the
// caller's goroutine filters and sorts it.
func (c *Coordinator) listFinished(
	ctx context.Context, r txn.ListRequest, limit int,
) ([]txn.Result, error) {
	all, err := queryCore(ctx, c, (*core.Core).Ended)
	if err != nil {
		return nil, err
	}
	caller := CallerOf(ctx)
	newest := func(a, b *txn.Result) int { return slices.Compare(b.ID[:], a.ID[:]) }
	all = slices.DeleteFunc(all, func(t *txn.Result) bool {
		return !r.Selects(*t) || !caller.isAllowed(t.Principal, ActRead) ||
			!r.After.IsZero() && newest(t, &txn.Result{ID: r.After}) <= 0
	})
	slices.SortFunc(all, newest)
	picked := make([]txn.Result, min(limit, len(all)))
	for i := range picked {
		picked[i] = *all[i]
		picked[i].Branches = slices.Clone(picked[i].Branches)
	}
	return picked, nil
}

// listPageSize limits how many transactions the loop lists at a time.
const listPageSize = 1000

// scanTransactions yields the transactions that are running or need an operator, in id order after
// the given id. It stops after yielding an error. It reads pages of min(n, listPageSize)
// transactions, so the loop can do other work in between.
func (c *Coordinator) scanTransactions(
	ctx context.Context, after txn.ID, n int,
) iter.Seq2[txn.Result, error] {
	type page struct {
		all  []txn.Result
		next txn.ID
	}
	return func(yield func(txn.Result, error) bool) {
		for more := true; more; more = !after.IsZero() {
			p, err := queryCore(ctx, c, func(k *core.Core) (p page) {
				p.all, p.next = k.Machine().List(after, min(n, listPageSize))
				for i := range p.all {
					k.Schedule(&p.all[i])
				}
				return p
			})
			if err != nil {
				yield(txn.Result{}, err)
				return
			}
			for _, t := range p.all {
				if !yield(t, nil) {
					return
				}
			}
			after = p.next
		}
	}
}
