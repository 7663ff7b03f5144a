package poolgate

import "slices"

// maxUnused limits history.unused. Above half of it, names count as mostly unused.
const maxUnused = 16

// usedWeight is subtracted from history.unused for a user without an unused name.
const usedWeight = 3

// history is the gate's record of one resource. It outlasts the requests.
type history struct {
	// next has the resources that a transaction has requested while it could hold this resource.
	next map[string]bool
	// unused counts the recent users that started here and left a name unused.
	unused int
}

// recordOrder notes the pools that the user may hold while it waits for its new request.
func (r *request) recordOrder() {
	for _, earlier := range r.user.requests {
		if earlier.state == removed || earlier.pool == r.pool {
			continue
		}
		earlier.pool.next[r.resource], r.pool.wasSecond = true, true
		if earlier.state != connected { // Parallel requests connect in any order.
			r.pool.next[earlier.resource] = true
		}
	}
}

func (u *User) recordUse() {
	if len(u.names) < 2 || len(u.requests) == 0 {
		return
	}
	if h := u.requests[0].pool.history; len(u.requests) < len(u.names) {
		h.unused = min(h.unused+1, maxUnused)
	} else {
		h.unused = max(h.unused-usedWeight, 0)
	}
}

// isKnownCycle reports whether transactions have gone from each of the pools to another of them.
func isKnownCycle(pools ...*pool) bool {
	return !slices.ContainsFunc(pools, func(p *pool) bool {
		return !slices.ContainsFunc(pools, func(q *pool) bool { return p.next[q.Resource] })
	})
}

// lacksReservationLocked reports whether users that name two pools start at both, and can fill one
// of them. One spare connection is not enough there: its transaction may wait for a row of a
// transaction that waits for a pool.
func (g *Gate) lacksReservationLocked(r *request) bool {
	p := r.pool
	startsThere := func(rival *request) bool {
		return rival == rival.user.requests[0] && slices.Contains(rival.user.names, r.resource)
	}
	for _, other := range g.pools {
		limit := min(p.Size, other.Size)
		if other.Resource == p.Resource || limit == 0 ||
			!slices.Contains(r.user.names, other.Resource) || !other.hasAtLeast(1, startsThere) {
			continue
		}
		rivals := map[*User]bool{}
		p.collectUsersNaming(other.Resource, rivals)
		if r.seemsHarmlessTo(other) {
			limit = p.Size
		} else {
			other.collectUsersNaming(r.resource, rivals)
		}
		if delete(rivals, r.user); len(rivals) >= limit {
			return true
		}
	}
	return false
}

// seemsHarmlessTo reports whether transfers in both directions between the two pools are unlikely.
func (r *request) seemsHarmlessTo(other *pool) bool {
	unused := max(r.pool.unused, other.unused)
	hasTransfers := (r.pool.wasSecond || other.wasSecond) &&
		(unused == 0 || isKnownCycle(r.pool, other))
	return unused > maxUnused/2 || r.isOverdue && !hasTransfers
}

func (p *pool) collectUsersNaming(resource string, users map[*User]bool) {
	for e := p.requests.Front(); e != nil; e = e.Next() {
		if r := e.Value.(*request); r.state != delayed && slices.Contains(r.user.names, resource) {
			users[r.user] = true
		}
	}
}
