package pgxtx

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// request is one call of Do. While it is in the queue, the queue's mutex guards it. Otherwise it
// belongs to the transaction that has taken it.
type request struct {
	ctx                context.Context
	member             *Member
	calledAt, deadline time.Time
	// done receives the result, once.
	done chan error
	// maxGroupSize limits the number of members in this request's transaction.
	maxGroupSize int
	// needsParse is set after a failure of a cached prepared statement, which may be stale.
	needsParse bool
	// wasCancelled: the server has cancelled one of its statements.
	wasCancelled bool
	// parks counts how often a lock has blocked the member. due is the time of the next retry.
	parks int
	due   time.Time
	// blockedAt is the resource at which a lock last blocked the member, or empty.
	blockedAt string
	// lastErr is the reason for the last requeue, or nil. It never wraps an unconfirmed failure.
	lastErr error
}

// failIfExpired fails a cancelled or timed-out request, and reports whether it did.
func (r *request) failIfExpired(now time.Time) bool {
	isExpired := r.ctx.Err() != nil || !now.Before(r.deadline)
	if isExpired {
		r.done <- r.expiryError()
	}
	return isExpired
}

// expiryError returns the error for a cancelled or timed-out request.
func (r *request) expiryError() error {
	if r.ctx.Err() != nil {
		return cancelledError(r.ctx, r.blockedAt)
	}
	err := fmt.Errorf("pgxtx: the member has waited for longer than the group's Timeout: %w",
		cmp.Or(r.lastErr, context.DeadlineExceeded))
	return &client.AbortedError{Cause: txn.CauseExpired, Retryable: true, Err: err,
		Resource: r.blockedAt, SQLState: pgbranch.SQLState(err)}
}

// The backoff of a member that is blocked by a lock doubles from minParkTime to maxParkTime.
const minParkTime, maxParkTime = 5 * time.Millisecond, time.Second

// idleRetries is how many parked members a transaction tries if no others wait.
const idleRetries = 16

// sweepsPerTimeout is how often the queue looks for members that have waited too long. A timer for
// each member would cost more.
const sweepsPerTimeout = 100

// groupQueue holds the members that wait for a transaction, and the parked members, which were
// blocked by a lock and wait for a retry.
type groupQueue struct {
	// wake interrupts the wait for a parked member, or for more members.
	wake chan struct{}
	// limit bounds each of waiting and parked.
	limit         int
	sweepInterval time.Duration

	mu              sync.Mutex
	waiting, parked []*request
	// isServed: a goroutine runs Group.serve. isSweepScheduled: a timer will call sweep.
	isServed, isSweepScheduled bool
	// wasContended: the last transaction had several members, or another member waited for it.
	wasContended bool
	// triedParked: the last call of takeSolo has preferred the parked members.
	triedParked bool
	// extraRetries is how many parked members the next transaction retries in addition to one. Each
	// retry can delay all members, so only newly parked or unblocked members raise the number.
	extraRetries int
}

// add appends a request. If isFirst, the caller must start Group.serve.
func (q *groupQueue) add(r *request) (isFirst bool, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) >= q.limit {
		return false, q.fullError()
	}
	q.waiting = append(q.waiting, r)
	isFirst, q.isServed = !q.isServed, true
	if !q.isSweepScheduled {
		q.isSweepScheduled = true
		time.AfterFunc(q.sweepInterval, q.sweep)
	}
	q.signal()
	return isFirst, nil
}

// sweep fails expired requests, even while a transaction hangs. It repeats for as long as the queue
// is served.
func (q *groupQueue) sweep() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.removeExpired(time.Now())
	q.signal()
	if q.isSweepScheduled = q.isServed; q.isSweepScheduled {
		time.AfterFunc(q.sweepInterval, q.sweep)
	}
}

func (q *groupQueue) removeExpired(now time.Time) {
	expire := func(r *request) bool { return r.failIfExpired(now) }
	q.waiting, q.parked = slices.DeleteFunc(q.waiting, expire), slices.DeleteFunc(q.parked, expire)
}

func (q *groupQueue) fullError() error {
	return fmt.Errorf("%w: MaxWaiting is %d", ErrGroupFull, q.limit)
}

// remove takes a request out, and reports whether it was there.
func (q *groupQueue) remove(r *request) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, list := range []*[]*request{&q.waiting, &q.parked} {
		if i := slices.Index(*list, r); i >= 0 {
			*list = slices.Delete(*list, i, i+1)
			q.signal()
			return true
		}
	}
	return false
}

func (q *groupQueue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// await blocks until a member can run. If the queue is empty, ok is false and the caller must exit.
// isQuiet is true if exactly one member waits and the last transaction was uncontended.
func (q *groupQueue) await() (isQuiet, ok bool) {
	for {
		isQuiet, pause, ok := q.poll(time.Now())
		if !ok || pause <= 0 {
			return isQuiet, ok
		}
		select {
		case <-q.wake:
		case <-time.After(pause):
		}
	}
}

func (q *groupQueue) countWaiting() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting)
}

