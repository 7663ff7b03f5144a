//go:build integration || soak

package sqltx_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// A failure must not outlive its transaction. In these tests a function changes its sessions,
// fails, and restores the sessions with deferred statements. Then the next transaction must commit,
// and each session must be as it would be without gavel, or new.

// execFunc runs a statement through one of the SDK's database objects.
type execFunc func(ctx context.Context, text string) error

func execOn(db executor) execFunc {
	return func(ctx context.Context, text string) error {
		_, err := db.ExecContext(ctx, text)
		return err
	}
}

// untidyShop is a shop whose functions change their sessions.
type untidyShop struct {
	nativeShop
	admin           *sql.DB
	atBank, atStock execFunc
	// commits counts the purchases.
	commits int
}

const (
	payOne      = `UPDATE acct SET bal = bal - 1`
	bankHolder  = `SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND objid = 77`
	stockHolder = `SELECT COALESCE(IS_USED_LOCK('import'), 0)`
)

func newUntidyShop(t *testing.T, way string) *untidyShop {
	s := &untidyShop{nativeShop: nativeShop{server: maria}}
	s.open(t)
	s.admin, s.atBank, s.atStock = s.openAdmin(), execOn(s.bank), execOn(s.stock)
	switch way {
	case "Open":
		// With autocommit, a retry of database/sql could commit a statement alone.
		stock := sqltx.NewMySQL("stock", s.goods, sqltx.AllowAutocommit())
		s.atBank, s.atStock = execOn(openDoor(t, s.bank)), execOn(openDoor(t, stock))
	case "pgxtx":
		pool, err := pgxpool.New(t.Context(), banktest.Rig.Database("bank_a").AppURL())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pool.Close)
		bank := pgxtx.New("bank_a", pool)
		s.atBank = func(ctx context.Context, text string) error {
			_, err := bank.Exec(ctx, text)
			return err
		}
	}
	return s
}

func (s *untidyShop) buyOne(ctx context.Context) error {
	return errors.Join(s.atBank(ctx, payOne), s.atStock(ctx, takeOne))
}

// runUntidy runs a purchase and then mishap, between the changes of the sessions and their cleanup.
// It reports whether mishap was reached.
func (s *untidyShop) runUntidy(
	mishap func(context.Context) error, opts ...client.Option,
) (wasReached bool) {
	err := s.client.InTx(s.t.Context(), func(ctx context.Context) (err error) {
		defer func() {
			err = errors.Join(err, s.atStock(ctx, `SET foreign_key_checks = 1`),
				s.atStock(ctx, `DO RELEASE_LOCK('import')`),
				s.atBank(ctx, `SELECT pg_advisory_unlock(77)`))
		}()
		err = errors.Join(s.atBank(ctx, `SELECT pg_advisory_lock(77)`), s.buyOne(ctx),
			s.atStock(ctx, `DO GET_LOCK('import', 0)`),
			s.atStock(ctx, `SET foreign_key_checks = 0`))
		if wasReached = err == nil; wasReached {
			err = mishap(ctx)
		}
		return err
	}, opts...)
	if err == nil {
		s.commits++
	} else {
		_ = wantAborted(s.t, err)
	}
	return wasReached
}

func (s *untidyShop) wantRecovery(after string) {
	s.t.Helper()
	// A pool closes its idle connections much later.
	if !testmain.Poll(10*time.Second, func() bool {
		return s.findStockHolder() == 0 &&
			banktest.Scan[int](s.t, banktest.A, `SELECT count(*) FROM (`+bankHolder+`) h`) == 0
	}) {
		s.t.Fatalf("a session keeps the program's lock after %s", after)
	}
	s.wantValue(`SELECT @@foreign_key_checks AND @@wait_timeout = @@global.wait_timeout`, 1)
	s.mustCommit(s.buyOne)
	s.commits++
	s.want(100-s.commits, 100-s.commits)
}

func (s *untidyShop) findStockHolder() (session int) {
	s.check(s.admin.QueryRow(stockHolder).Scan(&session))
	return session
}

func (s *untidyShop) killStockSession() {
	_, err := s.admin.Exec(fmt.Sprint("KILL ", s.findStockHolder()))
	s.check(err)
	testmain.Await(s.t, "the session ends", func() bool { return s.findStockHolder() == 0 })
}

