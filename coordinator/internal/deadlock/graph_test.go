package deadlock

import (
	"context"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

func TestMain(m *testing.M) { testmain.Run(m) }

func id(n int) txn.ID { return txn.NewID(7, txn.Seq(n)) }

// waits is transaction n, whose session at each resource has its own number, and which waits at one
// for the sessions of others.
func waits(n int, at string, holders ...int) txn.LockWait {
	w := txn.LockWait{ID: id(n), Resource: at, Lock: "row (0,1) of acct"}
	for _, r := range []string{"bank_a", "bank_b", "bank_c"} {
		w.Sessions = append(w.Sessions,
			txn.LockSession{Resource: r, Session: uint32(n), Age: time.Hour})
	}
	for _, h := range holders {
		w.Holders = append(w.Holders, txn.LockHolder{Session: uint32(h)})
	}
	return w
}

// prepared lets the wait be for branches that are prepared, and have no session.
func prepared(w txn.LockWait) txn.LockWait {
	for i, h := range w.Holders {
		w.Holders[i] = txn.LockHolder{ID: id(int(h.Session))}
	}
	return w
}

func ending(w txn.LockWait) txn.LockWait { w.Ending = true; return w }

// play tells of all waits, one after the other, and returns who gives way within a minute.
func play(t *testing.T, all ...txn.LockWait) (gave map[int]*txn.Deadlock) {
	t.Helper()
	gave = map[int]*txn.Deadlock{}
	synctest.Test(t, func(t *testing.T) {
		var g Graph
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		verdicts := make([]chan *txn.Deadlock, len(all))
		for i, w := range all {
			verdicts[i] = make(chan *txn.Deadlock, 1)
			go func() { verdicts[i] <- g.Await(ctx, nil, Wait{LockWait: w, Client: "shop"}) }()
			time.Sleep(time.Millisecond)
		}
		for i, v := range verdicts {
			if d := <-v; d != nil {
				gave[int(all[i].ID.Seq())] = d
			}
		}
		if len(g.waits)+len(g.owners)+len(g.pollers)+len(g.waitsByClient)+g.size > 0 {
			t.Errorf("left behind: %+v", g.waits)
		}
	})
	return gave
}

// TestYoungestGivesWay: of each cycle one gives way, the youngest whose statement can be cancelled.
func TestYoungestGivesWay(t *testing.T) {
	for _, c := range []struct {
		name string
		all  []txn.LockWait
		who  int
	}{
		{"two", []txn.LockWait{waits(1, "bank_a", 2), waits(2, "bank_b", 1)}, 2},
		{"the younger one waits first", []txn.LockWait{waits(2, "bank_b", 1),
			waits(1, "bank_a", 2)}, 2},
		{"three", []txn.LockWait{waits(3, "bank_c", 2), waits(1, "bank_a", 3),
			waits(2, "bank_b", 1)}, 3},
		{"a prepared holder", []txn.LockWait{prepared(waits(1, "bank_a", 2)),
			waits(2, "bank_b", 1)}, 2},
		{"a queue before the holder", []txn.LockWait{waits(1, "bank_a", 9, 8, 2),
			waits(2, "bank_b", 1)}, 2},
		{"the youngest is ending", []txn.LockWait{waits(1, "bank_a", 2),
			ending(waits(2, "bank_b", 1))}, 1},
		{"all are ending", []txn.LockWait{ending(waits(1, "bank_a", 2)),
			ending(waits(2, "bank_b", 1))}, 2},
		{"no cycle", []txn.LockWait{waits(1, "bank_a", 2), waits(2, "bank_b", 3)}, 0},
		{"itself", []txn.LockWait{waits(1, "bank_a", 1)}, 0},
		{"another resource", []txn.LockWait{waits(1, "bank_a", 2), {ID: id(2), Resource: "bank_b",
			Sessions: []txn.LockSession{{Resource: "bank_b", Session: 2}},
			Holders:  []txn.LockHolder{{Session: 1}}}}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			gave := play(t, c.all...)
			if c.who == 0 && len(gave) > 0 || c.who > 0 && (len(gave) != 1 || gave[c.who] == nil) {
				t.Errorf("%v gave way, want %d", gave, c.who)
			}
		})
	}
}

