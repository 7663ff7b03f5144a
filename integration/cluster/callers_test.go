//go:build integration || soak

package cluster_test

import (
	"context"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/integration/crash"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// callers is how many transfers run at a time.
const callers = 8

// bank is what callers use, and what they were told.
type bank struct {
	nodes  []*node
	pools  [2]*pgxpool.Pool
	at     [2]*pgxtx.DB
	conn   *remote.Client
	client *client.Client
	// mustCommit says that no transfer may fail.
	mustCommit bool

	next      atomic.Int64
	committed atomic.Int64
	mu        sync.Mutex
	told      []crash.Transfer
}

// openBank opens that of the coordinators that share a log.
func openBank(t *testing.T) *bank {
	t.Helper()
	return openBankOf(t, shared.nodes...)
}

func openBankOf(t *testing.T, nodes ...*node) *bank {
	t.Helper()
	b := &bank{nodes: nodes}
	for i, srv := range shared.banks {
		var err error
		if b.pools[i], err = pgxpool.New(t.Context(), srv.DSN(nodes[0].bank)); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(b.pools[i].Close)
		// The numbers go on after those of the last test.
		var last int64
		err = b.pools[i].QueryRow(t.Context(), "SELECT coalesce(max(n), 0) FROM ledger").Scan(&last)
		if err != nil {
			t.Fatal(err)
		}
		b.next.Store(max(last, b.next.Load()))
		b.at[i] = pgxtx.New(srv.Name(), b.pools[i])
	}
	var addresses []string
	for _, n := range nodes {
		addresses = append(addresses, n.ip+":7440")
	}
	var err error
	if b.conn, err = remote.Dial(strings.Join(addresses, ","), remote.WithInsecure()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.conn.Close() })
	b.client = client.New(b.conn)
	return b
}

// work makes transfers until stop is closed, and returns when the last ones have ended.
func (b *bank) work(ctx context.Context, stop <-chan struct{}) {
	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					b.transfer(ctx)
				}
			}
		})
	}
	all.Wait()
}

// transfer moves an amount from one bank to the other, and writes down what it was told.
func (b *bank) transfer(ctx context.Context) {
	told := crash.Transfer{N: b.next.Add(1)}
	amount := 1 + rand.Int64N(9)
	ack := []txn.AckLevel{txn.AckApplied, txn.AckDecided}[told.N%2]
	err := b.client.InTx(ctx, func(ctx context.Context) (err error) {
		if told.ID, err = client.IDFrom(ctx); err != nil {
			return err
		}
		return b.move(ctx, told, amount)
	}, client.Ack(ack))
	told.Answer = crash.AnswerOf(err)
	if err != nil {
		told.Why = err.Error()
	} else {
		b.committed.Add(1)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.told = append(b.told, told)
}

// move runs the statements of a transfer.
func (b *bank) move(ctx context.Context, t crash.Transfer, amount int64) error {
	_, err := b.at[0].Exec(ctx, crash.MoveSQL, random.IntN(crash.Accounts), -amount, t.N)
	if err != nil {
		return err
	}
	_, err = b.at[1].Exec(ctx, crash.MoveSQL, random.IntN(crash.Accounts), amount, t.N)
	return err
}

// progress waits until transfers commit.
func (b *bank) progress(t *testing.T, what string) {
	t.Helper()
	want := b.committed.Load() + 2*callers
	testmain.Await(t, "transfers commit "+what, func() bool { return b.committed.Load() >= want })
}

// judge compares what callers were told since the last time with the databases and the log.
func (b *bank) judge(t *testing.T, round string) {
	t.Helper()
	began := time.Now()
	testmain.Await(t, round+": nothing is prepared", func() bool {
		return b.count(t, "SELECT count(*) FROM pg_prepared_xacts") == 0
	})
	b.mu.Lock()
	defer b.mu.Unlock()
	t.Logf("%s: %d transfers; nothing in doubt after %s", round, len(b.told),
		time.Since(began).Round(time.Millisecond))
	book := crash.Book{Transfers: b.told, Want: 2 * crash.Accounts * crash.Balance,
		Sum: b.count(t, "SELECT sum(balance)::bigint FROM account")}
	for i := range book.Transfers {
		one := &book.Transfers[i]
		if b.mustCommit && one.Answer != crash.Committed {
			t.Errorf("%s: failed: %s", round, one)
		}
		one.Rows = [][]int64{b.rows(t, 0, one.N), b.rows(t, 1, one.N)}
		if one.ID.IsZero() {
			continue
		}
		r, err := b.conn.Outcome(t.Context(), one.ID)
		if err != nil {
			t.Errorf("%s: %s: %v", round, one, err)
		}
		one.Outcome, one.Decided = r.Outcome, r.Outcome == txn.OutcomeCommitted
	}
	for _, n := range b.nodes {
		book.Alarms = append(book.Alarms, n.alarms(t)...)
	}
	for _, v := range book.Check() {
		t.Errorf("%s: %s", round, v)
	}
	b.told = nil
}

// count sums up one number of both databases.
func (b *bank) count(t *testing.T, sql string) (sum int64) {
	t.Helper()
	for _, pool := range b.pools {
		var n int64
		if err := pool.QueryRow(t.Context(), sql).Scan(&n); err != nil {
			t.Fatal(err)
		}
		sum += n
	}
	return sum
}

func (b *bank) rows(t *testing.T, at int, n int64) []int64 {
	t.Helper()
	var all []int64
	err := b.pools[at].QueryRow(t.Context(),
		"SELECT coalesce(array_agg(amount), '{}') FROM ledger WHERE n = $1", n).Scan(&all)
	if err != nil {
		t.Fatal(err)
	}
	return all
}
