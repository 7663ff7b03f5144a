//go:build integration || soak

package isolation

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gavel-tx/gavel/integration/isolation/cycles"
)

// level is the isolation of a simulated store.
type level int

const (
	// committed: each read sees what is committed at that moment.
	committed level = iota
	// snapshot: a transaction reads one moment, and rolls back if another one has changed meanwhile
	// what it changes.
	snapshot
	// serial: a transaction does everything at one moment.
	serial
)

// allowed has what a store may show, by the definition of its level.
var allowed = map[level][]cycles.Class{
	committed: {cycles.Changed, cycles.Fractured, cycles.LostUpdate, cycles.GSingle, cycles.G2,
		cycles.GSingleReal, cycles.G2Real},
	snapshot: {cycles.G2, cycles.G2Real},
	serial:   nil,
}

// store has lists in memory. Clients take their steps in the order in which the test draws them.
type store struct {
	level level
	lists map[string][]int
	now   int64
	next  int
}

// client runs one transaction after the other.
type client struct {
	txn  cycles.Txn
	todo []cycles.Op
	// base is the state of the store when the transaction began.
	base map[string][]int
	own  map[string][]int
}

// step begins a transaction, does an operation or ends the transaction, and returns what has ended.
func (s *store) step(t *rapid.T, c *client) *cycles.Txn {
	s.now++
	switch {
	case c.base == nil:
		c.base, c.own = maps.Clone(s.lists), map[string][]int{}
		c.txn = cycles.Txn{Began: s.now}
		c.todo = s.plan(t)
	case len(c.todo) > 0 && s.level != serial:
		s.do(c)
	default:
		for len(c.todo) > 0 {
			s.do(c)
		}
		return s.end(t, c)
	}
	return nil
}

func (s *store) plan(t *rapid.T) (ops []cycles.Op) {
	for range rapid.IntRange(1, 4).Draw(t, "operations") {
		op := cycles.Op{Read: rapid.Bool().Draw(t, "read"),
			List: rapid.SampledFrom([]string{"a.x", "a.y", "b.x"}).Draw(t, "list")}
		if !op.Read {
			s.next++
			op.Value = s.next
		}
		ops = append(ops, op)
	}
	return ops
}

func (s *store) do(c *client) {
	op := c.todo[0]
	c.todo = c.todo[1:]
	if op.Read && s.level == committed && c.own[op.List] != nil {
		// A real store locks what it changes. Here others may still append before the commit.
		return
	}
	if op.Read {
		from := s.lists
		if s.level == snapshot {
			from = c.base
		}
		op.Seen = slices.Concat(from[op.List], c.own[op.List])
	} else {
		c.own[op.List] = append(c.own[op.List], op.Value)
	}
	c.txn.Ops = append(c.txn.Ops, op)
}

func (s *store) end(t *rapid.T, c *client) *cycles.Txn {
	c.txn.Outcome = cycles.Committed
	for list := range c.own {
		if s.level == snapshot && len(s.lists[list]) != len(c.base[list]) {
			c.txn.Outcome = cycles.Aborted
		}
	}
	if c.txn.Outcome == cycles.Committed {
		for list, values := range c.own {
			s.lists[list] = slices.Concat(s.lists[list], values)
		}
	}
	if rapid.IntRange(0, 5).Draw(t, "lost answer") == 0 {
		c.txn.Outcome = cycles.Unknown
	}
	s.now++
	c.txn.Ended, c.base = s.now, nil
	return &c.txn
}

func (s *store) run(t *rapid.T) (h cycles.History) {
	clients := make([]client, 4)
	for range rapid.IntRange(1, 150).Draw(t, "steps") {
		c := &clients[rapid.IntRange(0, len(clients)-1).Draw(t, "client")]
		if ended := s.step(t, c); ended != nil {
			ended.Name = fmt.Sprint("T", len(h)+1)
			h = append(h, *ended)
		}
	}
	return h
}

// TestSimulatedStores wants each store to show nothing that its level rules out, and everything
// that it allows.
func TestSimulatedStores(t *testing.T) {
	for level, may := range allowed {
		t.Run(fmt.Sprint(level), func(t *testing.T) {
			seen := map[cycles.Class]bool{}
			rapid.Check(t, func(t *rapid.T) { level.run(t, may, seen) })
			// The rarest class is in about one history of 30, so its search has fixed seeds.
			histories := rapid.Custom(func(t *rapid.T) bool {
				level.run(t, may, seen)
				return true
			})
			for seed := range 1200 {
				histories.Example(seed)
			}
			if len(seen) != len(may) {
				t.Errorf("saw %v, want all of %v", seen, may)
			}
		})
	}
}

// run checks one history of a store, and adds what it shows.
func (l level) run(t *rapid.T, may []cycles.Class, seen map[cycles.Class]bool) {
	s := &store{level: l, lists: map[string][]int{}}
	h := s.run(t)
	report, err := cycles.Check(h, true)
	if err != nil {
		t.Fatal(err)
	}
	for class := range report.Found {
		seen[class] = true
		if !slices.Contains(may, class) {
			t.Fatalf("%v\n%s", report.Only(class), h)
		}
	}
}

// TestPlantedAnomalyIsFound hides each textbook history in one without anomalies.
func TestPlantedAnomalyIsFound(t *testing.T) {
	for name, c := range textbook() {
		planted, err := cycles.Parse(c.history)
		if err != nil {
			t.Fatal(err)
		}
		t.Run(name, rapid.MakeCheck(func(t *rapid.T) {
			s := &store{level: serial, lists: map[string][]int{}}
			h := s.run(t)
			for _, txn := range planted {
				txn.Name = "planted " + txn.Name
				txn.Ops = slices.Clone(txn.Ops)
				for i := range txn.Ops {
					txn.Ops[i].List += "'"
				}
				h = slices.Insert(h, rapid.IntRange(0, len(h)).Draw(t, "place"), txn)
			}
			report, err := cycles.Check(h, true)
			if err != nil {
				t.Fatal(err)
			}
			if got := report.String(); got != c.want {
				t.Fatalf("found %s, want %s in\n%s", got, c.want, h)
			}
		}))
	}
}

// TestLongHistory checks 100,000 transactions. It is here for its time, which -v shows.
func TestLongHistory(t *testing.T) {
	var h cycles.History
	lists := map[string][]int{}
	for i := range 100_000 {
		now := int64(i)
		txn := cycles.Txn{Name: fmt.Sprint("T", i), Outcome: cycles.Committed, Began: now + 1,
			Ended: now + 12}
		for _, db := range []string{"a", "b"} {
			list := fmt.Sprintf("%s.%d", db, i/100)
			txn.Ops = append(txn.Ops, cycles.Op{List: list, Read: true, Seen: lists[list]})
			if i%2 == 0 {
				txn.Ops = append(txn.Ops, cycles.Op{List: list, Value: i})
				lists[list] = append(lists[list], i)
			}
		}
		h = append(h, txn)
	}
	began := time.Now()
	report, err := cycles.Check(h, true)
	if err != nil || len(report.Found) > 0 {
		t.Errorf("error %v, found %v", err, report)
	}
	t.Logf("%d transactions in %v", len(h), time.Since(began))
}
