package pgxtx_test

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// reader is a coordinator whose reads are watched.
type reader struct {
	*coordinator.Coordinator
	// onCheck is called before snapshots are compared.
	onCheck func()
	starts  []txn.ReadStart
}

func (r *reader) StartRead(ctx context.Context, s txn.ReadStart) (string, error) {
	r.starts = append(r.starts, s)
	return r.Coordinator.StartRead(ctx, s)
}

func (r *reader) CheckRead(ctx context.Context, c txn.ReadCheck) ([]string, error) {
	if r.onCheck != nil {
		r.onCheck()
	}
	return r.Coordinator.CheckRead(ctx, c)
}

// newReader is a real bank that calls before, if not nil, before branches are committed.
func newReader(
	t *testing.T, before func(resource string), change ...func(*pgxpool.Config),
) (*banktest.World, *reader) {
	t.Helper()
	bk, coord := gatedBank(t, before, change...)
	r := &reader{Coordinator: coord}
	bk.Client = client.New(r)
	return bk, r
}

const (
	alices = `SELECT bal FROM acct WHERE id = 'alice'`
	bobs   = `SELECT bal FROM acct WHERE id = 'bob'`
)

// readBalances returns what both have.
func readBalances(bk *banktest.World, opts ...client.ReadOption) (alice, bob int, err error) {
	bk.T.Helper()
	err = bk.Client.ReadTx(bk.T.Context(), func(ctx context.Context) error {
		return errors.Join(bk.A.QueryRow(ctx, alices).Scan(&alice),
			bk.B.QueryRow(ctx, bobs).Scan(&bob))
	}, append([]client.ReadOption{bk.A, bk.B}, opts...)...)
	return alice, bob, err
}

func wantRead(bk *banktest.World, alice, bob int, opts ...client.ReadOption) {
	bk.T.Helper()
	a, b, err := readBalances(bk, opts...)
	if err != nil || a != alice || b != bob {
		bk.T.Errorf("%v: alice has %d and bob %d, %v; want %d and %d", opts[:min(1, len(opts))],
			a, b, err, alice, bob)
	}
}

// TestRepeatableReadIsNeverHalf: between the COMMITs at two databases, the level below shows money
// that has left one account and has not arrived at the other.
func TestRepeatableReadIsNeverHalf(t *testing.T) {
	release := make(chan struct{})
	bk, r := newReader(t, func(resource string) {
		if resource == "bank_b" {
			<-release
		}
	})
	var paying sync.WaitGroup
	paying.Go(func() {
		if err := bk.Client.InTx(t.Context(), bk.Transfer); err != nil {
			t.Error(err)
		}
	})
	defer paying.Wait()
	eventually(t, "the transfer is half done", func() bool {
		return scan[int](t, srvA, alices) == 70
	})
	wantRead(bk, 70, 100, client.ReadCommitted)
	r.onCheck = sync.OnceFunc(func() { close(release) })
	wantRead(bk, 70, 130)
}

// TestStrictReadHasWhatWasAcknowledged: a transfer that is decided, and not yet applied anywhere.
func TestStrictReadHasWhatWasAcknowledged(t *testing.T) {
	release := make(chan struct{})
	bk, r := newReader(t, func(string) { <-release })
	if err := bk.Client.InTx(t.Context(), bk.Transfer, client.Ack(txn.AckDecided)); err != nil {
		t.Fatal(err)
	}
	wantRead(bk, 100, 100)
	r.onCheck = sync.OnceFunc(func() { close(release) })
	wantRead(bk, 70, 130, client.Strict)
}

// TestStrictReadOfOneDatabase: the coordinator is asked for one, too.
func TestStrictReadOfOneDatabase(t *testing.T) {
	release := make(chan struct{})
	bk, r := newReader(t, func(string) { <-release })
	if err := bk.Client.InTx(t.Context(), bk.Transfer, client.Ack(txn.AckDecided)); err != nil {
		t.Fatal(err)
	}
	want := func(level client.Level, want int) {
		t.Helper()
		alice := 0
		err := bk.Client.ReadTx(t.Context(), func(ctx context.Context) error {
			return bk.A.QueryRow(ctx, alices).Scan(&alice)
		}, bk.A, level)
		if err != nil || alice != want {
			t.Errorf("%v: alice has %d, want %d: %v", level, alice, want, err)
		}
	}
	want(client.RepeatableRead, 100)
	r.onCheck = sync.OnceFunc(func() { close(release) })
	want(client.Strict, 70)
}

// onAcquire has f called before a connection of a pool is used.
func onAcquire(s *pghost.Server, f func()) func(*pgxpool.Config) {
	return func(c *pgxpool.Config) {
		if c.ConnConfig.Port != uint16(s.Port()) {
			return
		}
		c.PrepareConn = func(context.Context, *pgx.Conn) (bool, error) {
			f()
			return true, nil
		}
	}
}

