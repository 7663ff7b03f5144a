//go:build integration || soak

package sqltx_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	driversql "github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/txn"
)

// steps are what one of two transactions does before it meets the other, and what it does then.
type steps [2]func(context.Context) error

// meet runs two transactions that each hold what the other one wants next. One gives way, and
// learns why.
func (s *shop) meet(all [2]steps) {
	s.t.Helper()
	a := meet(s.t, s.client, all)
	if !strings.Contains(a.Error(), " waits at stock for row 'apples' of stock.goods") ||
		!strings.Contains(a.Error(), " waits at bank_a for row (") {
		s.t.Errorf("%+v", a)
	}
}

func meet(t *testing.T, c *client.Client, all [2]steps) *client.AbortedError {
	t.Helper()
	var first, both sync.WaitGroup
	var errs [2]error
	first.Add(2)
	for i, steps := range all {
		both.Go(func() {
			arrive := sync.OnceFunc(func() { first.Done(); first.Wait() })
			errs[i] = c.InTx(t.Context(), func(ctx context.Context) error {
				err := steps[0](ctx)
				arrive()
				return errors.Join(err, steps[1](ctx))
			}, client.Timeout(10*time.Minute))
			arrive()
		})
	}
	both.Wait()
	if (errs[0] == nil) == (errs[1] == nil) {
		t.Fatalf("want one that gives way: %v", errors.Join(errs[:]...))
	}
	a := wantAborted(t, errors.Join(errs[:]...))
	d, ok := errors.AsType[*txn.Deadlock](a)
	if !ok || !a.Retryable || a.SQLState != "40P01" || len(d.Waits) != 2 {
		t.Errorf("%+v", a)
	}
	return a
}

func (s *shop) pay(ctx context.Context) error {
	_, err := s.bank.ExecContext(ctx, debit, 30)
	return err
}

func (s *shop) deliver(ctx context.Context) error {
	_, err := s.stock.ExecContext(ctx, take, 30)
	return err
}

// MariaDB shows applications nothing of its locks, so the coordinator asks it.
func TestDeadlockWithMariaDBEnds(t *testing.T) {
	s := newShop(t)
	s.meet([2]steps{{s.pay, s.deliver}, {s.deliver, s.pay}})
	s.want(70, 70)
}

// patient lets statements wait for locks for longer than any test.
func patient(c *driversql.Config) {
	c.Params = map[string]string{"innodb_lock_wait_timeout": "3600"}
}

// Another connection cancels the statement of the one that gives way. If all are taken, its own is
// closed first.
func TestDeadlockWithMariaDBEndsWithoutAFreeConnection(t *testing.T) {
	s := newShop(t, patient)
	s.goods.SetMaxOpenConns(2)
	s.meet([2]steps{{s.pay, s.deliver}, {s.deliver, s.pay}})
	s.want(70, 70)
}

// A statement whose context has ended keeps no row locked.
func TestMariaDBStatementEndsWithItsContext(t *testing.T) {
	s := newShop(t, patient)
	holder := openMaria(t)
	tx, err := holder.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tx.Exec(`INSERT INTO goods VALUES ('pears', 1)`); err != nil {
		t.Fatal(err)
	}
	err = s.client.InTx(t.Context(), func(ctx context.Context) error {
		short, cancel := context.WithTimeout(ctx, time.Second/10)
		defer cancel()
		_, err := s.stock.ExecContext(ctx, take, 30)
		if err == nil {
			_, err = s.stock.ExecContext(short, `DELETE FROM goods WHERE id = 'pears'`)
		}
		return err
	})
	if a := wantAborted(t, err); !errors.Is(a, context.DeadlineExceeded) {
		t.Errorf("%v", a)
	}
	var n int
	testmain.Await(t, "the row is free", func() bool {
		err = s.goods.QueryRow(`SELECT n FROM goods WHERE id = 'apples' FOR UPDATE NOWAIT`).Scan(&n)
		return err == nil
	})
	if err := tx.Rollback(); err != nil || n != 100 {
		t.Errorf("%d apples, %v", n, err)
	}
}

