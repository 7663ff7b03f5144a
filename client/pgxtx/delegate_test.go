package pgxtx_test

import (
	"bytes"
	"context"
	"errors"
	"net"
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
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// delegatingBank is a bank with a real coordinator whose transactions leave their decision to
// bank_a, which has the schema of the markers; bank_b has not.
func delegatingBank(t *testing.T) (*banktest.World, *coordinator.Coordinator) {
	t.Helper()
	exec(t, srvA, `TRUNCATE gavel.marker`)
	bk, coord := realBank(t)
	bk.Client = client.New(coord, client.Delegate("bank_a"))
	return bk, coord
}

// gate lets a first packet with a text pass only when something has happened, and counts all of
// them.
type gate struct {
	text string
	// before is called by the first packet, on the goroutine that sends it. Nil: nothing.
	before func()
	passed atomic.Int64
}

type gated struct {
	net.Conn
	g *gate
}

func (c gated) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte(c.g.text)) && c.g.passed.Add(1) == 1 && c.g.before != nil {
		c.g.before()
	}
	return c.Conn.Write(p)
}

func (g *gate) into(c *pgxpool.Config) {
	dial := c.ConnConfig.DialFunc
	c.ConnConfig.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		return gated{conn, g}, err
	}
}

// decision is a text of the packet that decides.
const decision = "INSERT INTO gavel.marker"

// replacePoolA has the delegate's connections pass by way of change.
func replacePoolA(bk *banktest.World, change func(*pgxpool.Config)) {
	bk.PoolA.Close()
	bk.PoolA = newPool(bk.T, srvA, change)
	bk.A = pgxtx.New("bank_a", bk.PoolA)
}

// TestTheDelegateIsNotPrepared, in whatever manner its connection is used.
func TestTheDelegateIsNotPrepared(t *testing.T) {
	for _, mode := range []pgx.QueryExecMode{
		pgx.QueryExecModeCacheStatement, pgx.QueryExecModeExec, pgx.QueryExecModeSimpleProtocol,
	} {
		bk, coord := delegatingBank(t)
		prepares := gate{text: "PREPARE TRANSACTION"}
		replacePoolA(bk, func(c *pgxpool.Config) {
			c.ConnConfig.DefaultQueryExecMode = mode
			prepares.into(c)
		})
		for i, f := range []func(context.Context) error{bk.Transfer, bk.QueueTransfer} {
			var r txn.Result
			if err := bk.Client.InTx(t.Context(), f, client.Report(&r)); err != nil {
				t.Fatal(err)
			}
			bk.WantNow(70-30*i, 130+30*i)
			if r.Plan != txn.PlanDelegate || r.Outcome != txn.OutcomeCommitted ||
				len(r.Pending()) != 0 {
				t.Errorf("%v: reported %+v", mode, r)
			}
			got, err := coord.Outcome(t.Context(), r.ID)
			if err != nil || got.Outcome != txn.OutcomeCommitted {
				t.Errorf("%v: the coordinator says %s: %v", mode, got.Outcome, err)
			}
		}
		if n := prepares.passed.Load(); n != 0 {
			t.Errorf("%v: the delegate was prepared %d times", mode, n)
		}
	}
}

// TestAQueuedDelegateIsOnePacket: what is queued, the marker and COMMIT travel together. Where the
// number of rows matters it must be known before COMMIT is sent.
func TestAQueuedDelegateIsOnePacket(t *testing.T) {
	for _, rows := range []int64{-1, 1} {
		var p packets
		bk, _ := delegatingBank(t)
		replacePoolA(bk, p.into(pgx.QueryExecModeCacheStatement))
		pay := func(ctx context.Context) error {
			if rows > 0 {
				return bk.QueueTransfer(ctx)
			}
			return errors.Join(bk.A.Queue(ctx, debit, 30), bk.B.Queue(ctx, credit, 30))
		}
		for range 2 {
			if err := bk.Client.InTx(t.Context(), pay); err != nil {
				t.Fatal(err)
			}
		}
		before, want := p.all.Load(), int64(1)
		if rows > 0 {
			want++
		}
		if err := bk.Client.InTx(t.Context(), pay); err != nil {
			t.Fatal(err)
		}
		if n := p.all.Load() - before; n != want {
			t.Errorf("counted %v: %d packets, want %d", rows > 0, n, want)
		}
		bk.WantNow(10, 190)
	}
}