// TestStrictReadHasTheCause: a payment in two local transactions, the second of which was made
// because of the first. Both commit after the one snapshot and before the other.
func TestStrictReadHasTheCause(t *testing.T) {
	for _, level := range []client.Level{client.RepeatableRead, client.Strict} {
		t.Run(string(level), func(t *testing.T) {
			bk, _ := newReader(t, nil, onAcquire(srvB, sync.OnceFunc(func() {
				eventually(t, "the snapshot of bank_a is open", func() bool {
					return sessions(t, srvA) == 1
				})
				exec(t, srvA, `UPDATE acct SET bal = 70 WHERE id = 'alice'`)
				exec(t, srvB, `UPDATE acct SET bal = 130 WHERE id = 'bob'`)
			})))
			if level == client.Strict {
				wantRead(bk, 70, 130, level)
			} else {
				wantRead(bk, 100, 130, level)
			}
		})
	}
}

// TestStrictReadAmongLocalCommits: each second check finds that something has committed. That is no
// obstacle at one database, whose snapshot is opened last then.
func TestStrictReadAmongLocalCommits(t *testing.T) {
	for _, busy := range [][]*pghost.Server{{srvA}, {srvA, srvB}} {
		t.Run(strconv.Itoa(len(busy)), func(t *testing.T) {
			var reading atomic.Bool
			commit := func() {
				if reading.Load() {
					for _, s := range busy {
						exec(t, s, `UPDATE acct SET bal = bal`)
					}
				}
			}
			bk, w := newReader(t, nil, onAcquire(srvA, commit), onAcquire(srvB, commit))
			reading.Store(true)
			_, _, err := readBalances(bk, client.Strict)
			reading.Store(false)
			if busy := len(busy) == 2; busy != errors.Is(err, client.ErrLocalCommits) ||
				!busy && err != nil {
				t.Errorf("busy %v: %v", busy, err)
			}
			if n := len(w.starts); (n > 1) != (len(busy) == 2) || w.starts[n-1].Hold != (n > 1) {
				t.Errorf("%d busy databases: asked for %+v", len(busy), w.starts)
			}
		})
	}
}

// TestStrictReadOutlastsOneBusyDatabase: both databases change during the first attempts, as they
// do by the coordinator's own commits. While these are held back, only one goes on.
func TestStrictReadOutlastsOneBusyDatabase(t *testing.T) {
	var reading atomic.Pointer[reader]
	commit := func() {
		r := reading.Load()
		if r == nil {
			return
		}
		exec(t, srvA, `UPDATE acct SET bal = bal`)
		if len(r.starts) < 2 {
			exec(t, srvB, `UPDATE acct SET bal = bal`)
		}
	}
	bk, r := newReader(t, nil, onAcquire(srvA, commit), onAcquire(srvB, commit))
	reading.Store(r)
	_, _, err := readBalances(bk, client.Strict)
	reading.Store(nil)
	if err != nil || len(r.starts) != 2 || !r.starts[1].Hold {
		t.Errorf("%v, after asking for %+v", err, r.starts)
	}
}

func TestNestedReadNamesASmallPool(t *testing.T) {
	bk, _ := newReader(t, nil)
	nothing := func(context.Context) error { t.Error("fn was called"); return nil }
	small := pgxtx.New("bank_b", newPool(t, srvB, func(c *pgxpool.Config) { c.MaxConns = 1 }))
	testmain.StageExpiry(t, time.Second, func(limit time.Duration) bool {
		err := bk.Client.ReadTx(t.Context(), func(context.Context) error {
			return bk.Client.ReadTx(t.Context(), nothing, bk.A, small, client.Timeout(limit))
		}, small)
		if err == nil {
			t.Fatal("two reads have shared one connection")
		}
		t.Log(err)
		return strings.Contains(err.Error(), "raise MaxConns")
	})
}