// loseDeadlock needs a rival that was begun before the transaction.
func (s *untidyShop) loseDeadlock(ctx context.Context, finishRival func()) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(finishRival)
	return s.atStock(ctx, `DELETE FROM goods WHERE id = 'pears'`)
}

func (s *untidyShop) listMishaps() map[string]func(context.Context) error {
	return map[string]func(context.Context) error{
		"its own error": func(context.Context) error { return errPoor },
		"a deadlock": func(ctx context.Context) error {
			return s.loseDeadlock(ctx, s.beginRival())
		},
		"a lock timeout": func(ctx context.Context) error {
			rival, err := s.admin.Begin()
			s.check(err)
			defer func() { s.check(rival.Rollback()) }()
			s.check(execOn(rival)(ctx, `INSERT INTO goods VALUES ('pears', 1)`))
			return s.atStock(ctx, `DO (SELECT n FROM goods WHERE id = 'pears' FOR UPDATE NOWAIT)`)
		},
		"a killed statement": func(ctx context.Context) error {
			return s.atStock(ctx, `KILL QUERY CONNECTION_ID()`)
		},
		// No statement may move to a new session, so the second purchase must not remain either.
		"a lost connection to MariaDB": func(ctx context.Context) error {
			s.killStockSession()
			return errors.Join(s.buyOne(ctx), s.buyOne(ctx))
		},
		"a lost connection to PostgreSQL": func(ctx context.Context) error {
			banktest.Exec(s.t, banktest.A, `SELECT pg_terminate_backend((`+bankHolder+`), 60000)`)
			return errors.Join(s.buyOne(ctx), s.buyOne(ctx))
		},
		"SQL that ends the transaction": func(ctx context.Context) error {
			return s.atBank(ctx, `SELECT 1; ROLLBACK`)
		},
		"a refused PREPARE": func(context.Context) error {
			s.FailNext(gaveltest.Prepare, "stock")
			return nil
		},
		"a lost reply": func(context.Context) error {
			s.FailNext(gaveltest.Answer, "stock")
			return nil
		},
		"a restart of the coordinator": func(context.Context) error {
			s.Restart()
			return nil
		},
	}
}

func TestFailureDoesNotOutliveItsTransaction(t *testing.T) {
	for _, way := range []string{"New", "Open", "pgxtx"} {
		t.Run(way, func(t *testing.T) {
			s := newUntidyShop(t, way)
			for name, mishap := range s.listMishaps() {
				if !s.runUntidy(mishap) {
					t.Fatalf("the transaction has failed before %s", name)
				}
				s.wantRecovery(name)
			}
			testmain.StageExpiry(t, 200*time.Millisecond, func(limit time.Duration) bool {
				return s.runUntidy(func(ctx context.Context) error {
					<-ctx.Done()
					return nil
				}, client.Timeout(limit))
			})
			s.wantRecovery("a timeout")
		})
	}
}

func TestDeadlockWithoutRefusalKeepsTheConnection(t *testing.T) {
	s := newUntidyShop(t, "Open")
	db := openDoor(t, s.stock)
	finishRival := s.beginRival()
	s.wantConflict(s.client.InTx(t.Context(), func(ctx context.Context) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		s.check(execOn(tx)(ctx, takeOne))
		return errors.Join(s.loseDeadlock(ctx, finishRival), tx.Rollback())
	}))
	if open := s.goods.Stats().OpenConnections; open != int(s.dials.Load()) {
		t.Errorf("%d of %d connections are open", open, s.dials.Load())
	}
}

func TestLostConnectionIsNoHandledDuplicate(t *testing.T) {
	for _, way := range []string{"New", "Open"} {
		for _, isLast := range []bool{false, true} {
			t.Run(fmt.Sprint(way, " at the commit: ", isLast), func(t *testing.T) {
				s := newUntidyShop(t, way)
				err := s.client.InTx(t.Context(), func(ctx context.Context) error {
					s.check(s.atStock(ctx, `DO GET_LOCK('import', 0)`))
					duplicate := s.atStock(ctx, `INSERT INTO goods VALUES ('apples', 1)`)
					if xabranch.Number(duplicate) != 1062 {
						t.Errorf("duplicate key: %v", duplicate)
					}
					if s.killStockSession(); isLast {
						return nil
					}
					return s.atStock(ctx, takeOne)
				})
				if a := wantAborted(t, err); xabranch.Number(err) == 1062 || a.SQLState == "23000" {
					t.Errorf("the error is the handled duplicate key: %v", err)
				}
			})
		}
	}
}
