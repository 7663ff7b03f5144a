package xabranch

import (
	"database/sql"
	"maps"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
)

const cacheTTL = branchsql.IdentityMillis * time.Millisecond

// Cache remembers for a second where each connection of a pool leads. The server still checks the
// session, the database and the settings for each branch. The zero value is ready, and it is safe
// for concurrent use.
type Cache struct {
	mu sync.Mutex
	// places is keyed by the driver's connection.
	places   map[any]cachedPlace
	prunedAt time.Time
	// markerCheck is shared, because the query is slow and the connections have one account.
	markerCheck atomic.Pointer[markerCheck]
}

// markerCheck is the result of branchsql.CanDelegate. The marker's INSERT checks the same again.
type markerCheck struct {
	canWrite bool
	readAt   time.Time
}

const markerCheckTTL = 10 * time.Second

func (c *Cache) loadMarkerCheck() (canWrite, isChecked bool) {
	if m := c.markerCheck.Load(); m != nil && time.Since(m.readAt) < markerCheckTTL {
		return m.canWrite, true
	}
	return false, false
}

// clear makes each connection identify its server again.
func (c *Cache) clear() {
	c.markerCheck.Store(nil)
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.places)
}

type cachedPlace struct {
	Place
	readAt time.Time
}

func (p cachedPlace) isExpired() bool { return time.Since(p.readAt) >= cacheTTL }

// withKey calls f with the lock held, unless the connection cannot be cached.
func (c *Cache) withKey(conn *sql.Conn, f func(key any)) {
	if c == nil {
		return
	}
	// Raw fails only for a closed connection, which the next statement reports.
	_ = conn.Raw(func(key any) error {
		if reflect.ValueOf(key).Comparable() {
			c.mu.Lock()
			defer c.mu.Unlock()
			f(key)
		}
		return nil
	})
}

func (c *Cache) load(conn *sql.Conn) (Place, bool) {
	var p cachedPlace
	c.withKey(conn, func(key any) { p = c.places[key] })
	return p.Place, !p.isExpired()
}

func (c *Cache) store(conn *sql.Conn, p cachedPlace) {
	c.withKey(conn, func(key any) {
		if c.places == nil {
			c.places = map[any]cachedPlace{}
		}
		if p.readAt.Sub(c.prunedAt) >= cacheTTL { // A pool does not report closed connections.
			maps.DeleteFunc(c.places, func(_ any, p cachedPlace) bool { return p.isExpired() })
			c.prunedAt = p.readAt
		}
		c.places[key] = p
	})
}
