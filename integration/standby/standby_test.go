//go:build integration || soak

package standby

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// world is a coordinator with bank, the primary, orders, an embedded store, and reports, a standby.
type world struct {
	*gaveltest.Gavel
	t       *testing.T
	standby *pghost.Server
}

func newWorld(t *testing.T) *world {
	t.Helper()
	standby := testdb.StartPostgres(t, pghost.Config{Name: "reports", StandbyOf: primary})
	bank, err := postgres.Open(t.Context(), postgres.Config{
		Name: "bank", DSN: dsn(primary, "gavel"), OwnerRole: "gavel_owner"})
	if err != nil {
		t.Fatal(err)
	}
	reports, err := postgres.NewReadOnly(postgres.Config{
		Name: "reports", DSN: dsn(standby, "gavel")})
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range []participant.Closer{bank, reports} {
		t.Cleanup(func() {
			if err := r.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	return &world{t: t, standby: standby,
		Gavel: gaveltest.New(t, gaveltest.Of("bank", bank), gaveltest.Of("reports", reports),
			gaveltest.KV("orders"))}
}

// balance is that of a server, as a superuser sees it.
func balance(t *testing.T, s *pghost.Server) (n int) {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), s.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(context.Background())
	if err := conn.QueryRow(t.Context(), balanceSQL).Scan(&n); err != nil {
		t.Fatal(err)
	}
	return n
}

// order reads a balance at reports, and writes at two other places.
func (w *world) order(bank, reports database, key string) error {
	return client.New(w).InTx(w.t.Context(), func(ctx context.Context) error {
		if _, err := reports.balance(ctx); err != nil {
			return err
		}
		if err := bank.add(ctx, 1); err != nil {
			return err
		}
		return w.Store("orders").Put(ctx, key, []byte("1"))
	})
}

// overdraw writes at reports too.
func (w *world) overdraw(bank, reports database) error {
	return client.New(w).InTx(w.t.Context(), func(ctx context.Context) error {
		if err := bank.add(ctx, 1); err != nil {
			return err
		}
		return reports.add(ctx, 1)
	})
}

// refused wants a rollback because of a write at reports.
func (w *world) refused(kind string, err error, says string) {
	w.t.Helper()
	a, ok := errors.AsType[*client.AbortedError](err)
	if !ok || a.Resource != "reports" || a.SQLState != "25006" || a.Retryable ||
		!strings.Contains(err.Error(), says) {
		w.t.Errorf("%s: %v (%+v), want it to say: %s", kind, err, a, says)
	}
}

// TestReadAtStandby: a transaction reads at a standby, and commits what it writes elsewhere. A
// write at the standby rolls all of it back. Its promotion changes neither.
func TestReadAtStandby(t *testing.T) {
	w := newWorld(t)
	bank, reports := kinds(t, "bank", primary), kinds(t, "reports", w.standby)
	check := func(says string) {
		t.Helper()
		for kind := range bank {
			before := balance(t, primary)
			if err := w.order(bank[kind], reports[kind], kind); err != nil {
				t.Errorf("%s: %v", kind, err)
			}
			w.refused(kind, w.overdraw(bank[kind], reports[kind]), says)
			w.Settle()
			if got := balance(t, primary); got != before+1 || w.Value("orders", kind) != "1" {
				t.Errorf("%s: the balance is %d, and was %d", kind, got, before)
			}
		}
	}
	check("in a read-only transaction")
	if err := w.standby.Promote(t.Context()); err != nil {
		t.Fatal(err)
	}
	was := balance(t, w.standby)
	check("resource reports is read-only (gavel_read_only), and this transaction wrote there")
	w.Restart()
	check("resource reports is read-only (gavel_read_only), and this transaction wrote there")
	if now := balance(t, w.standby); now != was {
		t.Errorf("the balance at the promoted standby is %d, and was %d", now, was)
	}
}

// TestPoolThatOnlyReads: a transaction that uses one database alone never calls the coordinator.
// Its pool refuses to write, also once the standby is a primary.
func TestPoolThatOnlyReads(t *testing.T) {
	w := newWorld(t)
	if err := w.standby.Promote(t.Context()); err != nil {
		t.Fatal(err)
	}
	was := balance(t, w.standby)
	for kind, reports := range kinds(t, "reports", w.standby, pgxtx.ReadOnly(), sqltx.ReadOnly()) {
		err := client.New(w).InTx(t.Context(), func(ctx context.Context) error {
			_, err := reports.balance(ctx)
			return errors.Join(err, reports.add(ctx, 1))
		})
		w.refused(kind, err, "in a read-only transaction")
	}
	if now := balance(t, w.standby); now != was {
		t.Errorf("the balance is %d, and was %d", now, was)
	}
}

// calling has the primary able to call other databases, so that a SELECT may write there. The
// function uses a foreign table.
const calling = `CREATE FOREIGN DATA WRAPPER others;
	CREATE SERVER other FOREIGN DATA WRAPPER others;
	CREATE TABLE parts (n int) PARTITION BY LIST (n);
	CREATE FOREIGN TABLE part PARTITION OF parts FOR VALUES IN (1) SERVER other;
	GRANT SELECT ON parts TO app;
	CREATE FUNCTION use_part() RETURNS int LANGUAGE plpgsql AS $$ BEGIN
		LOCK TABLE parts IN ACCESS SHARE MODE; RETURN 1; END $$`

// TestStandbyThatCallsOthers: what it could do elsewhere keeps no transaction from reading at a
// standby, unless the transaction has used a foreign table.
func TestStandbyThatCallsOthers(t *testing.T) {
	run := func(sql string) {
		t.Helper()
		if err := primary.Exec(context.Background(), "postgres", sql); err != nil {
			t.Fatal(err)
		}
	}
	run(calling)
	defer run(`DROP FUNCTION use_part; DROP TABLE parts; DROP FOREIGN DATA WRAPPER others CASCADE`)
	w := newWorld(t)
	bank := kinds(t, "bank", primary)
	reports := kinds(t, "reports", w.standby, pgxtx.ReadOnly(), sqltx.ReadOnly())
	check := func() {
		t.Helper()
		for kind := range bank {
			if err := w.order(bank[kind], reports[kind], kind); err != nil {
				t.Errorf("%s: %v", kind, err)
			}
			err := client.New(w).InTx(t.Context(), func(ctx context.Context) error {
				return errors.Join(bank[kind].add(ctx, 1), w.Store("orders").Put(ctx, kind, nil),
					reports[kind].call(ctx))
			})
			w.refused(kind, err, "resource reports is read-only")
		}
	}
	check()
	if err := w.standby.Promote(t.Context()); err != nil {
		t.Fatal(err)
	}
	check()
}

// byHand writes at a server, and prepares that as a branch.
func (w *world) byHand(s *pghost.Server, b txn.Enlisted, write string) {
	w.t.Helper()
	conn, err := pgx.Connect(w.t.Context(), dsn(s, "app"))
	if err != nil {
		w.t.Fatal(err)
	}
	_, err = conn.Exec(w.t.Context(), `BEGIN; `+write+`;
		SET LOCAL ROLE gavel_owner; PREPARE TRANSACTION '`+b.Name.String()+`'`)
	if err := errors.Join(err, conn.Close(w.t.Context())); err != nil {
		w.t.Fatal(err)
	}
}

// TestClientWithoutSDK: a client that prepares by any driver is told where it may not, and sends no
// vote for that branch. One that does so all the same, at a promoted standby, commits nothing.
func TestClientWithoutSDK(t *testing.T) {
	w := newWorld(t)
	commit := func(stray bool, votes ...txn.BranchVote) txn.Result {
		t.Helper()
		begun, err := w.Begin(t.Context(), txn.BeginRequest{Resources: []string{"bank", "reports"}})
		if err != nil {
			t.Fatal(err)
		}
		if begun.Branches[0].ReadOnly || !begun.Branches[1].ReadOnly {
			t.Errorf("begun as %+v", begun.Branches)
		}
		w.byHand(primary, begun.Branches[0], `UPDATE acct SET bal = bal + 1`)
		if stray {
			// It keeps its locks, so that it takes none that the next one needs.
			w.byHand(w.standby, begun.Branches[1], `SELECT pg_current_xact_id()`)
		}
		r, err := w.Commit(t.Context(), txn.CommitRequest{ID: begun.ID, Votes: votes})
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	before := balance(t, primary)
	if r := commit(false); r.Outcome != txn.OutcomeCommitted {
		t.Errorf("%+v", r)
	}
	if err := w.standby.Promote(t.Context()); err != nil {
		t.Fatal(err)
	}
	yes := txn.BranchVote{Branch: 2, Vote: txn.VoteYes, Evidence: txn.Evidence{XID: 1000}}
	for _, r := range []txn.Result{commit(true), commit(true, yes)} {
		if r.Outcome != txn.OutcomeRolledBack || r.Cause != txn.CauseVotedNo ||
			r.Resource != "reports" || !strings.Contains(r.Reason, "transactions only read at") {
			t.Errorf("%+v", r)
		}
	}
	w.Settle()
	if got := balance(t, primary); got != before+1 {
		t.Errorf("the balance is %d, and was %d", got, before)
	}
}
