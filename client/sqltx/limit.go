package sqltx

import (
	"database/sql"
	"sync"
)

// limitMover applies the SetMaxOpenConns of [Open]'s result to the real pool.
//
// A virtual connection lasts for one statement. Under a limit, statements that wait for a row could
// take all virtual connections, and the row's holder would get none for its next statement.
type limitMover struct {
	opened, pool *sql.DB

	mu sync.Mutex
	// moved is the limit that move has set last. ceiling is the limit that the application has set
	// on the pool itself, or 0.
	moved, ceiling int
}

// move transfers a new limit. If the application has limited both objects, the lower limit applies.
// Callers that already wait for a virtual connection continue when the next statement has returned.
func (m *limitMover) move() {
	if m.opened.Stats().MaxOpenConnections == 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	limit := m.opened.Stats().MaxOpenConnections
	if limit == 0 {
		return
	}
	if current := m.pool.Stats().MaxOpenConnections; current != m.moved {
		m.ceiling = current
	}
	if m.ceiling > 0 {
		limit = min(limit, m.ceiling)
	}
	m.moved = limit
	m.pool.SetMaxOpenConns(limit)
	m.opened.SetMaxOpenConns(0)
}