// After a restart of the server, its session numbers belong to others.
func TestOnlyTheSessionOfTheBranchIsEnded(t *testing.T) {
	pool := openMaria(t)
	db := sqltx.NewMySQL("stock", pool)
	var conns [2]*sql.Conn
	var branches [2]*xabranch.Branch
	for i := range conns {
		var err error
		if conns[i], err = pool.Conn(t.Context()); err != nil {
			t.Fatal(err)
		}
		defer conns[i].Close()
		branches[i], err = xabranch.Begin(t.Context(), conns[i],
			txn.Name{Log: 7, Seq: txn.Seq(i + 1), Branch: 1}, xabranch.BeginOptions{})
		if err != nil {
			t.Fatal(err)
		}
	}
	sqltx.EndSession(t.Context(), db, branches[0], branches[1].Session())
	if _, err := branches[1].Exec(t.Context(), "DO 1"); err != nil {
		t.Errorf("the session of another branch was ended: %v", err)
	}
	sqltx.EndSession(t.Context(), db, branches[0], branches[0].Session())
	if _, err := branches[0].Exec(t.Context(), "DO 1"); err == nil {
		t.Error("the session was not ended")
	}
	if err := branches[1].Rollback(t.Context()); err != nil {
		t.Error(err)
	}
}

// A called process has prepared its branch, whose session has ended. The transaction has another
// prepared branch, for which no transaction waits.
func TestDeadlockWithPreparedMariaDBEnds(t *testing.T) {
	s := newShop(t)
	if err := maria.Exec(t.Context(), `INSERT INTO stock.goods VALUES ('pears', 100)`); err != nil {
		t.Fatal(err)
	}
	called := func(sql string) func(context.Context) error {
		return func(ctx context.Context) error {
			call, err := client.Carry(ctx)
			if err != nil {
				return err
			}
			votes, err := client.New(s).TakePart(t.Context(), call.ID(), call.Remaining(),
				func(ctx context.Context) error {
					_, err := s.stock.ExecContext(ctx, sql)
					return err
				})
			return call.Done(votes, err)
		}
	}
	s.meet([2]steps{{s.pay, s.deliver}, {func(ctx context.Context) error {
		return errors.Join(called(`UPDATE goods SET n = n - 1 WHERE id = 'pears'`)(ctx),
			called(`UPDATE goods SET n = n - 30 WHERE id = 'apples'`)(ctx))
	}, s.pay}})
}

// Neither of two MariaDB servers knows what the other one does.
func TestDeadlockOfTwoMariaDBServersEnds(t *testing.T) {
	second := testdb.StartMariaDB(t, mariahost.Config{Name: "depot"})
	if err := second.Exec(t.Context(), stock()...); err != nil {
		t.Fatal(err)
	}
	var resources []gaveltest.Resource
	var first [2]func(context.Context) error
	for i, server := range []*mariahost.Server{maria, second} {
		name := []string{"stock", "depot"}[i]
		err := server.Exec(t.Context(), `DELETE FROM stock.goods`,
			`INSERT INTO stock.goods VALUES ('apples', 100)`)
		if err != nil {
			t.Fatal(err)
		}
		r, err := mysql.Open(t.Context(),
			mysql.Config{Name: name, DSN: server.DSN("gavel", "stock")})
		if err != nil {
			t.Fatal(err)
		}
		pool, err := sql.Open("mysql", server.DSN("app", "stock"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := errors.Join(r.Close(), pool.Close()); err != nil {
				t.Error(err)
			}
		})
		resources = append(resources, gaveltest.Of(name, r))
		db := sqltx.NewMySQL(name, pool)
		first[i] = func(ctx context.Context) error {
			_, err := db.ExecContext(ctx, take, 30)
			return err
		}
	}
	g := gaveltest.New(t, resources...)
	a := meet(t, client.New(g), [2]steps{{first[0], first[1]}, {first[1], first[0]}})
	for _, where := range []string{"stock", "depot"} {
		if !strings.Contains(a.Error(), " waits at "+where+" for row 'apples' of stock.goods") {
			t.Error(a)
		}
	}
	g.Settle()
}