// TestADelegatedTransactionRollsBack as a whole, whatever its function has overlooked.
func TestADelegatedTransactionRollsBack(t *testing.T) {
	const debitNobody = `UPDATE acct SET bal = bal - $1 WHERE id = 'nobody'`
	for name, tc := range map[string]struct {
		f     func(context.Context, *banktest.World) error
		at    string
		state string
		err   error
	}{
		"an error that the delegate ignored": {func(ctx context.Context, bk *banktest.World) error {
			_ = bk.Transfer(ctx)
			_, _ = bk.A.Exec(ctx, `INSERT INTO acct VALUES ('alice', 0)`)
			return nil
		}, "bank_a", "23505", nil},
		"an error that another ignored": {func(ctx context.Context, bk *banktest.World) error {
			_ = bk.Transfer(ctx)
			return credits(ctx, bk.B)
		}, "bank_b", "23505", nil},
		"a queued statement of the delegate": {func(ctx context.Context, bk *banktest.World) error {
			return errors.Join(bk.A.Queue(ctx, debit, 1000), bk.B.Queue(ctx, credit, 1000))
		}, "bank_a", "23514", nil},
		"rows of the delegate": {func(ctx context.Context, bk *banktest.World) error {
			return errors.Join(bk.A.QueueExactly(ctx, 1, debitNobody, 30),
				bk.B.Queue(ctx, credit, 30))
		}, "bank_a", "", pgxtx.ErrRows},
		"rows of the delegate, which has begun before": {func(
			ctx context.Context, bk *banktest.World,
		) error {
			_, err := bk.A.Exec(ctx, debit, 10)
			return errors.Join(err, bk.A.QueueExactly(ctx, 1, debitNobody, 30),
				bk.B.Queue(ctx, credit, 30))
		}, "bank_a", "", pgxtx.ErrRows},
		"rows of another": {func(ctx context.Context, bk *banktest.World) error {
			return errors.Join(bk.A.QueueExactly(ctx, 1, debit, 30),
				bk.B.QueueExactly(ctx, 1, creditNobody, 30))
		}, "bank_b", "", pgxtx.ErrRows},
		"a deferred constraint of the delegate": {func(
			ctx context.Context, bk *banktest.World,
		) error {
			_, err := bk.A.Exec(ctx, `INSERT INTO once VALUES (1), (1)`)
			return errors.Join(err, bk.Transfer(ctx))
		}, "bank_a", "23505", nil},
	} {
		t.Run(name, func(t *testing.T) {
			bk, coord := delegatingBank(t)
			e := wantAborted(t, bk.Client.InTx(t.Context(), func(ctx context.Context) error {
				return tc.f(ctx, bk)
			}))
			if e.Resource != tc.at || e.SQLState != tc.state || !errors.Is(e, tc.err) &&
				tc.err != nil {
				t.Errorf("%+v", e)
			}
			r, err := coord.Outcome(t.Context(), e.ID)
			if err != nil || r.Outcome != txn.OutcomeRolledBack {
				t.Errorf("the coordinator says %s: %v", r.Outcome, err)
			}
			if n := markers(t, "true"); n != 0 {
				t.Errorf("%d markers: nobody had to look for one", n)
			}
			awaitNothingPrepared(bk)
			bk.WantNow(100, 100)
		})
	}
}

// TestADelegateFailsWhileTheOthersPrepare, and the error still says why.
func TestADelegateFailsWhileTheOthersPrepare(t *testing.T) {
	const waiting = `SELECT pid FROM pg_stat_activity WHERE wait_event_type = 'Lock'`
	for name, tc := range map[string]struct {
		timeout, state, says string
		meanwhile            func()
	}{
		"a lock that it does not get": {"4s", "55P03", "holds the row", func() {}},
		"a session that is ended": {"30s", "57P01", "lost before COMMIT", func() {
			eventually(t, "the delegate waits", func() bool {
				return scan[int](t, srvA, `SELECT count(*) FROM (`+waiting+`) AS w`) == 1
			})
			exec(t, srvA, `SELECT pg_terminate_backend(pid) FROM (`+waiting+`) AS w`)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bk, _ := delegatingBank(t)
			other, err := newPool(t, srvA).Begin(t.Context())
			if err == nil {
				_, err = other.Exec(t.Context(), `SELECT FROM acct WHERE id = 'alice' FOR UPDATE`)
			}
			if err != nil {
				t.Fatal(err)
			}
			var join sync.WaitGroup
			join.Go(tc.meanwhile)
			e := wantAborted(t, bk.Client.InTx(t.Context(), func(ctx context.Context) error {
				_, err := bk.A.Exec(ctx, `SET LOCAL lock_timeout = '`+tc.timeout+`'`)
				return errors.Join(err, bk.QueueTransfer(ctx))
			}))
			join.Wait()
			if e.Resource != "bank_a" || e.SQLState != tc.state ||
				!strings.Contains(e.Reason, tc.says) {
				t.Errorf("%s, SQLSTATE %q: %v", e.Resource, e.SQLState, e)
			}
			if err := other.Rollback(t.Context()); err != nil {
				t.Error(err)
			}
			awaitNothingPrepared(bk)
			bk.WantNow(100, 100)
		})
	}
}

