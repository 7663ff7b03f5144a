package pgxtx_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// The holders of a lock are contexts with its token here. They never end, as if the process were
// paused whenever its lease is over.

var lastToken atomic.Uint64

// holders returns the contexts of two holders of one lock, the older one first.
func holders(t *testing.T) (older, newer context.Context) {
	t.Helper()
	n := lastToken.Add(2)
	at := func(token uint64) context.Context {
		return client.WithLockToken(t.Context(), txn.LockToken{Name: t.Name(), Token: token})
	}
	return at(n), at(n + 1)
}

var levels = []client.Level{client.ReadCommitted, client.RepeatableRead, client.Serializable}

func wantLost(t *testing.T, err error) {
	t.Helper()
	a := wantAborted(t, err)
	if !errors.Is(err, client.ErrLockLost) || a.Retryable || a.SQLState != txn.LockLostState {
		t.Errorf("%+v, want a lock that is lost", a)
	}
}

// TestPausedHolderChangesNothing: the older holder has worked, and is paused before its next
// transaction. The new one works, and the older one goes on, in every way to begin a branch.
func TestPausedHolderChangesNothing(t *testing.T) {
	exactly := func(bk *banktest.World) func(ctx context.Context) error {
		return func(ctx context.Context) error {
			return errors.Join(bk.A.QueueExactly(ctx, 1, debit, 30),
				bk.B.QueueExactly(ctx, 1, credit, 30))
		}
	}
	ways := map[string]func(*banktest.World) func(context.Context) error{
		"two databases": func(bk *banktest.World) func(context.Context) error {
			return bk.Transfer
		},
		"one database": func(bk *banktest.World) func(context.Context) error { return bk.Credit },
		"queued":       exactly,
		"a read first": lookAndCredit,
		"a savepoint": func(bk *banktest.World) func(context.Context) error {
			return func(ctx context.Context) error {
				branch, err := bk.A.Tx(ctx)
				if err != nil {
					return err
				}
				inner, err := branch.Begin(ctx)
				if err != nil {
					return err
				}
				return errors.Join(inner.Rollback(ctx), bk.Transfer(ctx))
			}
		},
	}
	for name, way := range ways {
		for _, level := range levels {
			t.Run(name+"/"+string(level), func(t *testing.T) {
				bk := newBank(t)
				older, newer := holders(t)
				run := func(ctx context.Context, f func(context.Context) error) error {
					return bk.Client.InTx(ctx, f, client.Isolation(level))
				}
				if err := errors.Join(run(older, way(bk)), run(newer, bk.Transfer)); err != nil {
					t.Fatal(err)
				}
				before := bk.Balances()
				wantLost(t, run(older, way(bk)))
				wantLost(t, run(older, way(bk)))
				if after := bk.Balances(); after != before {
					t.Errorf("the books were %v and are %v", before, after)
				}
				if err := run(newer, way(bk)); err != nil {
					t.Errorf("the new holder: %v", err)
				}
			})
		}
	}
}

// waits waits until a raise waits for older holders.
func waits(t *testing.T) {
	t.Helper()
	eventually(t, "the new holder waits", func() bool {
		return scan[int](t, srvA, `SELECT count(*) FROM pg_stat_activity
			WHERE wait_event_type = 'Lock' AND query LIKE '%raise_fence%'`) > 0
	})
}

// debitAtLevel reads what alice has, and takes n.
func debitAtLevel(
	ctx context.Context, bk *banktest.World, level client.Level, n int,
) (found int, err error) {
	err = bk.Client.InTx(ctx, func(ctx context.Context) error {
		err := bk.A.QueryRow(ctx, `SELECT bal FROM acct WHERE id = 'alice'`).Scan(&found)
		if err != nil {
			return err
		}
		_, err = bk.A.Exec(ctx, `UPDATE acct SET bal = $1 WHERE id = 'alice'`, found-n)
		return err
	}, client.Isolation(level))
	return found, err
}

