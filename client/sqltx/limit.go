package sqltx

import (
	"database/sql"
	"reflect"
	"sync"
)

// limitMover applies the SetMaxOpenConns of [Open]'s result to the real pool, until that result is
// closed.
//
// A virtual connection lasts for one statement. Under a limit, statements that wait for a row could
// take all virtual connections, and the row's holder would get none for its next statement.
type limitMover struct {
	opened, pool *sql.DB
	// isClosed is guarded by limitedPools. A Connect may still be running during Close.
	isClosed bool
}

// limitedPools has the pools to which an open result of [Open] has moved a limit. It is global,
// because several DBs can share a pool, and a *sql.DB cannot store anything for this package.
var limitedPools = struct {
	sync.Mutex
	byPool map[*sql.DB]*poolLimits
}{byPool: map[*sql.DB]*poolLimits{}}

// poolLimits separates the limits of a pool's owner from the moved limits. The lowest applies.
type poolLimits struct {
	pool *sql.DB
	// own has the values that the owner has set. applied has the pool's values after the last
	// update, so any difference is a later call of the owner.
	own, applied connLimits
	moved        map[*limitMover]int
}

// connLimits has the values of SetMaxOpenConns and SetMaxIdleConns. database/sql lowers the second
// to the first, and does not raise it again.
type connLimits struct{ open, idle int }

// move transfers a new limit. Callers that already wait for a virtual connection continue when the
// next statement has returned.
func (m *limitMover) move() {
	if m.opened.Stats().MaxOpenConnections == 0 {
		return
	}
	limitedPools.Lock()
	defer limitedPools.Unlock()
	limit := m.opened.Stats().MaxOpenConnections
	if limit == 0 || m.isClosed {
		return
	}
	limits := limitedPools.byPool[m.pool]
	if limits == nil {
		limits = &poolLimits{pool: m.pool, moved: map[*limitMover]int{}}
		limitedPools.byPool[m.pool] = limits
	}
	limits.readOwnLimits()
	limits.moved[m] = limit
	limits.apply()
	m.opened.SetMaxOpenConns(0)
}

// withdraw removes the moved limit from the pool.
func (m *limitMover) withdraw() {
	limitedPools.Lock()
	defer limitedPools.Unlock()
	m.isClosed = true
	limits := limitedPools.byPool[m.pool]
	if limits == nil {
		return
	}
	limits.readOwnLimits()
	delete(limits.moved, m)
	limits.apply()
	if len(limits.moved) == 0 {
		delete(limitedPools.byPool, m.pool)
	}
}

// readOwnLimits records the owner's calls since the last update. The owner's SetMaxOpenConns has
// replaced the limits that were moved before it.
func (l *poolLimits) readOwnLimits() {
	current := readConnLimits(l.pool)
	if current.idle != l.applied.idle {
		l.own.idle = current.idle
	}
	if current.open != l.applied.open {
		l.own.open = current.open
		clear(l.moved)
	}
}

func (l *poolLimits) apply() {
	lowest := l.own.open
	for _, limit := range l.moved {
		if lowest == 0 || limit < lowest {
			lowest = limit
		}
	}
	l.pool.SetMaxOpenConns(lowest)
	if readConnLimits(l.pool).idle != l.own.idle {
		l.pool.SetMaxIdleConns(l.own.idle)
	}
	l.applied = readConnLimits(l.pool)
}

// defaultIdleConns is the idle limit of a pool without SetMaxIdleConns.
const defaultIdleConns = 2

// readConnLimits reads a private field, because database/sql has no accessor for the idle limit. If
// a version of Go lacks the field, the value never changes, and so is never restored.
func readConnLimits(pool *sql.DB) connLimits {
	limits := connLimits{open: pool.Stats().MaxOpenConnections, idle: defaultIdleConns}
	if f := reflect.ValueOf(pool).Elem().FieldByName("maxIdleCount"); f.CanInt() && f.Int() != 0 {
		limits.idle = int(f.Int())
	}
	return limits
}
