package deadlock

import (
	"context"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// database is a resource that knows for which transactions others wait.
type database struct {
	mu      sync.Mutex
	holders map[int][]int
	names   []txn.Name
	asked   int
	err     error
	// slow is how long an answer takes.
	slow time.Duration
}

func (d *database) hold(waiter int, holders ...int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.holders[waiter] = holders
}

func (d *database) Blockers(
	ctx context.Context, waits []txn.LockWait, others []txn.Name,
) ([]txn.LockWait, error) {
	if !pause.For(ctx, d.slow) {
		return nil, context.Cause(ctx)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.asked++
	d.names = others
	all := slices.Clone(waits)
	for i, w := range all {
		all[i].Lock = "row 'x' of goods"
		for _, h := range d.holders[int(w.ID.Seq())] {
			all[i].Holders = append(all[i].Holders, txn.LockHolder{ID: id(h)})
		}
	}
	return all, d.err
}

func nameOf(n int) txn.Name { return txn.Name{Log: 7, Seq: txn.Seq(n), Branch: 1} }

// blind is a wait whose process does not see what it waits for.
func blind(n int, at string, o participant.Overseer, client string) Wait {
	w := Wait{LockWait: waits(n, at), Client: client, Overseer: o,
		Branches: []Branch{{at, nameOf(n)}}}
	w.Lock = ""
	return w
}

// meet tells of waits until one of them gives way, or for a minute.
func meet(t *testing.T, g *Graph, all ...Wait) (gave map[int]*txn.Deadlock) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	gave = map[int]*txn.Deadlock{}
	var join sync.WaitGroup
	var mu sync.Mutex
	for _, w := range all {
		join.Go(func() {
			d := g.Await(ctx, nil, w)
			mu.Lock()
			defer mu.Unlock()
			if d != nil {
				gave[int(w.ID.Seq())] = d
				cancel()
			}
		})
		synctest.Wait()
	}
	join.Wait()
	return gave
}

func TestResourceReportsACycleOfOneEndingWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, isEnding := range []bool{true, false} {
			var g Graph
			w := blind(1, "stock", &database{holders: map[int][]int{1: {1}}}, "shop")
			w.Ending = isEnding
			// The second wait makes the coordinator poll for a wait without Ending too.
			all := []Wait{w, {LockWait: waits(2, "bank_a"), Client: "shop"}}
			if isEnding {
				all = all[:1]
			}
			if gave := meet(t, &g, all...); (gave[1] != nil) != isEnding {
				t.Errorf("with Ending %v, the victims are %v", isEnding, gave)
			}
		}
	})
}

// TestResourceTellsWhatItsClientsDoNotSee: also if the holder changes while a transaction waits.
func TestResourceTellsWhatItsClientsDoNotSee(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Graph
		stock := &database{holders: map[int][]int{1: {9}}}
		changed := time.AfterFunc(10*time.Second, func() { stock.hold(1, 2) })
		defer changed.Stop()
		began := time.Now()
		gave := meet(t, &g, blind(1, "stock", stock, "shop"),
			Wait{LockWait: waits(2, "bank_a", 1), Client: "shop"})
		d := gave[2]
		if len(gave) != 1 || d == nil || !strings.Contains(d.Error(), "row 'x' of goods") {
			t.Fatalf("gave way: %v", gave)
		}
		if took := time.Since(began); took > 11*time.Second {
			t.Errorf("found %v after it was there", took-10*time.Second)
		}
		if !slices.Contains(stock.names, nameOf(1)) {
			t.Errorf("asked about %v", stock.names)
		}
	})
}