// TestNewHolderSeesWhatOlderOneCommits: the older holder is just working when the new one comes.
// Whatever it still commits, by a COMMIT or a PREPARE, the new one waits for and sees.
func TestNewHolderSeesWhatOlderOneCommits(t *testing.T) {
	for _, alone := range []bool{true, false} {
		for _, level := range levels {
			t.Run(fmt.Sprintf("alone %v/%s", alone, level), func(t *testing.T) {
				bk := newBank(t)
				older, newer := holders(t)
				seen := make(chan int, 1)
				if _, err := debitAtLevel(older, bk, level, 0); err != nil {
					t.Fatal(err)
				}
				err := bk.Client.InTx(older, func(ctx context.Context) error {
					if _, err := bk.A.Exec(ctx, `SELECT 1`); err != nil {
						return err
					}
					go func() {
						found, err := debitAtLevel(newer, bk, level, 1)
						if err != nil {
							t.Errorf("the new holder: %v", err)
						}
						seen <- found
					}()
					waits(t)
					if alone {
						_, err := bk.A.Exec(ctx, debit, 30)
						return err
					}
					return bk.Transfer(ctx)
				}, client.Isolation(level))
				if err != nil {
					t.Errorf("the older holder: %v", err)
				}
				if found := <-seen; found != 70 {
					t.Errorf("the new holder has seen %d, want 70", found)
				}
				if got := bk.Balances()[0]; got != 69 {
					t.Errorf("alice has %d, want 69", got)
				}
			})
		}
	}
}

// heldJudge holds the next Commit until it is released.
type heldJudge struct {
	*judge
	reached, release chan struct{}
}

func (j heldJudge) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	close(j.reached)
	<-j.release
	return j.judge.Commit(ctx, r)
}

// TestNewHolderWaitsForPreparedBranches: they have no session any longer, and may still commit.
func TestNewHolderWaitsForPreparedBranches(t *testing.T) {
	for _, level := range levels {
		t.Run(string(level), func(t *testing.T) {
			bk := newBank(t)
			older, newer := holders(t)
			held := heldJudge{judgeOf(bk), make(chan struct{}), make(chan struct{})}
			paid, seen := make(chan error, 1), make(chan int, 1)
			go func() { paid <- client.New(held).InTx(older, bk.Transfer) }()
			<-held.reached
			go func() {
				found, err := debitAtLevel(newer, bk, level, 1)
				if err != nil {
					t.Errorf("the new holder: %v", err)
				}
				seen <- found
			}()
			waits(t)
			close(held.release)
			if err := <-paid; err != nil {
				t.Errorf("the older holder: %v", err)
			}
			if found := <-seen; found != 70 {
				t.Errorf("the new holder has seen %d, want 70", found)
			}
		})
	}
}

// TestPausedHolderIsEnded: one that is paused between its read and its write is ended by the
// database, and holds the new one up no longer than that takes.
func TestPausedHolderIsEnded(t *testing.T) {
	for _, level := range levels {
		t.Run(string(level), func(t *testing.T) {
			bk := newBank(t)
			older, newer := holders(t)
			hasRead := false
			paused := func(ctx context.Context) error {
				var found int
				err := bk.A.QueryRow(ctx, `SELECT bal FROM acct WHERE id = 'alice'`).Scan(&found)
				if err != nil {
					return err
				}
				hasRead = true
				if _, err := debitAtLevel(newer, bk, level, 1); err != nil {
					t.Errorf("the new holder: %v", err)
				}
				_, err = bk.A.Exec(ctx, `UPDATE acct SET bal = $1 WHERE id = 'alice'`, found-30)
				return err
			}
			var err error
			testmain.StageExpiry(t, time.Second, func(limit time.Duration) bool {
				err = bk.Client.InTx(older, paused, client.Isolation(level), client.Timeout(limit))
				return hasRead
			})
			wantAborted(t, err)
			bk.WantNow(99, 100)
		})
	}
}

// TestProcessesOfOneHolderDoNotWait for each other: a second database object stands for another
// process with the same token.
func TestProcessesOfOneHolderDoNotWait(t *testing.T) {
	bk := newBank(t)
	holder, _ := holders(t)
	other := pgxtx.New("bank_a", bk.PoolA)
	err := bk.Client.InTx(holder, func(ctx context.Context) error {
		if _, err := bk.A.Exec(ctx, `SELECT 1`); err != nil {
			return err
		}
		return bk.Client.InTx(holder, func(ctx context.Context) error {
			_, err := other.Exec(ctx, debit, 30)
			return err
		}, client.Timeout(testmain.Timeout))
	})
	if err != nil {
		t.Error(err)
	}
	bk.WantNow(70, 100)
}

