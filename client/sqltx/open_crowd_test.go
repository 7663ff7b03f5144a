//go:build integration || soak

package sqltx_test

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
)

// crowd runs transactions of many goroutines on one *sql.DB, and knows which rows must be there.
type crowd struct {
	*opened
	stmt *sql.Stmt
	mu   sync.Mutex
	kept map[string]bool
}

// member makes the rows of one transaction, whose ids begin with key.
type member struct {
	*crowd
	ctx    context.Context
	cancel context.CancelFunc
	key    string
	rows   []string
	// lost says that nothing of it may commit.
	lost bool
}

func (m *member) put(on executor, id string) {
	id = m.key + id
	m.rows = append(m.rows, id)
	if _, err := on.ExecContext(m.ctx, m.crowd.put, id); err != nil && !m.lost {
		m.t.Errorf("%s: %v", id, err)
	}
}

// habits are what happens to transactions between two statements.
var habits = []func(m *member){
	func(*member) {},
	func(m *member) { // keeps a Tx
		tx := m.begin(m.ctx)
		m.put(tx, "b")
		m.ok(tx.Commit())
	},
	func(m *member) { // undoes a Tx with an error
		tx, before := m.begin(m.ctx), len(m.rows)
		m.put(tx, "x")
		m.fails(m.ctx, tx)
		m.ok(tx.Rollback())
		m.rows = m.rows[:before]
	},
	func(m *member) { // forgets a Tx
		m.put(m.begin(m.ctx), "f")
		m.lost = true
	},
	func(m *member) { // forgets a Tx whose context does not end
		tx := m.begin(context.WithoutCancel(m.ctx))
		m.put(tx, "w")
		m.lost = true
		m.t.Cleanup(func() { _ = tx.Rollback() })
	},
	func(m *member) { // ignores an error
		m.fails(m.ctx, m)
		m.lost = !m.survivesErrors
	},
	func(m *member) { // leaves rows open
		if _, err := m.QueryContext(m.ctx, m.ids+` UNION ALL SELECT 'y'`); err != nil {
			m.t.Error(err)
		}
		m.lost = true
	},
	func(m *member) { // is no longer wanted, within a Tx
		tx := m.begin(m.ctx)
		m.put(tx, "c")
		m.lost = true
		m.cancel()
	},
	func(m *member) { // panics within a Tx
		m.put(m.begin(m.ctx), "p")
		m.lost = true
		panic(m)
	},
}

func (c *crowd) transact(key string, habit func(*member)) {
	outer, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	m := &member{crowd: c, cancel: cancel, key: key}
	defer func() {
		if p := recover(); p != nil && p != m {
			panic(p)
		}
	}()
	err := c.client.InTx(outer, func(ctx context.Context) error {
		m.ctx = ctx
		m.put(c, "1")
		habit(m)
		if _, err := c.stmt.ExecContext(ctx, key+"2"); err != nil {
			m.lost = true
		}
		m.rows = append(m.rows, key+"2")
		return nil
	})
	if (err == nil) == m.lost {
		c.t.Errorf("%s: lost %t, and error %v", key, m.lost, err)
	}
	if err != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range m.rows {
		c.kept[id] = true
	}
}

// TestTransactionsShareAnOpenedDB: whatever becomes of their contexts, Txs and rows, each keeps all
// of its own rows or none, and none of another's.
func TestTransactionsShareAnOpenedDB(t *testing.T) {
	eachOpened(t, func(t *testing.T, o *opened) {
		stmt, err := o.Prepare(o.put)
		if err != nil {
			t.Fatal(err)
		}
		defer stmt.Close()
		c := &crowd{opened: o, stmt: stmt, kept: map[string]bool{}}
		var all sync.WaitGroup
		for w := range 8 {
			random := rand.New(rand.NewPCG(uint64(w), 1))
			all.Go(func() {
				for i := range 20 {
					habit := habits[random.IntN(len(habits))]
					c.transact(fmt.Sprintf("%d-%d-", w, i), habit)
				}
			})
		}
		all.Wait()
		c.compare()
	})
}

