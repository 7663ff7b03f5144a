package coordinator

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/txn"
)

// watchPollInterval is how often Watch polls for events. A slow reader never blocks the loop: it
// receives larger batches, and misses events that were evicted from memory.
const watchPollInterval = 200 * time.Millisecond

// Watch yields the transactions that match r when they finish, or when they are still finishing
// after Config.SlowAfter. It resumes after the Events with the given token, or starts now if token
// is empty. The first Events value is yielded immediately, and may be empty. When ctx is done or
// the coordinator stops, Watch yields an error and returns.
func (c *Coordinator) Watch(
	ctx context.Context, r txn.ListRequest, token string,
) iter.Seq2[txn.Events, error] {
	return func(yield func(txn.Events, error) bool) {
		next, restarted, err := c.resumePosition(ctx, token)
		for first := true; err == nil; first = false {
			var e txn.Events
			var hasMore bool
			e, next, hasMore, err = c.nextEvents(ctx, r, next)
			if err != nil {
				break
			}
			e.Restarted = restarted && first
			if (first || hasMore || e.Lost > 0 || len(e.Transactions) > 0) && !yield(e, nil) {
				return
			}
			if hasMore {
				continue
			}
			select {
			case <-time.After(watchPollInterval):
			case <-ctx.Done():
			}
		}
		yield(txn.Events{}, err)
	}
}

func (c *Coordinator) nextEvents(
	ctx context.Context, r txn.ListRequest, from uint64,
) (e txn.Events, next uint64, hasMore bool, err error) {
	type page struct {
		results           []*txn.Result
		first, next, last uint64
	}
	p, err := queryCore(ctx, c, func(k *core.Core) (p page) {
		p.results, p.first, p.next = k.Events(from)
		p.last = k.LastEvent()
		return p
	})
	if err != nil {
		return e, from, false, err
	}
	e.Lost, e.Token = int(p.first-min(from, p.first)), fmt.Sprintf("%d.%d", c.Epoch(), p.next)
	caller := CallerOf(ctx)
	for _, t := range p.results {
		if r.Selects(*t) && caller.isAllowed(t.Principal, ActRead) {
			one := *t
			one.Branches = slices.Clone(t.Branches)
			e.Transactions = append(e.Transactions, one)
		}
	}
	return e, p.next, p.next < p.last, nil
}

// resumePosition returns the number of the next event for a token. A token from another epoch
// resumes at the oldest event of the current epoch.
func (c *Coordinator) resumePosition(
	ctx context.Context, token string,
) (next uint64, restarted bool, err error) {
	if token == "" {
		next, err = queryCore(ctx, c, (*core.Core).LastEvent)
		return next, false, err
	}
	epoch, number, _ := strings.Cut(token, ".")
	tokenEpoch, err1 := strconv.ParseUint(epoch, 10, 32)
	next, err2 := strconv.ParseUint(number, 10, 64)
	if err1 != nil || err2 != nil {
		return 0, false, txn.Refusef(txn.ReasonInvalid, "resume_token", "must be the resume_token "+
			"of an earlier answer")
	}
	if txn.Epoch(tokenEpoch) != c.Epoch() {
		return 0, true, nil
	}
	return next, false, nil
}
