//go:build integration || soak

package sqltx_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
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
	"github.com/gavel-tx/gavel/txn"
)

const apples = `SELECT n FROM goods WHERE id = 'apples'`

func TestClientCommitsAttachedBranchInEachPlan(t *testing.T) {
	s := newSpiedShop(t, maria)
	pool, err := pgxpool.New(t.Context(), banktest.A.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	bank := pgxtx.New("bank_a", pool)
	var delegate string
	s.decider.begin = func(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
		r.Delegate = delegate // The client drops its option if MariaDB joins before the Begin.
		return s.Begin(ctx, r)
	}
	for i, plan := range []txn.Plan{txn.PlanClassic, txn.PlanParallel, txn.PlanDelegate} {
		ack := txn.AckApplied
		s.decider.commit = s.Commit
		if plan == txn.PlanParallel {
			ack = txn.AckDecided
			s.voteAfterIntent()
		}
		if plan == txn.PlanDelegate {
			delegate = "bank_a"
		}
		r := s.mustCommit(func(ctx context.Context) error {
			_, err := bank.Exec(ctx, debit, 30)
			return errors.Join(err, s.deliver(ctx))
		}, client.Ack(ack))
		s.wantValue(apples, 70-30*i)
		if r.Plan != plan || ack == txn.AckApplied && len(r.Pending()) > 0 {
			t.Errorf("want the plan %s, applied: %+v", plan, r)
		}
		s.wantSent("XA COMMIT", i+1)
	}
	s.want(10, 10)
}

func (s *spiedShop) voteAfterIntent() {
	announced := make(chan struct{})
	s.decider.commit = func(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
		if r.Intent {
			defer close(announced)
		} else {
			<-announced
		}
		return s.Commit(ctx, r)
	}
}

func TestClientRollsBackAttachedBranchAfterTheOutcome(t *testing.T) {
	s := newSpiedShop(t, maria)
	s.FailNext(gaveltest.Prepare, "bank_a")
	_ = wantAborted(t, s.client.InTx(t.Context(), s.buy))
	s.wantSent("XA ROLLBACK", 1)
	_ = wantAborted(t, s.client.InTx(t.Context(), func(ctx context.Context) error {
		return errors.Join(s.call(ctx, s.deliver), errPoor)
	}))
	s.awaitIdlePool()
	s.wantSent("XA ROLLBACK", 2)
	s.want(100, 100)
}

func TestClientDetachesWithoutRelease(t *testing.T) {
	for name, alter := range map[string]func(*spiedShop){
		"no permission": func(s *spiedShop) {
			s.decider.begin = func(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
				begun, err := s.Begin(ctx, r)
				begun.Branches = slices.Clone(begun.Branches)
				for i := range begun.Branches {
					begun.Branches[i].MayStayAttached = false
				}
				return begun, err
			}
		},
		"no release": func(s *spiedShop) {
			s.decider.commit = func(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
				if len(r.Attached) > 0 { // The response then has a decision, but no release.
					r.Attached, r.Ack, r.Plan = nil, txn.AckDecided, txn.PlanClassic
				}
				return s.Commit(ctx, r)
			}
		},
		"final refusal": func(s *spiedShop) {
			s.decider.commit = func(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
				if len(r.Attached) > 0 {
					return txn.Result{}, txn.Refusef(txn.ReasonInvalid, "attached", "unknown field")
				}
				return s.Commit(ctx, r)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSpiedShop(t, maria)
			alter(s)
			s.mustCommit(s.buy)
			s.wantClosed()
			s.wantValue(apples, 70)
			s.wantSent("XA COMMIT", 0)
			s.wantSent("XA ROLLBACK", 0)
			s.want(70, 70)
		})
	}
}

func (s *shop) wantClosed() {
	s.t.Helper()
	if s.goods.Stats().OpenConnections != 0 {
		s.t.Error("the pool has kept the connection")
	}
}

func TestServiceDetachesWithoutAnOutcome(t *testing.T) {
	s := newSpiedShop(t, maria)
	s.decider.begin = func(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
		if len(r.Attached) > 0 {
			return txn.Begun{}, txn.Refusef(txn.ReasonInvalid, "attached", "is refused")
		}
		return s.Begin(ctx, r)
	}
	s.mustCommit(func(ctx context.Context) error {
		defer s.awaitIdlePool()
		return s.call(ctx, s.buy)
	})
	s.wantSent("XA COMMIT", 0)
	s.want(70, 70)
}

func TestUnknownXIDProvesNoCommit(t *testing.T) {
	s := newSpiedShop(t, maria)
	s.onWrite = func(packet []byte) bool {
		if _, xid, ok := bytes.Cut(packet, []byte("XA COMMIT X'")); ok {
			xid[0]++
		}
		return false
	}
	s.mustCommit(s.buy)
	s.wantClosed()
	s.want(70, 70)
	s.wantSent("XA ROLLBACK", 0)
}

func TestLateFinishClosesTheConnection(t *testing.T) {
	for commit, delay := range map[bool]time.Duration{true: time.Second, false: time.Second / 10} {
		t.Run(fmt.Sprint(commit), func(t *testing.T) {
			s := newSpiedShop(t, maria)
			if !commit {
				s.FailNext(gaveltest.Prepare, "stock")
			}
			s.decider.commit = func(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
				<-time.After(delay)
				return s.Commit(ctx, r)
			}
			if err := s.client.InTx(t.Context(), s.buy); (err == nil) != commit {
				t.Errorf("error %v", err)
			}
			s.wantSent("RELEASE_LOCK", 1)
			s.wantClosed()
			s.Settle()
		})
	}
}

func TestPausedClientLosesItsBranchWithoutKill(t *testing.T) {
	err := maria.Exec(t.Context(), "REVOKE CONNECTION ADMIN ON *.* FROM gavel@localhost")
	if err != nil {
		t.Fatal(err)
	}
	s := newSpiedShop(t, maria)
	s.atEnd(func() error {
		return maria.Exec(context.Background(), xabranch.EndGrant("gavel@localhost"))
	})
	s.decider.begin = func(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
		begun, err := s.Begin(ctx, r)
		begun.Timeout = time.Second // A real timeout of a second could expire on a busy machine.
		return begun, err
	}
	s.decider.commit = func(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
		result, err := s.Commit(ctx, r)
		testmain.Await(t, "the paused client's branch commits", func() bool {
			var n int
			return s.goods.QueryRow(apples).Scan(&n) == nil && n == 70
		})
		return result, err
	}
	s.mustCommit(func(ctx context.Context) error {
		var seconds int
		err := s.stock.QueryRowContext(ctx, `SELECT @@wait_timeout`).Scan(&seconds)
		if seconds > 3 {
			return fmt.Errorf("the idle limit is %d seconds", seconds)
		}
		return errors.Join(err, s.buy(ctx))
	}, client.Timeout(time.Minute))
	s.want(70, 70)
}

func TestServiceCommitsInTheBackground(t *testing.T) {
	s := newSpiedShop(t, maria)
	s.mustCommit(func(ctx context.Context) error {
		err := s.call(ctx, s.buy)
		if s.goods.Stats().InUse != 1 {
			t.Error("the service has released its connection before the decision")
		}
		return err
	})
	s.wantValue(apples, 70)
	s.awaitIdlePool()
	s.wantSent("XA COMMIT", 1)
	s.want(70, 70)
}

func TestServiceTakesMoreCallsThanConnections(t *testing.T) {
	s := newShop(t)
	s.goods.SetMaxOpenConns(2)
	var wg sync.WaitGroup
	for i := range 3 {
		wg.Go(func() {
			if err := s.client.InTx(t.Context(), func(ctx context.Context) (err error) {
				for j := range 4 {
					insert := fmt.Sprintf(`INSERT INTO goods VALUES ('%d.%d', 1)`, i, j)
					err = errors.Join(err, s.call(ctx, func(ctx context.Context) error {
						db := sqltx.NewMySQL("stock", s.goods) // They share the pool.
						_, err := db.ExecContext(ctx, insert)
						return err
					}))
				}
				return err
			}); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	s.wantValue(`SELECT COUNT(*) FROM goods`, 13)
	s.awaitIdlePool()
}

func TestServiceYieldsToQueryOutsideTransactions(t *testing.T) {
	s := newShop(t)
	s.goods.SetMaxOpenConns(1)
	s.mustCommit(func(ctx context.Context) error {
		return errors.Join(s.call(ctx, s.buy), s.goods.PingContext(ctx))
	})
	s.want(70, 70)
}

func TestReusedConnectionNoticesChanges(t *testing.T) {
	s := newShop(t)
	s.goods.SetMaxOpenConns(1)
	setFlush := func(n int) error {
		return maria.Exec(t.Context(),
			fmt.Sprint("SET GLOBAL innodb_flush_log_at_trx_commit = ", n))
	}
	s.mustCommit(s.buy)
	s.Settle()
	err := s.client.InTx(t.Context(), func(ctx context.Context) error {
		return errors.Join(s.buy(ctx), setFlush(2))
	})
	s.mustCommit(func(ctx context.Context) error {
		return errors.Join(s.buy(ctx), setFlush(1))
	})
	_ = wantAborted(t, err)
	if _, err := s.goods.Exec("USE other"); err != nil {
		t.Fatal(err)
	}
	err = s.client.InTx(t.Context(), inOrder(s.pay, s.run("DO 1")))
	if !errors.Is(err, xabranch.ErrIdentity) {
		t.Errorf("in another database: %v", err)
	}
	s.want(40, 40)
}