// TestWaitThatEndsIsNoDeadlock: while the news travels that a wait has ended, a cycle may seem to
// be there.
func TestWaitThatEndsIsNoDeadlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Graph
		short, end := context.WithTimeout(t.Context(), minCycleAge/2)
		defer end()
		long, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		go g.Await(short, nil, Wait{LockWait: waits(1, "bank_a", 2), Client: "shop"})
		synctest.Wait()
		d := g.Await(long, nil, Wait{LockWait: waits(2, "bank_b", 1), Client: "shop"})
		if d != nil {
			t.Errorf("gave way: %v", d)
		}
	})
}

// TestClientsMakeNobodyElseGiveWay: a client may say what it likes about sessions.
func TestClientsMakeNobodyElseGiveWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Graph
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		go g.Await(ctx, nil, Wait{LockWait: waits(1, "bank_a", 2), Client: "liar"})
		synctest.Wait()
		d := g.Await(ctx, nil, Wait{LockWait: prepared(waits(2, "bank_b", 1)), Client: "shop"})
		if d != nil {
			t.Errorf("gave way: %v", d)
		}
	})
}

// TestSessionOfTheNextTransactionIsNoHolder: transaction 1 is in a queue at bank_a. The session
// before it has ended its transaction, and a pool gives it to transaction 2, which waits for 1 at
// bank_b.
func TestSessionOfTheNextTransactionIsNoHolder(t *testing.T) {
	next := waits(2, "bank_b", 1)
	for i := range next.Sessions {
		next.Sessions[i].Age = 0
	}
	if gave := play(t, waits(1, "bank_a", 2, 9), next); len(gave) > 0 {
		t.Errorf("gave way in vain: %v", gave)
	}
	// Waits are told again, and now 1 does wait for 2.
	if gave := play(t, waits(1, "bank_a", 9), next, waits(1, "bank_a", 2)); gave[2] == nil {
		t.Errorf("nobody gives way: %v", gave)
	}
}

func TestDeadlockNamesTheCycle(t *testing.T) {
	d := play(t, waits(1, "bank_a", 2), waits(2, "bank_b", 1))[2]
	want := "deadlock over several databases; " + id(2).String() +
		" waits at bank_b for row (0,1) of acct, which " + id(1).String() + " holds; " +
		id(1).String() + " waits at bank_a for row (0,1) of acct, which " + id(2).String() +
		" holds"
	if d.Error() != want || d.SQLState() != "40P01" {
		t.Errorf("%s\n%v", d.SQLState(), d)
	}
}

// TestSomeoneGivesWayInEachCycle: whoever waits for whom, in the end the rest can go on, and nobody
// gives way who is part of no cycle.
func TestSomeoneGivesWayInEachCycle(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 1))
		n := 2 + r.IntN(7)
		var all []txn.LockWait
		next := map[int]int{}
		for i := 1; i <= n; i++ {
			next[i] = 1 + r.IntN(n+2) // Some wait for one that waits for nobody.
			all = append(all, waits(i, []string{"bank_a", "bank_b"}[r.IntN(2)], next[i]))
		}
		r.Shuffle(n, func(i, j int) { all[i], all[j] = all[j], all[i] })
		gave := play(t, all...)
		for i := 1; i <= n; i++ {
			circles, broken := false, gave[i] != nil
			at := i
			for range n {
				at = next[at]
				circles = circles || at == i
				broken = broken || gave[at] != nil
			}
			switch alone := next[i] == i; {
			case circles && !alone && !broken:
				t.Errorf("seed %d: nobody gives way for %d: %v", seed, i, next)
			case gave[i] != nil && (!circles || alone):
				t.Errorf("seed %d: %d gives way in vain: %v", seed, i, next)
			}
		}
	}
	if !strings.Contains((&txn.Deadlock{Waits: []txn.LockWait{{}}}).Error(), "a lock") {
		t.Error("a lock without a description has no words")
	}
}