// gather blocks until count members wait, or until the timeout.
func (q *groupQueue) gather(count int, timeout time.Duration) {
	for expired := time.After(timeout); q.countWaiting() < count; {
		select {
		case <-q.wake:
		case <-expired:
			return
		}
	}
}

func (q *groupQueue) poll(now time.Time) (isQuiet bool, pause time.Duration, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.removeExpired(now)
	switch {
	case len(q.waiting) > 0:
		return len(q.waiting) == 1 && len(q.parked) == 0 && !q.wasContended, 0, true
	case len(q.parked) == 0:
		q.isServed = false
		return false, 0, false
	}
	pause = maxParkTime
	for _, r := range q.parked {
		pause = min(pause, r.due.Sub(now))
	}
	return false, pause, true
}

// takeWaiting dequeues the oldest requests for a transaction that has size members, up to a total
// of *limit. It lowers *limit to their maxGroupSize, and takes no request made after cutoff.
func (q *groupQueue) takeWaiting(size int, limit *int, cutoff time.Time) []*request {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := slices.IndexFunc(q.waiting, func(r *request) bool { return r.calledAt.After(cutoff) })
	if n < 0 {
		n = len(q.waiting)
	}
	return takeFitting(&q.waiting, n, size, limit)
}

// takeSolo removes one request for which isSolo reports true: a parked one that is due, or the
// oldest one that waits. The two lists alternate, so neither starves.
func (q *groupQueue) takeSolo(isSolo func(*request) bool) []*request {
	q.mu.Lock()
	defer q.mu.Unlock()
	now, one := time.Now(), 1
	due := slices.IndexFunc(q.parked, func(r *request) bool { return !r.due.After(now) })
	q.triedParked = due >= 0 && (!q.triedParked || len(q.waiting) == 0)
	switch {
	case q.triedParked && isSolo(q.parked[due]):
		r := q.parked[due]
		q.parked = slices.Delete(q.parked, due, due+1)
		return []*request{r}
	case !q.triedParked && len(q.waiting) > 0 && isSolo(q.waiting[0]):
		return takeFitting(&q.waiting, 1, 0, &one)
	}
	return nil
}

// takeParked removes parked requests that are due. The longest overdue request comes first, so none
// starves. The others are ordered by fewest attempts, because most locks are held only briefly.
func (q *groupQueue) takeParked(limit *int) []*request {
	q.mu.Lock()
	defer q.mu.Unlock()
	now, maxCount := time.Now(), 1+q.extraRetries
	if len(q.waiting) == 0 {
		maxCount = max(maxCount, idleRetries)
	} else if q.waiting[0].maxGroupSize < *limit {
		return nil // Parked members could crowd out the first waiting member.
	}
	due := 0
	for i, r := range q.parked {
		if !r.due.After(now) {
			q.parked[due], q.parked[i] = r, q.parked[due]
			due++
		}
	}
	slices.SortFunc(q.parked[:due], func(a, b *request) int { return a.due.Compare(b.due) })
	slices.SortStableFunc(q.parked[min(1, due):due],
		func(a, b *request) int { return a.parks - b.parks })
	return takeFitting(&q.parked, min(due, maxCount), 0, limit)
}

func takeFitting(list *[]*request, maxCount, size int, limit *int) []*request {
	n := 0
	for n < maxCount && size+n < min(*limit, (*list)[n].maxGroupSize) {
		*limit = min(*limit, (*list)[n].maxGroupSize)
		n++
	}
	taken := slices.Clone((*list)[:n])
	*list = slices.Delete(*list, 0, n)
	return taken
}

// takeAll empties the queue.
func (q *groupQueue) takeAll() []*request {
	q.mu.Lock()
	defer q.mu.Unlock()
	all := append(q.waiting, q.parked...)
	q.waiting, q.parked = nil, nil
	return all
}

// putBack requeues the unfinished members of a transaction at the front, or parks them if blocked.
func (q *groupQueue) putBack(entries []*entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	var again []*request
	q.extraRetries = 0
	for _, e := range entries {
		switch {
		case e.parks > 0 && e.state != blocked:
			q.extraRetries += 2
		case e.parks == 0 && e.state == blocked:
			q.extraRetries++
		}
		switch {
		case e.isFinished, e.failIfExpired(now):
		case e.state == blocked && len(q.parked) >= q.limit:
			e.done <- fmt.Errorf("%w; %w", q.fullError(), e.lastErr)
		case e.state == blocked:
			e.due = now.Add(min(minParkTime<<min(e.parks, 16), maxParkTime))
			e.parks++
			q.parked = append(q.parked, e.request)
		default:
			again = append(again, e.request)
		}
	}
	q.waiting = slices.Insert(q.waiting, 0, again...)
}

// recordContention must be called before the results are delivered. Afterwards, a single caller's
// next call would look like contention.
func (q *groupQueue) recordContention(wasContended bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.wasContended = wasContended || len(q.waiting) > 0
}
