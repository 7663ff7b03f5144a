//go:build integration || soak

package system

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

const (
	groupDebitSQL  = `UPDATE acct SET bal = bal - $1 WHERE id = $2 AND bal >= $1 RETURNING bal`
	groupCreditSQL = `UPDATE acct SET bal = bal + $1 WHERE id = $2 RETURNING bal`
	// maxBalance is that of the tables' constraint.
	maxBalance = 150
)

// groupTransfer is a member, with its answer.
type groupTransfer struct {
	// side is the database that pays.
	side, from, to, amount int
	fromHas, toHas         int
	position               uint64
	id                     txn.ID
	err                    error
}

// makeTransfer moves money in either direction. It may find too little, overfill an account, or
// name one that does not exist.
func makeTransfer(
	ctx context.Context, g *pgxtx.Group, dbs []*pgxtx.DB, random *rand.Rand,
) (x groupTransfer) {
	x = groupTransfer{side: random.IntN(2), from: random.IntN(groupAccounts),
		to: random.IntN(groupAccounts + 1), amount: 1 + random.IntN(60)}
	var m pgxtx.Member
	m.QueueExactly(dbs[x.side], 1, groupDebitSQL, x.amount, x.from).Scan(&x.fromHas)
	m.QueueExactly(dbs[1-x.side], 1, groupCreditSQL, x.amount, x.to).Scan(&x.toHas)
	x.err = g.Do(ctx, &m)
	x.position, x.id = m.Position(), m.Result().ID
	return x
}

// makeTransfers has 64 callers share the groups.
func makeTransfers(t *testing.T, n int, dbs []*pgxtx.DB, groups ...*pgxtx.Group) []groupTransfer {
	all := make([]groupTransfer, n)
	var next atomic.Int64
	var callers sync.WaitGroup
	for caller := range 64 {
		random := rand.New(rand.NewPCG(testmain.Seed(), uint64(caller)))
		callers.Go(func() {
			for i := int(next.Add(1)); i <= n; i = int(next.Add(1)) {
				all[i-1] = makeTransfer(t.Context(), groups[caller%len(groups)], dbs, random)
			}
		})
	}
	callers.Wait()
	return all
}

// balances are those of both databases.
type balances [2][]int

func readBalances(t *testing.T, r *rig.Rig) (b balances) {
	for i, s := range r.Databases {
		b[i] = rig.Value[[]int](t, s, `SELECT array_agg(bal ORDER BY id) FROM acct`)
	}
	return b
}

// replay applies a transfer, and returns an error if its answer is not what happens.
func (b balances) replay(x groupTransfer) error {
	from, to := b[x.side], b[1-x.side]
	// The statements run in parallel, so either failure is true.
	failures := map[string]bool{"1 ": from[x.from] < x.amount, "2 ": x.to == groupAccounts,
		"2 23514": x.to < groupAccounts && to[x.to]+x.amount > maxBalance}
	if x.err != nil {
		own, isOwn := errors.AsType[*pgxtx.MemberError](x.err)
		a, _ := errors.AsType[*client.AbortedError](x.err)
		if !isOwn || !failures[fmt.Sprint(own.Statement, " ", a.SQLState)] {
			return errors.New("it does not fail so")
		}
		return nil
	}
	if failures["1 "] || failures["2 "] || failures["2 23514"] {
		return errors.New("it fails")
	}
	from[x.from] -= x.amount
	to[x.to] += x.amount
	if from[x.from] != x.fromHas || to[x.to] != x.toHas {
		return errors.New("it returns other rows")
	}
	return nil
}

func TestAnswersAreThoseOfOneOrder(t *testing.T) {
	t.Parallel()
	checkOrder(t, 2_000)
}

func checkOrder(t *testing.T, n int) {
	r, p := startGroupCoordinator(t, nil)
	dbs, c := openDBs(t, r), client.New(dialPatiently(t, p), client.Wait(groupTimeout))
	model := readBalances(t, r)
	all := makeTransfers(t, n, dbs,
		pgxtx.NewGroup(c, dbs, pgxtx.GroupConfig{Timeout: groupTimeout}))
	slices.SortFunc(all,
		func(a, b groupTransfer) int { return cmp.Compare(a.position, b.position) })
	failed, groups := 0, map[txn.ID]bool{}
	for i, x := range all {
		if err := model.replay(x); err != nil || x.position != uint64(i+1) {
			t.Fatalf("a false answer at place %d, with balances %v: %v\n%+v", i+1, model, err, x)
		}
		if groups[x.id] = true; x.err != nil {
			failed++
		}
	}
	if got := readBalances(t, r); fmt.Sprint(got) != fmt.Sprint(model) {
		t.Errorf("the databases have %v, and the replay %v", got, model)
	}
	t.Logf("%d members in %d transactions, %d of them failed; no false answer", n, len(groups)-1,
		failed)
	if failed < n/10 || failed > n*9/10 || len(groups) > n/4 {
		t.Error("that is too little contention to mean much")
	}
}

// Three groups stand for three processes.
func TestReadsSeeNoHalfOfAGroup(t *testing.T) {
	t.Parallel()
	r, p := startGroupCoordinator(t, nil)
	dbs, c := openDBs(t, r), client.New(dialPatiently(t, p), client.Timeout(groupTimeout))
	var groups []*pgxtx.Group
	for range 3 {
		groups = append(groups, pgxtx.NewGroup(c, dbs, pgxtx.GroupConfig{Timeout: groupTimeout}))
	}
	var sums sync.WaitGroup
	var reads atomic.Int64
	readerDBs := openDBs(t, r)
	sums.Go(func() {
		for reads.Load() < 100 {
			var sum [2]int
			err := c.ReadTx(t.Context(), func(ctx context.Context) error {
				const sql = `SELECT sum(bal) FROM acct`
				return errors.Join(readerDBs[0].QueryRow(ctx, sql).Scan(&sum[0]),
					readerDBs[1].QueryRow(ctx, sql).Scan(&sum[1]))
			}, readerDBs[0], readerDBs[1])
			if txn.ReasonOf(err) == txn.ReasonNotReady {
				continue // A commit has taken longer than a read waits.
			}
			if err != nil || sum[0]+sum[1] != 2*groupAccounts*groupBalance {
				t.Errorf("a read has seen %v, %v", sum, err)
			}
			reads.Add(1)
		}
	})
	for reads.Load() < 100 {
		for _, x := range makeTransfers(t, 500, dbs, groups...) {
			if _, isOwn := errors.AsType[*pgxtx.MemberError](x.err); x.err != nil && !isOwn {
				t.Errorf("groups have got in each other's way: %v", x.err)
			}
		}
	}
	sums.Wait()
}