func TestReadMistakes(t *testing.T) {
	bk, _ := newReader(t, nil)
	nothing := func(context.Context) error { t.Error("fn was called"); return nil }
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for name, act := range map[string]struct {
		err  error
		says string
	}{
		"no database": {bk.Client.ReadTx(t.Context(), nothing), "1 to 64 databases"},
		"the same twice": {bk.Client.ReadTx(t.Context(), nothing, bk.A, bk.A),
			"names bank_a twice"},
		"an option of InTx": {bk.Client.ReadTx(t.Context(), nothing, bk.A,
			client.IdempotencyKey("k", nil)), "takes only Timeout"},
		"an unknown level": {bk.Client.ReadTx(t.Context(), nothing, bk.A, client.Level("DIRTY")),
			`must be one of "EVENTUAL"`},
		"a context that has ended": {bk.Client.ReadTx(ended, nothing, bk.A, bk.B),
			"context canceled"},
		"a database that was not named": {
			bk.Client.ReadTx(t.Context(), func(ctx context.Context) error {
				return bk.B.QueryRow(ctx, bobs).Scan(new(int))
			}, bk.A), "bank_b is not among the databases of this ReadTx"},
		"the same, ignored": {
			bk.Client.ReadTx(t.Context(), func(ctx context.Context) error {
				_, _ = bk.B.Query(ctx, bobs)
				return nil
			}, bk.A), "bank_b is not among the databases of this ReadTx"},
		"a write": {bk.Client.ReadTx(t.Context(), bk.Transfer, bk.A, bk.B),
			"read-only transaction"},
		"an ignored write": {bk.Client.ReadTx(t.Context(), func(ctx context.Context) error {
			_ = bk.Transfer(ctx)
			return nil
		}, bk.A, bk.B), "read-only transaction"},
		"rows left open": {bk.Client.ReadTx(t.Context(), func(ctx context.Context) error {
			_, err := bk.A.Query(ctx, alices)
			return err
		}, bk.A), "rows or batch results were still open"},
		"InTx within it": {bk.Client.ReadTx(t.Context(), func(ctx context.Context) error {
			return bk.Client.InTx(ctx, nothing)
		}, bk.A), "client.Detach"},
		"ReadTx within it": {bk.Client.ReadTx(t.Context(), func(ctx context.Context) error {
			return bk.Client.ReadTx(ctx, nothing, bk.A)
		}, bk.A), "client.Detach"},
		"within InTx": {bk.Client.InTx(t.Context(), func(ctx context.Context) error {
			return bk.Client.ReadTx(ctx, nothing, bk.A)
		}), "client.Detach"},
		"a coordinator that cannot": {client.New(newJudge(t)).ReadTx(t.Context(), nothing, bk.A,
			bk.B), "cannot compare snapshots"},
		"a name that is not registered": {bk.Client.ReadTx(t.Context(), nothing, bk.A,
			pgxtx.New("bank_c", bk.PoolB)), "bank_c"},
		"a name of another database": {bk.Client.ReadTx(t.Context(), nothing,
			pgxtx.New("bank_a", bk.PoolB), pgxtx.New("bank_b", bk.PoolA)),
			"is registered under this name"},
		"an export without a snapshot": {
			bk.Client.ReadTx(t.Context(), func(ctx context.Context) error {
				_, err := bk.A.ExportSnapshot(ctx)
				return err
			}, bk.A, client.ReadCommitted), "has no snapshot to export"},
	} {
		if act.err == nil || !strings.Contains(act.err.Error(), act.says) {
			t.Errorf("%s: error %v, want one with %q", name, act.err, act.says)
		}
	}
	bk.WantNow(100, 100)
}

// TestExportedSnapshot: another session reads the same moment, also after a later transfer.
func TestExportedSnapshot(t *testing.T) {
	bk, _ := newReader(t, nil)
	err := bk.Client.ReadTx(t.Context(), func(ctx context.Context) error {
		name, err := bk.A.ExportSnapshot(ctx)
		if err != nil {
			return err
		}
		if err := bk.Client.InTx(client.Detach(ctx), bk.Transfer); err != nil {
			return err
		}
		alice := 0
		err = pgx.BeginTxFunc(ctx, bk.PoolA, pgx.TxOptions{IsoLevel: pgx.RepeatableRead},
			func(tx pgx.Tx) error {
				if _, err := tx.Exec(ctx, `SET TRANSACTION SNAPSHOT '`+name+`'`); err != nil {
					return err
				}
				return tx.QueryRow(ctx, alices).Scan(&alice)
			})
		if alice != 100 {
			t.Errorf("alice has %d", alice)
		}
		return err
	}, bk.A, bk.B)
	if err != nil {
		t.Error(err)
	}
	bk.WantNow(70, 130)
}

// TestReadsAmongTransfers: the sum never changes, and a strict read has every transfer that was
// acknowledged before it, also those that were only decided.
func TestReadsAmongTransfers(t *testing.T) {
	bk, r := newReader(t, nil)
	var acknowledged atomic.Int64
	var writers sync.WaitGroup
	for _, ack := range []txn.AckLevel{txn.AckApplied, txn.AckDecided} {
		writers.Go(func() {
			for range 40 {
				err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
					if _, err := bk.A.Exec(ctx, debit, 1); err != nil {
						return err
					}
					_, err := bk.B.Exec(ctx, credit, 1)
					return err
				}, client.Ack(ack))
				if err != nil {
					t.Error(err)
					return
				}
				acknowledged.Add(1)
			}
		})
	}
	done := make(chan struct{})
	go func() { writers.Wait(); close(done) }()
	for reads := 1; ; reads++ {
		level, before := client.RepeatableRead, 0
		if reads%2 == 0 {
			level, before = client.Strict, int(acknowledged.Load())
		}
		alice, bob, err := readBalances(bk, level)
		if err != nil || alice+bob != 200 || bob < 100+before {
			t.Errorf("%v after %d transfers: alice has %d and bob %d, %v", level, before, alice,
				bob, err)
		}
		select {
		case <-done:
			t.Logf("%d reads with %d tokens", reads, len(r.starts))
			return
		default:
		}
	}
}