// TestRaiseThatIsGoneIsRepeated: a failover may lose it. The transaction that notices is worth
// repeating.
func TestRaiseThatIsGoneIsRepeated(t *testing.T) {
	bk := newBank(t)
	older, newer := holders(t)
	for _, holder := range []context.Context{older, newer} {
		if err := bk.Client.InTx(holder, bk.Transfer); err != nil {
			t.Fatal(err)
		}
	}
	exec(t, srvA, `UPDATE gavel.fence SET token = token - 1`)
	a := wantAborted(t, bk.Client.InTx(newer, bk.Transfer))
	if !a.Retryable || errors.Is(a, client.ErrLockLost) {
		t.Errorf("%+v, want one to repeat", a)
	}
	exec(t, srvA, `DELETE FROM gavel.fence`)
	if err := bk.Client.InTx(newer, bk.Transfer, client.Retry(1)); err != nil {
		t.Error(err)
	}
	wantLost(t, bk.Client.InTx(older, bk.Transfer))
}

// TestLockWithoutFence names the command that is missing, also for a role without rights.
func TestLockWithoutFence(t *testing.T) {
	bk := newBank(t)
	older, _ := holders(t)
	testdb.CreateDatabase(t, srvA, "bare")
	bare := newPool(t, srvA, func(c *pgxpool.Config) { c.ConnConfig.Database = "bare" })
	exec(t, srvA, `CREATE ROLE stranger LOGIN`)
	t.Cleanup(func() { exec(t, srvA, `DROP ROLE stranger`) })
	stranger := newPool(t, srvA, func(c *pgxpool.Config) { c.ConnConfig.User = "stranger" })
	for name, pool := range map[string]*pgxpool.Pool{"no table": bare, "no right": stranger} {
		db := pgxtx.New("bank_a", pool)
		err := bk.Client.InTx(older, func(ctx context.Context) error {
			_, err := db.Exec(ctx, `SELECT 1`)
			return err
		})
		if !errors.Is(err, pgbranch.ErrNoFence) {
			t.Errorf("%s: %v", name, err)
		}
		pool.Close()
	}
}

// TestStandbyUnderLock: a standby can be read under a lock, although nothing can be raised there.
// It refuses an older holder as soon as it knows of a newer one.
func TestStandbyUnderLock(t *testing.T) {
	standby := testdb.StartPostgres(t, pghost.Config{Name: "standby", StandbyOf: srvB})
	bk := newBank(t)
	older, newer := holders(t)
	db := pgxtx.New("bank_b", newPool(t, standby), pgxtx.ReadOnly())
	read := func(ctx context.Context) error {
		return bk.Client.InTx(ctx, func(ctx context.Context) error {
			_, err := db.Exec(ctx, `SELECT 1`)
			return err
		})
	}
	if err := errors.Join(read(older), bk.Client.InTx(newer, bk.Credit)); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the standby refuses the older holder", func() bool {
		return errors.Is(read(older), client.ErrLockLost)
	})
	if err := read(newer); err != nil {
		t.Errorf("the new holder: %v", err)
	}
}

// TestAutocommitUnderLock is refused: a single statement does not check the token.
func TestAutocommitUnderLock(t *testing.T) {
	bk := newBank(t)
	older, _ := holders(t)
	db := pgxtx.New("bank_a", bk.PoolA, pgxtx.AllowAutocommit())
	if _, err := db.Exec(older, debit, 30); err == nil {
		t.Error("it was sent")
	}
	bk.WantNow(100, 100)
}

// TestFenceCostsNoRoundTrip after the first transaction of a holder.
func TestFenceCostsNoRoundTrip(t *testing.T) {
	var p packets
	bk := newBank(t, p.into(pgx.QueryExecModeCacheStatement))
	older, _ := holders(t)
	for range 2 {
		if err := bk.Client.InTx(older, bk.Transfer); err != nil {
			t.Fatal(err)
		}
	}
	before := p.all.Load()
	if err := bk.Client.InTx(older, bk.Transfer); err != nil {
		t.Fatal(err)
	}
	if got := p.all.Load() - before; got != 4 {
		t.Errorf("%d packets for two branches, want 4", got)
	}
}
