// Package poolgate keeps the transactions of one client from deadlocking on connection pools.
//
// Each request for a connection passes a gate before it goes to its pool:
//
//	delayed ── no cycle is possible ──▶ admitted ── the pool responds ──▶ connected
//	   └────── the cycle is proven ───▶ *DeadlockError
//
// docs/internals/pools.md has the rules, which all four clients share.
package poolgate

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"time"
)

// Gate tracks the connections of one client's transactions. The zero value is ready, and it is safe
// for concurrent use.
type Gate struct {
	// mu also guards the gate's users, pools and requests.
	mu sync.Mutex
	// pools has only the pools with requests.
	pools map[any]*pool
	// delayed is in the order of arrival.
	delayed []*request
	// histories has an entry for each resource that was ever requested.
	histories map[string]*history
}

// Pool describes a connection pool.
type Pool struct {
	// Key is a comparable value that identifies the pool.
	Key      any
	Resource string
	// Size is the maximum number of connections, or 0 for no limit.
	Size int
}

type pool struct {
	Pool
	*history

	// requests has each *request for the pool, in the order of arrival.
	requests list.List
	// wasSecond is true if a user of another pool has requested this pool since it was last idle.
	wasSecond bool
}

type state uint8

const (
	delayed state = iota
	admitted
	connected
	removed
)

type request struct {
	user     *User
	resource string
	pool     *pool
	element  *list.Element
	state    state
	// isOverdue is true after a delay of overdueAfter.
	isOverdue bool
	// decided is closed when the request is no longer delayed.
	decided chan struct{}
}

// User is one transaction at a gate.
type User struct {
	gate     *Gate
	names    []string
	deadline time.Time
	requests []*request
	hasLeft  bool
	// deadlock is set for a victim.
	deadlock error
}

// NewUser returns the user for a transaction that has named these resources, and that has this much
// time. The caller must call Leave.
func (g *Gate) NewUser(names []string, timeout time.Duration) *User {
	return &User{gate: g, names: names, deadline: time.Now().Add(timeout)}
}

type userKey struct{}

// NewContext returns a copy of ctx in which [Take] acts for u.
func NewContext(ctx context.Context, u *User) context.Context {
	return context.WithValue(ctx, userKey{}, u)
}

// HasUser reports whether ctx has a user that has not left.
func HasUser(ctx context.Context) bool {
	u, ok := ctx.Value(userKey{}).(*User)
	if !ok {
		return false
	}
	u.gate.mu.Lock()
	defer u.gate.mu.Unlock()
	return !u.hasLeft
}

// Take calls get when the user of ctx may wait for the pool, or when ctx has ended. It returns a
// [*DeadlockError] instead if the transaction must roll back.
func Take[C any](ctx context.Context, p Pool, get func(context.Context) (C, error)) (C, error) {
	u, ok := ctx.Value(userKey{}).(*User)
	if !ok {
		return get(ctx)
	}
	r, isDelayed, err := u.addRequest(p)
	if isDelayed {
		err = u.awaitAdmission(ctx, r)
	}
	var conn C
	if err == nil {
		conn, err = get(ctx)
	}
	u.gate.update(func() {
		if err != nil {
			r.advanceLocked(removed)
		} else {
			r.advanceLocked(connected)
		}
	})
	return conn, err
}

func (u *User) addRequest(p Pool) (r *request, isDelayed bool, err error) {
	g := u.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	if u.hasLeft {
		return &request{state: removed}, false, u.deadlock
	}
	for _, earlier := range u.requests {
		if earlier.resource == p.Resource { // A read tries one replica after the other.
			earlier.advanceLocked(removed)
		}
	}
	if g.pools == nil {
		g.pools, g.histories = map[any]*pool{}, map[string]*history{}
	}
	if g.histories[p.Resource] == nil {
		g.histories[p.Resource] = &history{next: map[string]bool{}}
	}
	if g.pools[p.Key] == nil {
		g.pools[p.Key] = &pool{history: g.histories[p.Resource]}
	}
	r = &request{user: u, resource: p.Resource, pool: g.pools[p.Key], decided: make(chan struct{})}
	r.pool.Pool, r.element = p, r.pool.requests.PushBack(r)
	u.requests = append(u.requests, r)
	r.recordOrder()
	g.delayed = append(g.delayed, r)
	g.admitLocked()
	return r, r.state == delayed, u.deadlock
}

// overdueAfter is how long names alone can keep a request from a free connection.
const overdueAfter = time.Second

// awaitAdmission waits for at most half of the remaining time, because the names that make a cycle
// possible may never be used.
func (u *User) awaitAdmission(ctx context.Context, r *request) (err error) {
	left := time.Until(u.deadline)
	if deadline, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(deadline))
	}
	overdue := time.AfterFunc(overdueAfter, func() { u.gate.update(func() { r.isOverdue = true }) })
	defer overdue.Stop()
	select {
	case <-r.decided:
	case <-ctx.Done():
	case <-time.After(left / 2):
	}
	u.gate.update(func() {
		r.advanceLocked(admitted)
		err = u.deadlock
	})
	return err
}

// Leave records that the transaction needs no further connection. Call it before the transaction
// releases its connections. Further calls change nothing.
func (u *User) Leave() { u.gate.update(u.leaveLocked) }

func (u *User) leaveLocked() {
	if !u.hasLeft {
		u.recordUse()
	}
	u.hasLeft = true
	for _, r := range u.requests {
		r.advanceLocked(removed)
	}
}

// advanceLocked moves the request to a later state. It ignores an earlier state.
func (r *request) advanceLocked(to state) {
	if to <= r.state {
		return
	}
	if r.state == delayed {
		close(r.decided)
	}
	if r.state = to; to != removed {
		return
	}
	if r.pool.requests.Remove(r.element); r.pool.requests.Len() == 0 {
		delete(r.user.gate.pools, r.pool.Key)
	}
}

func (g *Gate) update(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
	g.admitLocked()
}

// admitLocked admits the delayed requests that need not wait, and ends each proven cycle.
func (g *Gate) admitLocked() {
	for len(g.delayed) > 0 {
		// firsts has, for each pool, the oldest delayed request of a user without a connection.
		var firsts, holders []*request
		for _, r := range g.delayed {
			switch {
			case r.state != delayed:
			case !g.mustDelayLocked(r, firsts):
				r.advanceLocked(admitted)
			case r.user.hasConnection():
				holders = append(holders, r)
			case !hasRequestFor(firsts, r.pool):
				firsts = append(firsts, r)
			}
		}
		g.delayed = slices.DeleteFunc(g.delayed, func(r *request) bool {
			return r.state != delayed
		})
		if len(holders) == 0 || !g.failVictimLocked(holders) {
			return
		}
	}
}