// TestResourceIsLeftAlone: nothing is asked if all wait at one database, which sees its cycles
// itself; one question serves many; and a resource that answers slowly is asked less often.
func TestResourceIsLeftAlone(t *testing.T) {
	for name, c := range map[string]struct {
		elsewhere bool
		slow      time.Duration
		most      int
	}{
		"one database":    {false, 0, 0},
		"two databases":   {true, 0, 121},
		"a slow database": {true, time.Second, 21},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var g Graph
				stock := &database{slow: c.slow}
				all := []Wait{}
				for i := range 100 {
					all = append(all, blind(i+1, "stock", stock, "shop"))
				}
				if c.elsewhere {
					all = append(all, Wait{LockWait: waits(200, "bank_a", 201), Client: "shop"})
				}
				if gave := meet(t, &g, all...); len(gave) > 0 {
					t.Errorf("gave way: %v", gave)
				}
				if stock.asked > c.most || c.elsewhere && stock.asked == 0 {
					t.Errorf("asked %d times within a minute", stock.asked)
				}
			})
		})
	}
}

// TestClientsGiveWayByTheWordOfDatabases: a cycle over several clients counts only as far as the
// databases say so, and tells none what the other waits for.
func TestClientsGiveWayByTheWordOfDatabases(t *testing.T) {
	for name, c := range map[string]struct {
		stock, bank []int
		told        bool
		err         error
		want        bool
	}{
		"both databases say so":              {[]int{2}, []int{1}, false, nil, true},
		"a client says so, and one database": {[]int{2}, nil, true, nil, false},
		"a client says so, and no database":  {nil, nil, true, nil, false},
		"a database fails":                   {[]int{2}, []int{1}, false, io.EOF, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var g Graph
				honest := blind(2, "stock", &database{holders: map[int][]int{2: c.bank}}, "shop")
				bank := &database{holders: map[int][]int{1: c.stock}, err: c.err}
				liar := blind(1, "bank_a", bank, "liar")
				honest.Lock = "row (0,1) of salary"
				if c.told {
					honest.Holders = []txn.LockHolder{{ID: id(1)}, {Session: 1}}
					liar.Holders = []txn.LockHolder{{ID: id(2)}, {Session: 2}}
				}
				gave := meet(t, &g, honest, liar)
				if (len(gave) > 0) != c.want {
					t.Fatalf("gave way: %v", gave)
				}
				if c.want {
					other := gave[2].Waits[1]
					if other.ID != id(1) || other.Resource != "bank_a" || other.Lock != "" ||
						other.Sessions != nil {
						t.Errorf("learnt of another client: %+v", other)
					}
				}
			})
		})
	}
}

// TestNoClientTakesAllWaits: one that tells of as many waits as it can leaves room for others.
func TestNoClientTakesAllWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Graph
		ctx, cancel := context.WithCancel(t.Context())
		var join sync.WaitGroup
		for i := range maxWaits + 1 {
			join.Go(func() {
				g.Await(ctx, nil, Wait{LockWait: txn.LockWait{ID: id(i + 10)}, Client: "greedy"})
			})
		}
		synctest.Wait()
		gave := meet(t, &g, Wait{LockWait: waits(1, "bank_a", 2), Client: "shop"},
			Wait{LockWait: waits(2, "bank_b", 1), Client: "shop"})
		if gave[2] == nil {
			t.Error("no room was left")
		}
		cancel()
		join.Wait()
		if len(g.waitsByClient) > 0 || g.size > 0 {
			t.Errorf("left behind: %v", g.waitsByClient)
		}
	})
}

// TestSlowDatabaseDoesNotDelayStatements: one that has got its lock goes on.
func TestSlowDatabaseDoesNotDelayStatements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Graph
		db := &database{holders: map[int][]int{}, slow: time.Hour}
		elsewhere, cancel := context.WithCancel(t.Context())
		var join sync.WaitGroup
		join.Go(func() { g.Await(elsewhere, nil, blind(2, "b", nil, "")) })
		synctest.Wait()
		ctx, end := context.WithTimeout(t.Context(), time.Second)
		defer end()
		begun := time.Now()
		g.Await(ctx, nil, blind(1, "a", db, ""))
		if d := time.Since(begun); d > time.Second+pollGrace {
			t.Errorf("a wait of a second lasts %v", d)
		}
		cancel()
		join.Wait()
	})
}