// saysNever is the kind of the marker that rules a transaction's commit out.
func saysNever(id txn.ID) string { return "decision IS NULL AND txid = '" + id.String() + "'" }

// markers counts those of a kind.
func markers(t *testing.T, kind string) int {
	t.Helper()
	return scan[int](t, srvA, `SELECT count(*) FROM gavel.marker WHERE `+kind)
}

// TestALostDecision is found in the marker, or prevented for ever.
func TestALostDecision(t *testing.T) {
	for _, delivered := range []bool{true, false} {
		for _, ack := range []txn.AckLevel{txn.AckApplied, txn.AckDecided} {
			bk, _ := delegatingBank(t)
			f := &fault{text: decision, delivered: delivered}
			replacePoolA(bk, f.into)
			err := bk.Client.InTx(t.Context(), bk.QueueTransfer, client.Ack(ack))
			if !f.used.Load() {
				t.Error("the line was not cut")
			}
			if delivered && err != nil {
				t.Errorf("committed, and yet %v", err)
			}
			if !delivered {
				wantAborted(t, err)
				awaitNothingPrepared(bk)
				bk.WantNow(100, 100)
				continue
			}
			awaitNothingPrepared(bk) // or rather committed: nothing is left prepared
			bk.WantNow(70, 130)
		}
	}
}

// TestADecisionThatComesTooLate: the coordinator writes its marker while that of the client is on
// its way.
func TestADecisionThatComesTooLate(t *testing.T) {
	for name, tc := range map[string]struct {
		timeout time.Duration
		cause   txn.Cause
		before  func(t *testing.T, coord *coordinator.Coordinator, id txn.ID)
	}{
		"called off": {time.Minute, txn.CauseClient,
			func(t *testing.T, coord *coordinator.Coordinator, id txn.ID) {
				r, err := coord.Rollback(context.Background(), id, "somebody wants it gone")
				if err != nil || r.Outcome != txn.OutcomeRolledBack {
					t.Errorf("the coordinator says %s: %v", r.Outcome, err)
				}
			}},
		"expired": {time.Second, txn.CauseExpired,
			func(t *testing.T, _ *coordinator.Coordinator, id txn.ID) {
				eventually(t, "the coordinator has written its marker", func() bool {
					return markers(t, saysNever(id)) == 1
				})
			}},
	} {
		t.Run(name, func(t *testing.T) {
			bk, coord := delegatingBank(t)
			var id txn.ID
			g := &gate{text: decision, before: func() { tc.before(t, coord, id) }}
			replacePoolA(bk, g.into)
			var err error
			testmain.StageExpiry(t, tc.timeout, func(limit time.Duration) bool {
				err = bk.Client.InTx(t.Context(), func(ctx context.Context) (err error) {
					if err := bk.QueueTransfer(ctx); err != nil {
						return err
					}
					id, err = client.IDFrom(ctx)
					return err
				}, client.Timeout(limit))
				return g.passed.Load() > 0
			})
			if e := wantAborted(t, err); e.ID != id || e.Cause != tc.cause || e.SQLState != "" {
				t.Errorf("%+v", e)
			}
			if tc.cause == txn.CauseClient && !errors.Is(err, pgbranch.ErrDecided) {
				t.Errorf("%v does not say that it was decided before", err)
			}
			if n := markers(t, saysNever(id)); n != 1 {
				t.Errorf("%d markers say never", n)
			}
			awaitNothingPrepared(bk)
			bk.WantNow(100, 100)
		})
	}
}

// TestADelegateElsewhere does not commit: the coordinator would look for its marker in vain.
func TestADelegateElsewhere(t *testing.T) {
	stranger := txn.Identity{System: 1, Database: 2}
	t.Cleanup(func() { exec(t, srvB, `DROP TABLE gavel.marker`) })
	for name, db := range map[string]func(bk *banktest.World) *pgxtx.DB{
		"another database": func(bk *banktest.World) *pgxtx.DB {
			return pgxtx.New("bank_a", bk.PoolB)
		},
		"not the expected one": func(bk *banktest.World) *pgxtx.DB {
			return pgxtx.New("bank_a", bk.PoolA, pgxtx.Expect(stranger))
		},
	} {
		bk, _ := delegatingBank(t)
		exec(t, srvB, strings.Join(pgbranch.MarkerSchema("gavel_owner", "app"), ";"))
		bk.A = db(bk)
		err := bk.Client.InTx(t.Context(), bk.Transfer)
		e := wantAborted(t, err)
		if e.Resource != "bank_a" || !errors.Is(err, pgbranch.ErrIdentity) {
			t.Errorf("%s: %+v", name, e)
		}
		if n := scan[int](t, srvB, `SELECT count(*) FROM gavel.marker`); n != 0 {
			t.Errorf("%s: %d markers where nobody looks for them", name, n)
		}
		awaitNothingPrepared(bk)
		bk.WantNow(100, 100)
	}
}

