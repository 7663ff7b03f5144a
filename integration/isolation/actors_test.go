//go:build integration || soak

package isolation_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

const (
	// x and y are rows of the table cell that start at 0. Even rows are at a, and odd rows at b.
	x, y = 0, 1
	// unread is the result of a statement that has failed, or has not run.
	unread = -1
)

func databaseOf(row int) string { return []string{"a", "b"}[row%2] }

// schedule runs the statements of several transactions in a fixed order, without retries.
type schedule struct {
	*play
	queryRow func(ctx context.Context, database, sql string, args ...any) pgx.Row
	actors   []*actor
}

func newSchedule(p *play) *schedule {
	p.exec("a", `DELETE FROM cell; INSERT INTO cell VALUES (0, 0)`)
	p.exec("b", `DELETE FROM cell; INSERT INTO cell VALUES (1, 0)`)
	return &schedule{play: p,
		queryRow: func(ctx context.Context, database, sql string, args ...any) pgx.Row {
			return p.dbs[database].QueryRow(ctx, sql, args...)
		}}
}

// actor is one transaction of a schedule.
type actor struct {
	s     *schedule
	steps chan func(context.Context) error
	// finish lets the transaction's function return after its steps.
	finish func()
	pids   [2]atomic.Uint32
	ended  chan struct{}
	err    error
}

var errRollback = errors.New("the schedule rolls back")

func (s *schedule) begin(options ...client.Option) *actor {
	a := &actor{s: s, steps: make(chan func(context.Context) error, 16), ended: make(chan struct{})}
	a.finish = sync.OnceFunc(func() { close(a.steps) })
	s.t.Cleanup(a.finish)
	s.actors = append(s.actors, a)
	ctx := s.t.Context()
	for i := range a.pids {
		ctx = context.WithValue(ctx, beforeConnection(databaseOf(i)), func(conn *pgx.Conn) {
			a.pids[i].CompareAndSwap(0, conn.PgConn().PID())
		})
	}
	s.background.Go(func() {
		defer close(a.ended)
		a.err = s.client.InTx(ctx, func(ctx context.Context) error {
			for step := range a.steps {
				if err := step(ctx); err != nil {
					return err
				}
			}
			return nil
		}, append(options, s.options...)...)
	})
	a.do(func(context.Context) error { return nil })
	return a
}

// do returns when the step is done, or the transaction has ended or waits for a lock.
func (a *actor) do(step func(context.Context) error) {
	done := make(chan struct{})
	a.steps <- func(ctx context.Context) error {
		err := step(ctx)
		if err == nil {
			close(done)
		}
		return err
	}
	a.await(done)
}

func (a *actor) await(done <-chan struct{}) {
	const isBlocked = `SELECT pg_blocking_pids($1) <> '{}'`
	testmain.Await(a.s.t, "a step is done or blocked", func() bool {
		select {
		case <-done:
		case <-a.ended:
		case <-time.After(10 * time.Millisecond):
			return a.s.isTrue("a", isBlocked, a.pids[0].Load()) ||
				a.s.isTrue("b", isBlocked, a.pids[1].Load())
		}
		return true
	})
}

// query runs at the database of a row. If the statement can block, read its result only after end.
func (a *actor) query(row int, sql string, args ...any) *int {
	n := new(unread)
	a.do(func(ctx context.Context) error {
		return a.s.queryRow(ctx, databaseOf(row), sql, args...).Scan(n)
	})
	return n
}

func (a *actor) get(row int) *int { return a.query(row, `SELECT n FROM cell WHERE id = $1`, row) }

func (a *actor) set(row, n int) {
	a.query(row, `UPDATE cell SET n = $2 WHERE id = $1 RETURNING n`, row, n)
}

func (a *actor) setBoth(n int) {
	a.set(x, n)
	a.set(y, n)
}

func (a *actor) insert(row, n int) {
	a.query(row, `INSERT INTO cell VALUES ($1, $2) RETURNING n`, row, n)
}

// count and remove apply to all rows with the value n at the database of a row.
func (a *actor) count(row, n int) *int {
	return a.query(row, `SELECT count(*) FROM cell WHERE n = $1`, n)
}

func (a *actor) remove(row, n int) *int {
	return a.query(row, `WITH gone AS (DELETE FROM cell WHERE n = $1 RETURNING id)
		SELECT count(*) FROM gone`, n)
}

func (a *actor) commit() {
	a.finish()
	a.await(nil)
}

func (a *actor) rollBack() { a.do(func(context.Context) error { return errRollback }) }

// commitHalf sets both rows to 1. The commit is applied at a, and at b only by apply.
func (s *schedule) commitHalf() (apply func()) {
	p, hold := s.begin(), s.holdCommits("b")
	p.setBoth(1)
	p.finish()
	testmain.Await(s.t, "the commit is applied only at a", func() bool {
		return hold.isHolding() && s.hasValue(x, 1)
	})
	return func() {
		hold.release()
		<-p.ended
	}
}

// end waits for all transactions, and reports whether none had a conflict.
func (s *schedule) end() bool {
	s.awaitApplied()
	conflicts := 0
	for _, a := range s.actors {
		if isConflict(a.err) {
			conflicts++
		} else if a.err != nil && !errors.Is(a.err, errRollback) {
			s.t.Error(a.err)
		}
	}
	if conflicts == len(s.actors) {
		s.t.Error("no transaction has committed")
	}
	return conflicts == 0
}

func (s *schedule) hasValue(row, n int) bool {
	return s.isTrue(databaseOf(row), `SELECT n = $2 FROM cell WHERE id = $1`, row, n)
}