// compare wants the rows that were kept, and no others but the first.
func (c *crowd) compare() {
	c.t.Helper()
	c.want(100)
	rows, err := c.below.Query(c.ids)
	if err != nil {
		c.t.Fatal(err)
	}
	defer rows.Close()
	there := map[string]bool{}
	for rows.Next() {
		var id string
		c.ok(rows.Scan(&id))
		there[id] = true
	}
	delete(there, "bob")
	delete(there, "apples")
	if !maps.Equal(there, c.kept) {
		c.t.Errorf("rows %v, want %v", slices.Sorted(maps.Keys(there)),
			slices.Sorted(maps.Keys(c.kept)))
	}
	if len(there) == 0 {
		c.t.Error("nothing was committed")
	}
}

// TestOpenedDBWithOneConnection: a Tx holds it, others wait, and their statements run in their own
// transactions afterwards.
func TestOpenedDBWithOneConnection(t *testing.T) {
	eachOpened(t, func(t *testing.T, o *opened) {
		o.SetMaxOpenConns(1)
		c := &crowd{opened: o, kept: map[string]bool{}}
		var err error
		if c.stmt, err = o.Prepare(o.put); err != nil {
			t.Fatal(err)
		}
		defer c.stmt.Close()
		var all sync.WaitGroup
		for w := range 8 {
			all.Go(func() {
				for i := range 5 {
					c.transact(fmt.Sprintf("%d-%d-", w, i), habits[(w+i)%3])
				}
			})
		}
		all.Wait()
		c.compare()
	})
}

// TestWaiterForAConnectionIsCancelled: the connection that is made for it goes to another
// transaction, and takes nothing along.
func TestWaiterForAConnectionIsCancelled(t *testing.T) {
	eachOpened(t, func(t *testing.T, o *opened) {
		o.SetMaxOpenConns(1)
		err := o.client.InTx(t.Context(), func(ctx context.Context) error {
			tx := o.begin(ctx)
			err := o.client.InTx(client.Detach(ctx), func(other context.Context) error {
				short, cancel := context.WithTimeout(other, 10*time.Millisecond)
				defer cancel()
				_, err := o.ExecContext(short, o.add, 10)
				return err
			})
			wantAborted(t, err)
			o.plus(ctx, tx, 1)
			return tx.Commit()
		})
		o.ok(err)
		o.want(101)
	})
}

// TestLimitOfOpenedDBOnlyQueuesCallers: all callers wait for one row, whose holder needs a second
// statement.
func TestLimitOfOpenedDBOnlyQueuesCallers(t *testing.T) {
	eachOpened(t, func(t *testing.T, o *opened) {
		const callers, limit = 12, 2
		o.SetMaxOpenConns(limit)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		var all sync.WaitGroup
		for range callers {
			all.Go(func() {
				o.ok(o.client.InTx(ctx, func(ctx context.Context) error {
					o.plus(ctx, o, 1)
					o.plus(ctx, o, 1)
					return nil
				}))
			})
		}
		all.Wait()
		o.want(100 + 2*callers)
		if got := o.below.Stats().MaxOpenConnections; got != limit {
			t.Fatalf("the pool has the limit %d, want %d", got, limit)
		}
		for _, r := range []struct{ onPool, onOpened, want int }{
			{limit, 9, 9}, {4, 9, 4}, {4, 3, 3}, {3, 5, 4},
		} {
			o.below.SetMaxOpenConns(r.onPool)
			o.SetMaxOpenConns(r.onOpened)
			o.ok(o.Ping())
			if got := o.below.Stats().MaxOpenConnections; got != r.want {
				t.Errorf("%+v: the pool has the limit %d", r, got)
			}
		}
	})
}