// elsewhen is a coordinator that has seen the delegate on another timeline.
type elsewhen struct{ client.Decider }

func (d elsewhen) Begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	b, err := d.Decider.Begin(ctx, r)
	for i := range b.Branches {
		if b.Branches[i].Branch == b.Delegate {
			b.Branches[i].At.Timeline++
		}
	}
	return b, err
}

// TestADelegateOnAnotherTimeline commits nothing: the coordinator would ask a server that need not
// have its marker.
func TestADelegateOnAnotherTimeline(t *testing.T) {
	bk, coord := delegatingBank(t)
	bk.Client = client.New(elsewhen{coord}, client.Delegate("bank_a"))
	err := bk.Client.InTx(t.Context(), bk.Transfer)
	if e := wantAborted(t, err); e.Resource != "bank_a" || !errors.Is(err, pgbranch.ErrTimeline) {
		t.Errorf("%+v", e)
	}
	awaitNothingPrepared(bk)
	bk.WantNow(100, 100)
}

// TestWithoutMarkersTheCoordinatorDecides, as if nobody had asked it to leave the decision.
func TestWithoutMarkersTheCoordinatorDecides(t *testing.T) {
	bk, _ := delegatingBank(t)
	var r txn.Result
	err := bk.Client.InTx(t.Context(), bk.Transfer, client.Delegate("bank_b"), client.Report(&r))
	if err != nil || r.Plan != txn.PlanClassic {
		t.Errorf("reported plan %s: %v", r.Plan, err)
	}
	bk.WantNow(70, 130)
}

// TestADelegateThatOnlyRead decides all the same, and so does one that used what PostgreSQL cannot
// prepare.
func TestADelegateThatOnlyRead(t *testing.T) {
	for name, sql := range map[string]string{
		"a query": `SELECT 1`, "a temporary table": `CREATE TEMPORARY TABLE passing (id int)`,
	} {
		bk, _ := delegatingBank(t)
		var r txn.Result
		err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
			_, err := bk.A.Exec(ctx, sql)
			return errors.Join(err, bk.Credit(ctx))
		}, client.Report(&r))
		if err != nil || r.Plan != txn.PlanDelegate {
			t.Errorf("%s: reported plan %s: %v", name, r.Plan, err)
		}
		bk.WantNow(100, 130)
	}
}

// TestADelegateThatTheServerForgot: a connection whose statements were deallocated rolls back once,
// and is replaced.
func TestADelegateThatTheServerForgot(t *testing.T) {
	bk, _ := delegatingBank(t)
	if err := bk.Client.InTx(t.Context(), bk.QueueTransfer); err != nil {
		t.Fatal(err)
	}
	for _, conn := range bk.PoolA.AcquireAllIdle(t.Context()) {
		_, err := conn.Conn().PgConn().Exec(t.Context(), "DEALLOCATE ALL").ReadAll()
		if err != nil {
			t.Error(err)
		}
		conn.Release()
	}
	if e := wantAborted(t, bk.Client.InTx(t.Context(), bk.QueueTransfer)); e.SQLState != "26000" {
		t.Errorf("%v", e)
	}
	if err := bk.Client.InTx(t.Context(), bk.QueueTransfer); err != nil {
		t.Error(err)
	}
	bk.WantNow(40, 160)
}

// TestPreparedElsewhere: a branch at the wrong database fails before the delegate decides.
func TestPreparedElsewhere(t *testing.T) {
	bk, _ := delegatingBank(t)
	bk.B = pgxtx.New("bank_b", bk.PoolA)
	err := bk.Client.InTx(t.Context(), bk.Transfer)
	if e := wantAborted(t, err); e.Resource != "bank_b" || e.Cause != txn.CauseIdentity {
		t.Errorf("%+v", e)
	}
	awaitNothingPrepared(bk)
	if n := scan[int](t, srvA, `SELECT sum(bal) FROM acct`); n != 200 {
		t.Errorf("the accounts of one bank sum up to %d", n)
	}
}
