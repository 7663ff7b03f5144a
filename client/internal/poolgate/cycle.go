package poolgate

import (
	"fmt"
	"slices"
	"strings"
)

// DeadlockError is the error of a transaction that must roll back to end a cycle of pool waits.
type DeadlockError struct {
	// Resources names the pools of the cycle, in sorted order.
	Resources []string
}

// Error names the pools and the ways to avoid the cycle.
func (e *DeadlockError) Error() string {
	return fmt.Sprintf("deadlock between the connection pools of %s: each connection belongs to a "+
		"transaction that waits for another of these pools; name the databases with client.Uses, "+
		"or use them in a fixed order", strings.Join(e.Resources, ", "))
}

// SQLState makes the transaction retryable.
func (*DeadlockError) SQLState() string { return "40P01" }

// mustDelayLocked reports whether a request must stay at the gate. firsts are older requests.
func (g *Gate) mustDelayLocked(r *request, firsts []*request) bool {
	if r.user.hasConnection() {
		if !r.pool.isFull() {
			return false
		}
		isQueued := r.user.hasRequest(func(other *request) bool { return other.state == admitted })
		if cycle := g.findPossibleCycleLocked(); len(cycle) > 0 && !isQueued {
			return slices.Contains(cycle, r.pool)
		}
		return slices.Contains(g.findPossibleCycleLocked(r), r.pool)
	}
	if len(r.user.names) < 2 && len(r.user.requests) < 2 {
		return false
	}
	if hasRequestFor(firsts, r.pool) || g.lacksReservationLocked(r) {
		return true
	}
	if !r.pool.isFull() {
		return false
	}
	// Older requests count as admitted, so a busy pool cannot starve them.
	cycle := g.findPossibleCycleLocked(append(slices.Clip(firsts), r)...)
	return slices.Contains(cycle, r.pool) && (!r.isOverdue || isKnownCycle(cycle...))
}

// failVictimLocked reports whether it has ended a proven cycle. It prefers a request for a resource
// that was not named.
func (g *Gate) failVictimLocked(candidates []*request) bool {
	cycle := g.findCycleLocked(func(r *request, other *pool) bool {
		return r.state == connected && r.user.waitsFor(other)
	})
	var victim *request
	for _, r := range candidates {
		if slices.Contains(cycle, r.pool) && slices.ContainsFunc(cycle, r.user.holds) &&
			(victim == nil || !slices.Contains(r.user.names, r.pool.Resource)) {
			victim = r
		}
	}
	if victim == nil {
		return false
	}
	err := &DeadlockError{}
	for _, p := range cycle {
		err.Resources = append(err.Resources, p.Resource)
	}
	slices.Sort(err.Resources)
	victim.user.deadlock = err
	victim.user.leaveLocked()
	return true
}

// findPossibleCycleLocked returns the pools that could deadlock if these requests were admitted.
func (g *Gate) findPossibleCycleLocked(assumed ...*request) []*pool {
	return g.findCycleLocked(func(r *request, other *pool) bool {
		return (r.state != delayed || slices.Contains(assumed, r)) && r.user.mayWaitFor(other)
	})
}

// findCycleLocked returns the largest set of pools in which each pool is needed by another pool's
// request, and is filled by requests that need another pool.
func (g *Gate) findCycleLocked(needs func(r *request, other *pool) bool) []*pool {
	var cycle []*pool
	for _, p := range g.pools {
		if p.isFull() {
			cycle = append(cycle, p)
		}
	}
	isOutside := func(p *pool) bool {
		return !slices.ContainsFunc(cycle, func(q *pool) bool {
			return q != p && q.hasAtLeast(1, func(r *request) bool { return needs(r, p) })
		}) || !p.hasAtLeast(p.Size, func(r *request) bool {
			return slices.ContainsFunc(cycle, func(q *pool) bool { return q != p && needs(r, q) })
		})
	}
	for {
		i := slices.IndexFunc(cycle, isOutside)
		if i < 0 {
			return cycle
		}
		cycle = slices.Delete(cycle, i, i+1)
	}
}

func (p *pool) isFull() bool { return p.Size > 0 && p.requests.Len() >= p.Size }

func (p *pool) hasAtLeast(n int, matches func(*request) bool) bool {
	for e := p.requests.Front(); e != nil && n > 0; e = e.Next() {
		if matches(e.Value.(*request)) {
			n--
		}
	}
	return n == 0
}

func hasRequestFor(requests []*request, p *pool) bool {
	return slices.ContainsFunc(requests, func(r *request) bool { return r.pool == p })
}

func (u *User) hasRequest(matches func(*request) bool) bool {
	return slices.ContainsFunc(u.requests, matches)
}

func (u *User) hasConnection() bool {
	return u.hasRequest(func(r *request) bool { return r.state == connected })
}

func (u *User) holds(p *pool) bool {
	return u.hasRequest(func(r *request) bool { return r.pool == p && r.state == connected })
}

func (u *User) waitsFor(p *pool) bool {
	return u.hasRequest(func(r *request) bool { return r.pool == p && r.state < connected })
}

func (u *User) mayWaitFor(p *pool) bool {
	return u.waitsFor(p) || slices.Contains(u.names, p.Resource) &&
		!u.hasRequest(func(r *request) bool { return r.resource == p.Resource })
}
