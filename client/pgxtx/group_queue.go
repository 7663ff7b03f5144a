package pgxtx

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// request is one call of Do. While it is in the queue, the queue's mutex guards it. Otherwise it
// belongs to the transaction that has taken it.
type request struct {
	ctx              context.Context
	member           *Member
	called, deadline time.Time
	// done receives the result, once.
	done chan error
	// maxCompany bounds the members of its transaction.
	maxCompany int
	// needsParse: it has failed with a statement that a connection had prepared earlier.
	needsParse bool
	// wasCancelled: the server has cancelled one of its statements.
	wasCancelled bool
	// parks counts how often it has met a lock, and due is when it is tried again.
	parks int
	due   time.Time
	// lastErr is why it was last put back, or nil. It never wraps a failure that is not confirmed.
	lastErr error
}

// endIfOver answers a request that must no longer run, and reports whether it has.
func (r *request) endIfOver(now time.Time) bool {
	isOver := r.ctx.Err() != nil || !now.Before(r.deadline)
	if isOver {
		r.done <- r.whyOver()
	}
	return isOver
}

// whyOver is the answer to a request whose context has ended, or else whose deadline has passed.
func (r *request) whyOver() error {
	if r.ctx.Err() != nil {
		return cancelledError(r.ctx)
	}
	err := fmt.Errorf("pgxtx: the member has waited for longer than the group's Timeout: %w",
		cmp.Or(r.lastErr, context.DeadlineExceeded))
	return &client.AbortedError{Cause: txn.CauseExpired, Retryable: true, Err: err,
		SQLState: pgbranch.SQLState(err)}
}

// The pause of a member that has met a lock doubles from the first to the second.
const minParkTime, maxParkTime = 5 * time.Millisecond, time.Second

// idleRetries is how many parked members a transaction tries if no others wait.
const idleRetries = 16

// sweepsPerTimeout is how often the queue looks for members that have waited too long. A timer for
// each member would cost more.
const sweepsPerTimeout = 100

// groupQueue has the members that wait for a transaction, and those that are parked for a lock.
type groupQueue struct {
	// wake interrupts the wait for a parked member.
	wake chan struct{}
	// limit bounds each of waiting and parked.
	limit         int
	sweepInterval time.Duration

	mu              sync.Mutex
	waiting, parked []*request
	// isServed: a goroutine runs Group.serve. isSwept: a call of sweep is to come.
	isServed, isSwept bool
	// hadCompany: the last transaction had several members, or one waited for its end.
	hadCompany bool
	// triedParked: the last call of takeSolo has preferred the parked members.
	triedParked bool
	// extraRetries is how many parked members the next transaction tries beyond one. Each costs
	// all others a wait, so the number follows those that are new, or have got their lock.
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
	if !q.isSwept {
		q.isSwept = true
		time.AfterFunc(q.sweepInterval, q.sweep)
	}
	q.signal()
	return isFirst, nil
}

// sweep answers the requests that are over, also while a transaction hangs. It repeats for as long
// as the queue is served.
func (q *groupQueue) sweep() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.endThoseOver(time.Now())
	q.signal()
	if q.isSwept = q.isServed; q.isSwept {
		time.AfterFunc(q.sweepInterval, q.sweep)
	}
}

func (q *groupQueue) endThoseOver(now time.Time) {
	isOver := func(r *request) bool { return r.endIfOver(now) }
	q.waiting, q.parked = slices.DeleteFunc(q.waiting, isOver), slices.DeleteFunc(q.parked, isOver)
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

// await returns when a member can run. If none is left, it returns false, and the caller must end.
// isQuiet reports that one member follows a single one.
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

func (q *groupQueue) poll(now time.Time) (isQuiet bool, pause time.Duration, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.endThoseOver(now)
	switch {
	case len(q.waiting) > 0:
		return len(q.waiting) == 1 && len(q.parked) == 0 && !q.hadCompany, 0, true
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

// take removes the oldest requests that fit into a transaction which has so many, and may have
// *limit. It lowers the limit to theirs, and leaves those that were called after the cutoff.
func (q *groupQueue) take(has int, limit *int, cutoff time.Time) []*request {
	q.mu.Lock()
	defer q.mu.Unlock()
	most := slices.IndexFunc(q.waiting, func(r *request) bool { return r.called.After(cutoff) })
	if most < 0 {
		most = len(q.waiting)
	}
	return takeFitting(&q.waiting, most, has, limit)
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

// takeParked is take for parked requests that are due. Those with the fewest tries come first: most
// locks are held only briefly. The one that is due for longest comes before them, so none starves.
func (q *groupQueue) takeParked(limit *int) []*request {
	q.mu.Lock()
	defer q.mu.Unlock()
	now, most := time.Now(), 1+q.extraRetries
	if len(q.waiting) == 0 {
		most = max(most, idleRetries)
	} else if q.waiting[0].maxCompany < *limit {
		return nil // They could take all of its room.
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
	return takeFitting(&q.parked, min(due, most), 0, limit)
}

func takeFitting(list *[]*request, most, has int, limit *int) []*request {
	n := 0
	for n < most && has+n < min(*limit, (*list)[n].maxCompany) {
		*limit = min(*limit, (*list)[n].maxCompany)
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

// putBack takes the members of a transaction that have no answer yet. They keep their place.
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
		case e.isFinished, e.endIfOver(now):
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

// noteCompany is called before the members of a transaction are answered. Later, the next call of
// a single caller would look like company.
func (q *groupQueue) noteCompany(hadCompany bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.hadCompany = hadCompany || len(q.waiting) > 0
}
