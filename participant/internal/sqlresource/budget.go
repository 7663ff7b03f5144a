package sqlresource

import (
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/participant"
)

const (
	// minSpare is the default budget's minimum headroom above the connections needed when idle.
	minSpare = 8
	// demandTimeout is how long larger pools keep shrinking after a pool was denied a connection.
	demandTimeout = time.Second
)

// Server describes the server of a session.
type Server struct {
	// ID is equal for all databases of a server, and differs between copies of a server.
	ID string
	// MaxConns is how many connections the server accepts from ordinary roles.
	MaxConns int
}

// budgets lists the pools of this process by Server.ID. It is global because programs create their
// resources independently, and only a connection shows which resources share a server. The mutex
// also guards all shares.
var budgets = struct {
	sync.Mutex
	shares map[string][]*share
	// spares counts the connections that [Spares] have reserved at each server.
	spares map[string]int
}{shares: map[string][]*share{}, spares: map[string]int{}}

// share is one pool's part of its server's connection budget. The budget never refuses a pool's
// first session, because recovery needs that session. If the budget is exhausted, the pools that
// want more sessions converge to the same size.
type share struct {
	// budget is the user's setting, or zero. The lowest setting at a server applies.
	budget int
	server Server
	// isSide is true for a [SidePool], which gets only what the other pools leave unused.
	isSide bool
	// size counts the pool's sessions, including the sessions that are still connecting.
	size int
	// refusedAt is when the budget last denied this pool a connection.
	refusedAt time.Time
}

// moveTo assigns the share to a server. The zero Server removes the share.
func (s *share) moveTo(server Server) {
	budgets.Lock()
	defer budgets.Unlock()
	id := s.server.ID
	budgets.shares[id] = slices.DeleteFunc(budgets.shares[id],
		func(o *share) bool { return o == s })
	if len(budgets.shares[id]) == 0 {
		delete(budgets.shares, id)
	}
	if s.server = server; server.ID != "" {
		budgets.shares[server.ID] = append(budgets.shares[server.ID], s)
	}
}

// tryGrow counts one more session, and reports false if the budget does not allow it.
func (s *share) tryGrow() bool {
	budgets.Lock()
	defer budgets.Unlock()
	if s.size > 0 && (s.server.ID == "" || !s.canHaveLocked(s.size+1)) {
		s.refusedAt = time.Now()
		return false
	}
	s.size, s.refusedAt = s.size+1, time.Time{}
	return true
}

func (s *share) shrink() {
	budgets.Lock()
	defer budgets.Unlock()
	s.size--
}

// isTooLarge reports whether the pool must give up a session.
func (s *share) isTooLarge() bool {
	budgets.Lock()
	defer budgets.Unlock()
	return s.size > 1 && !s.canHaveLocked(s.size)
}

// canHaveLocked reports whether the budget allows the pool to have size sessions. It leaves one
// connection for each smaller pool that waits.
func (s *share) canHaveLocked(size int) bool {
	c := s.connectionsLocked()
	total := c.Needed + size - 1
	for _, o := range budgets.shares[s.server.ID] {
		if o == s || o.size == 0 || o.isSide && !s.isSide {
			continue
		}
		total += o.size - 1
		if o.size+1 < size && time.Since(o.refusedAt) < demandTimeout {
			total++
		}
	}
	if c.Budget > 0 {
		return total <= c.Budget
	}
	return total <= max(c.Limit/2, c.Needed+minSpare)
}

func (s *share) connectionsLocked() participant.Connections {
	c := participant.Connections{Server: s.server.ID, Limit: s.server.MaxConns}
	for _, o := range budgets.shares[s.server.ID] {
		if o.size > 0 && !o.isSide {
			c.Needed += participant.IdleConnections
		}
		if o.budget > 0 && (c.Budget == 0 || o.budget < c.Budget) {
			c.Budget = o.budget
		}
	}
	return c
}

// Connections describes the resource's server. used is the number of its open connections.
func (r *Resource[S]) Connections(used int) participant.Connections {
	budgets.Lock()
	defer budgets.Unlock()
	c := r.pool.share.connectionsLocked()
	c.Used = used
	return c
}
