package poolgate

import "slices"

// recordOrder notes the pools that the user holds, if its new request has to queue.
func (r *request) recordOrder() {
	if r.pool.Size == 0 || r.pool.requests.Len() <= r.pool.Size {
		return
	}
	for _, held := range r.user.requests {
		if held.state == connected && held.pool != r.pool {
			if r.pool.queuedFrom == nil {
				r.pool.queuedFrom = map[string]bool{}
			}
			r.pool.queuedFrom[held.resource] = true
		}
	}
}

// recordUse ends the pool's reservations if most of its recent users have left a name unused.
func (p *pool) recordUse(u *User) {
	if len(u.requests) < len(u.names) {
		p.unused++
	} else if len(u.requests) > 1 {
		p.unused = max(p.unused-1, 0)
	}
	if p.unused > p.Size {
		p.unused, p.queuedFrom = 0, nil
	}
}

// lacksReservationLocked reports whether the user needs two pools that have had queues in both
// directions, and other such users can fill one of them. One spare connection is not enough there:
// its transaction may wait for a row of a transaction that waits for a pool.
func (g *Gate) lacksReservationLocked(r *request) bool {
	for _, other := range g.pools {
		if !r.pool.queuedFrom[other.Resource] || !other.queuedFrom[r.resource] ||
			!slices.Contains(r.user.names, other.Resource) {
			continue
		}
		rivals := map[*User]bool{}
		r.pool.collectUsersNaming(other.Resource, rivals)
		other.collectUsersNaming(r.resource, rivals)
		if delete(rivals, r.user); len(rivals) >= min(r.pool.Size, other.Size) {
			return true
		}
	}
	return false
}

func (p *pool) collectUsersNaming(resource string, users map[*User]bool) {
	for e := p.requests.Front(); e != nil; e = e.Next() {
		if r := e.Value.(*request); r.state != delayed && slices.Contains(r.user.names, resource) {
			users[r.user] = true
		}
	}
}
