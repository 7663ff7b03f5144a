//go:build integration || soak

package system

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// chosenSchema has a deferred trigger that records its role, and a foreign table. A row in
	// again has a trigger that defers the first trigger once more, so COMMIT fires it.
	chosenSchema = `CREATE TABLE note (text text);
		CREATE TABLE once (id int UNIQUE DEFERRABLE INITIALLY DEFERRED);
		CREATE TABLE late (id int);
		CREATE FUNCTION note_role() RETURNS trigger LANGUAGE plpgsql AS
			'BEGIN INSERT INTO note VALUES (current_user); RETURN NULL; END';
		CREATE CONSTRAINT TRIGGER late AFTER INSERT ON late DEFERRABLE INITIALLY DEFERRED
			FOR EACH ROW EXECUTE FUNCTION note_role();
		CREATE TABLE again (id int);
		CREATE FUNCTION defer_again() RETURNS trigger LANGUAGE plpgsql AS
			'BEGIN SET CONSTRAINTS late DEFERRED; INSERT INTO late VALUES (1); RETURN NULL; END';
		CREATE CONSTRAINT TRIGGER again AFTER INSERT ON again DEFERRABLE INITIALLY DEFERRED
			FOR EACH ROW EXECUTE FUNCTION defer_again();
		CREATE ROLE tenant; GRANT tenant TO app; GRANT ALL ON note, late, again TO tenant;
		CREATE EXTENSION postgres_fdw;
		DO $$BEGIN EXECUTE format('CREATE SERVER self FOREIGN DATA WRAPPER postgres_fdw
			OPTIONS (host %L, port %L, dbname %L)', current_setting('unix_socket_directories'),
			current_setting('port'), current_database()); END$$;
		CREATE USER MAPPING FOR app SERVER self OPTIONS (user 'app', password_required 'false');
		CREATE FOREIGN TABLE remote_note (text text) SERVER self OPTIONS (table_name 'note')`

	noteSQL = `INSERT INTO note VALUES ('x')`
)

// execFunc runs a statement in the transaction of ctx.
type execFunc func(ctx context.Context, sql string) error

// chosenWorld has the delegate main, whose server has no slots, and the resource other.
type chosenWorld struct {
	*rig.Rig
	*coordinator.Coordinator
	main, other *rig.Database
	client      *client.Client
	// beforeMarker runs once, between a grant and its marker.
	beforeMarker func(txn.ID, *txn.Grant)
}

func newChosenWorld(t *testing.T, standby rig.StandbyKind) *chosenWorld {
	r := rig.New(t, rig.Config{Databases: []rig.DatabaseConfig{
		{Name: "main", Private: true, Standby: standby, Schema: []string{chosenSchema}},
		{Name: "other", Socket: true, Schema: []string{`CREATE TABLE note (text text)`}}}})
	w := &chosenWorld{Rig: r, main: r.Databases[0], other: r.Databases[1]}
	must(t, w.main.ChooseWithoutSlots(t.Context()))
	c, err := r.OpenEmbedded(t.Context())
	must(t, err)
	must(t, rig.AwaitResources(t.Context(), c, r.Names()...))
	w.Coordinator, w.client = c.Coordinator, client.New(w)
	return w
}

// Commit implements client.Decider.
func (w *chosenWorld) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	result, err := w.Coordinator.Commit(ctx, r)
	if hook := w.beforeMarker; hook != nil && result.Grant != nil {
		w.beforeMarker = nil
		hook(r.ID, result.Grant)
	}
	return result, err
}

func execAt(db *pgxtx.DB) execFunc {
	return func(ctx context.Context, sql string) error {
		_, err := db.Exec(ctx, sql)
		return err
	}
}

// listDrivers returns each way to run a statement at main.
func (w *chosenWorld) listDrivers(t *testing.T) map[string]execFunc {
	pooler := testdb.StartPgbouncer(t, w.main.Server(), map[string]string{
		"main": "dbname=" + w.main.Database + " user=app pool_mode=transaction pool_size=2"})
	pooled, err := pgxpool.New(t.Context(), "postgres://app@"+pooler+"/main")
	must(t, err)
	t.Cleanup(pooled.Close)
	pool := stdlib.OpenDB(*w.main.Pool.Config().ConnConfig)
	closeOnCleanup(t, pool)
	db := sqltx.New("main", pool, sqltx.PostgreSQL)
	return map[string]execFunc{
		"pgxtx": execAt(w.main.Tx), "pgbouncer": execAt(pgxtx.New("main", pooled)),
		"queue": func(ctx context.Context, sql string) error { return w.main.Tx.Queue(ctx, sql) },
		"sqltx": func(ctx context.Context, sql string) error {
			_, err := db.ExecContext(ctx, sql)
			return err
		},
	}
}

// chosenCase is a transaction that runs atMain and then atOther.
type chosenCase struct {
	name            string
	atMain, atOther []string
	options         []client.Option
	// notes has the rows of both databases afterwards. plan applies to a commit, and state and
	// says to a rollback.
	notes       string
	plan        txn.Plan
	state, says string
	// wantRetryable is checked if it is set.
	wantRetryable *bool
}

func (w *chosenWorld) run(t *testing.T, exec execFunc, c chosenCase) (r txn.Result, err error) {
	err = w.client.InTx(t.Context(), func(ctx context.Context) (err error) {
		for _, sql := range c.atMain {
			err = errors.Join(err, exec(ctx, sql))
		}
		for _, sql := range c.atOther {
			err = errors.Join(err, execAt(w.other.Tx)(ctx, sql))
		}
		return err
	}, append([]client.Option{client.Report(&r)}, c.options...)...)
	return r, err
}

// check runs c, compares its result, and empties the tables.
func (w *chosenWorld) check(t *testing.T, exec execFunc, c chosenCase) {
	t.Helper()
	result, err := w.run(t, exec, c)
	a, isAborted := errors.AsType[*client.AbortedError](err)
	switch {
	case c.says == "" && (err != nil || result.Plan != c.plan):
		t.Errorf("plan %s and error %v, want a commit with plan %s", result.Plan, err, c.plan)
	case c.says != "" && (!isAborted || a.SQLState != c.state ||
		!strings.Contains(a.Error(), c.says)):
		t.Errorf("error %v, want a rollback with SQLSTATE %q that says %q", err, c.state, c.says)
	case c.wantRetryable != nil && a.Retryable != *c.wantRetryable:
		t.Errorf("%v: retryable is %v", a, a.Retryable)
	}
	w.wantNotes(t, c.notes)
}

func (w *chosenWorld) wantNotes(t *testing.T, want string) {
	t.Helper()
	must(t, w.AwaitNothingPrepared(t.Context()))
	const takeSQL = `WITH gone AS (DELETE FROM note RETURNING text)
		SELECT coalesce(string_agg(text, ','), '') FROM gone`
	got := rig.Value[string](t, w.main, takeSQL) + "/" + rig.Value[string](t, w.other, takeSQL)
	if got != want {
		t.Errorf("the notes are %q, want %q", got, want)
	}
}

func (w *chosenWorld) listCases(key string) []chosenCase {
	const (
		mustPrepare = "main is the delegate, but this transaction must prepare it, because "
		restart     = ": prepared transactions are switched off; set max_prepared_transactions"
		delegate    = txn.PlanDelegate
	)
	note, read := []string{noteSQL}, []string{"SELECT FROM note"}
	with := func(options ...client.Option) []client.Option { return options }
	return []chosenCase{
		{name: "two writers", atMain: note, atOther: note, notes: "x/x", plan: delegate},
		{name: "no intent", atMain: note, atOther: note, notes: "x/x", plan: delegate,
			options: with(client.Ack(txn.AckDecided))},
		{name: "work that cannot be prepared", atOther: note, notes: "x/x", plan: delegate,
			atMain: []string{noteSQL, "NOTIFY jobs", "CREATE TEMP TABLE t () ON COMMIT DROP"}},
		{name: "a key", atMain: note, notes: "x/", plan: delegate,
			options: with(client.IdempotencyKey(key, nil))},
		{name: "one writer", atMain: note, atOther: read, notes: "x/", plan: txn.PlanOnePhase,
			options: with(client.Uses("main", "other"))},
		{name: "a reader beside a foreign data wrapper", atMain: read, atOther: note, notes: "/x",
			plan: delegate},
		{name: "read-only", atMain: []string{"SET TRANSACTION READ ONLY"}, atOther: note,
			notes: "/x", plan: txn.PlanClassic},
		{name: "another role", atOther: note, notes: "tenant/x", plan: delegate,
			atMain: []string{"SET LOCAL ROLE tenant", "INSERT INTO late VALUES (1)"}},
		{name: "locally serializable", atMain: note, atOther: note, notes: "x/x", plan: delegate,
			options: with(client.Isolation(client.Serializable))},
		{name: "global read committed", atMain: note, atOther: read, notes: "x/", plan: delegate,
			options: with(client.GlobalIsolation(client.ReadCommitted))},
		{name: "a deferred constraint", atMain: []string{"INSERT INTO once VALUES (1), (1)"},
			atOther: note, notes: "/", state: "23505", says: "once_id_key"},
		{name: "a foreign table", atMain: []string{"INSERT INTO remote_note VALUES ('x')"},
			atOther: note, notes: "/", state: "0A000", says: "has used a foreign table"},
		{name: "a foreign table alone", atMain: []string{"INSERT INTO remote_note VALUES ('x')"},
			notes: "x/", plan: txn.PlanOnePhase},
		{name: "NOTIFY elsewhere", atMain: note, atOther: []string{noteSQL, "NOTIFY jobs"},
			notes: "/", state: "0A000", says: "gavel init --delegate"},
		{name: "PlanClassic", atMain: note, atOther: note, notes: "/", state: "55000",
			options: with(client.Plan(txn.PlanClassic)),
			says:    mustPrepare + "the transaction has PlanClassic" + restart},
		{name: "globally serializable", atMain: note, atOther: note, notes: "/", state: "55000",
			options: with(client.GlobalIsolation(client.Serializable)),
			says:    mustPrepare + "the transaction is globally serializable" + restart},
		{name: "read-only after a write", atMain: []string{noteSQL, "SET TRANSACTION READ ONLY"},
			atOther: note, notes: "/", state: "55000", says: mustPrepare + "it is read-only"},
	}
}

func TestChosenDelegateWithoutSlots(t *testing.T) {
	t.Parallel()
	w := newChosenWorld(t, rig.NoStandby)
	for driver, exec := range w.listDrivers(t) {
		for _, c := range w.listCases(driver) {
			t.Run(driver+"/"+c.name, func(t *testing.T) { w.check(t, exec, c) })
		}
	}
	for name, test := range map[string]func(*testing.T){
		"cursor": w.testCursorAtForeignTable, "outbox": w.testOutboxIsWoken, "calls": w.testCalls,
		"explicit": w.testExplicitDelegateWins, "stale grant": w.testStaleGrants,
		"conflict": w.testConflictAtCommit, "lock": w.testNamedLock, "group": w.testGroup,
	} {
		t.Run(name, test)
	}
	must(t, w.main.Exec(t.Context(), "DROP EXTENSION postgres_fdw CASCADE"))
	w.main.Pool.Reset()
	t.Run("readers", w.testReaders)
	t.Run("role at COMMIT", w.testCommitKeepsRole)
	t.Run("two choices", w.testSmallestNameDecides)
}

func (w *chosenWorld) testSmallestNameDecides(t *testing.T) {
	must(t, w.other.Choose(t.Context()))
	testmain.Await(t, "the coordinator has the second choice", func() bool {
		all, err := w.Resources(t.Context())
		return err == nil && all[1].Description.ShouldDelegate
	})
	c := writeBoth()
	c.notes, c.plan = "x/x", txn.PlanDelegate
	w.check(t, execAt(w.main.Tx), c)
	c.atOther, c.notes, c.state = []string{noteSQL, "NOTIFY jobs"}, "/", "0A000"
	c.says = "other is the delegate, but this transaction must prepare it, because main is"
	w.check(t, execAt(w.main.Tx), c)
}

func writeBoth() chosenCase {
	return chosenCase{atMain: []string{noteSQL}, atOther: []string{noteSQL}}
}

func (w *chosenWorld) listen(t *testing.T, channel string) *pgx.Conn {
	conn, err := pgx.Connect(t.Context(), w.main.AdminURL())
	must(t, err)
	t.Cleanup(func() { must(t, conn.Close(context.Background())) })
	_, err = conn.Exec(t.Context(), "LISTEN "+channel)
	must(t, err)
	return conn
}

func awaitNotification(t *testing.T, conn *pgx.Conn) {
	ctx, cancel := context.WithTimeout(t.Context(), testmain.Timeout)
	defer cancel()
	_, err := conn.WaitForNotification(ctx)
	must(t, err)
}

func (w *chosenWorld) testReaders(t *testing.T) {
	conn, exec := w.listen(t, "jobs"), execAt(w.main.Tx)
	c := chosenCase{atMain: []string{"SELECT pg_notify('jobs', '')"}, atOther: []string{noteSQL},
		notes: "/x", plan: txn.PlanOnePhase}
	w.check(t, exec, c)
	awaitNotification(t, conn)

	c.atMain, c.notes, c.state, c.says = []string{"SELECT"}, "/", "55000", "because it only read"
	c.options = []client.Option{client.GlobalIsolation(client.ReadCommitted)}
	w.check(t, exec, c)
	c.atOther, c.says, c.plan = c.atMain, "", txn.PlanNone
	w.check(t, exec, c)

	// The client takes a SET for a write, until it has asked the server.
	c.atMain, c.plan = []string{"SET TRANSACTION READ ONLY", "SELECT"}, txn.PlanClassic
	w.check(t, exec, c)
	c.atOther, c.says = []string{noteSQL}, "because it is read-only"
	w.check(t, exec, c)
}

// testCommitKeepsRole has a cursor and a trigger that run at COMMIT, after the marker.
func (w *chosenWorld) testCommitKeepsRole(t *testing.T) {
	must(t, w.main.Exec(t.Context(), `CREATE FUNCTION note_user() RETURNS void LANGUAGE sql
		AS 'INSERT INTO note VALUES (current_user)'`))
	defer w.main.Pool.Reset()
	for _, sql := range []string{
		"DECLARE held CURSOR WITH HOLD FOR SELECT note_user()", "INSERT INTO again VALUES (1)",
	} {
		w.check(t, execAt(w.main.Tx), chosenCase{atOther: []string{noteSQL}, notes: "tenant/x",
			atMain: []string{"SET LOCAL ROLE tenant", sql}, plan: txn.PlanDelegate})
	}

	// The late check of a fence also saves a role, which the marker must not restore.
	lock, err := w.client.Lock(t.Context(), "role")
	must(t, err)
	defer lock.Unlock()
	must(t, w.client.InTx(lock.Context(), func(ctx context.Context) error {
		exec := execAt(w.main.Tx)
		return errors.Join(exec(ctx, "SET LOCAL ROLE tenant"), exec(ctx, "LOCK note IN SHARE MODE"),
			exec(ctx, "SELECT"), exec(ctx, "SET LOCAL ROLE NONE"),
			exec(ctx, "DECLARE late CURSOR WITH HOLD FOR SELECT note_user()"),
			execAt(w.other.Tx)(ctx, noteSQL))
	}, client.Isolation(client.RepeatableRead)))
	w.wantNotes(t, "app/x")
}

// testCursorAtForeignTable has a cursor that first uses a foreign table at COMMIT, after the check.
func (w *chosenWorld) testCursorAtForeignTable(t *testing.T) {
	must(t, w.main.Exec(t.Context(), `CREATE FUNCTION note_remotely() RETURNS void LANGUAGE plpgsql
		AS 'BEGIN INSERT INTO remote_note VALUES (1); END'`))
	defer w.main.Pool.Reset()
	c := writeBoth()
	c.atMain = append(c.atMain, "DECLARE writer CURSOR WITH HOLD FOR SELECT note_remotely()")
	c.notes, c.state, c.says = "/", "25006", "read-only transaction"
	w.check(t, execAt(w.main.Tx), c)

	c.atMain[1] = "DECLARE reader CURSOR WITH HOLD FOR SELECT FROM note"
	c.notes, c.says, c.plan = "x/x", "", txn.PlanDelegate
	w.check(t, execAt(w.main.Tx), c)
}

func (w *chosenWorld) testOutboxIsWoken(t *testing.T) {
	conn := w.listen(t, "gavel_outbox")
	w.check(t, execAt(w.main.Tx), chosenCase{atOther: []string{noteSQL}, notes: "/x",
		atMain: []string{"SELECT gavel.pg_notify('jobs', '')"}, plan: txn.PlanDelegate})
	awaitNotification(t, conn)
}

// testCalls writes at one database, and calls a service that writes at the other.
func (w *chosenWorld) testCalls(t *testing.T) {
	run := func(own, called *rig.Database) error {
		return w.client.InTx(t.Context(), func(ctx context.Context) error {
			call, err := client.Carry(ctx)
			if err != nil {
				return err
			}
			votes, err := w.client.TakePart(t.Context(), call.ID(), 0,
				func(ctx context.Context) error { return execAt(called.Tx)(ctx, noteSQL) })
			return errors.Join(err, call.Done(votes, nil), execAt(own.Tx)(ctx, noteSQL))
		})
	}
	must(t, run(w.main, w.other))
	w.wantNotes(t, "x/x")
	if err := run(w.other, w.main); !strings.Contains(fmt.Sprint(err), "to a called service") {
		t.Errorf("a part at the delegate has the error %v", err)
	}
	w.wantNotes(t, "/")
}

func (w *chosenWorld) testExplicitDelegateWins(t *testing.T) {
	c := writeBoth()
	c.options, c.notes = []client.Option{client.Delegate("other")}, "/"
	c.state, c.says = "55000", "because other is the transaction's delegate"
	w.check(t, execAt(w.main.Tx), c)
	w.check(t, execAt(w.main.Tx), chosenCase{atOther: []string{noteSQL}, notes: "x/x",
		atMain: []string{"INSERT INTO remote_note VALUES ('x')"}, plan: txn.PlanDelegate,
		options: []client.Option{client.Delegate("main")}})
}

func (w *chosenWorld) testStaleGrants(t *testing.T) {
	for _, row := range []struct {
		state, says string
		isRetryable bool
		edit        func(txn.ID, *txn.Grant)
	}{
		{"40001", "on another timeline", true, func(_ txn.ID, g *txn.Grant) { g.At.Timeline++ }},
		{"", "another database", false, func(_ txn.ID, g *txn.Grant) { g.At.Identity.Database++ }},
		{"", "was decided before", false, func(id txn.ID, _ *txn.Grant) {
			must(t, w.main.Exec(t.Context(), "INSERT INTO gavel.marker VALUES ('"+id.String()+"')"))
		}},
	} {
		c := writeBoth()
		c.notes, c.state, c.says, w.beforeMarker = "/", row.state, row.says, row.edit
		c.wantRetryable = &row.isRetryable
		w.check(t, execAt(w.main.Tx), c)
	}
}

// testConflictAtCommit commits the other half of a write skew after the grant.
func (w *chosenWorld) testConflictAtCommit(t *testing.T) {
	w.beforeMarker = func(txn.ID, *txn.Grant) {
		must(t, w.main.Exec(t.Context(), `BEGIN ISOLATION LEVEL SERIALIZABLE;
			INSERT INTO note SELECT count(*) FROM note; COMMIT`))
	}
	w.check(t, execAt(w.main.Tx), chosenCase{atOther: []string{noteSQL}, notes: "0/",
		atMain: []string{"INSERT INTO note SELECT count(*) FROM note"}, state: "40001",
		says:    "could not serialize",
		options: []client.Option{client.Isolation(client.Serializable)}})
}

func (w *chosenWorld) testNamedLock(t *testing.T) {
	lock, err := w.client.Lock(t.Context(), "chosen")
	must(t, err)
	defer lock.Unlock()
	must(t, w.client.InTx(lock.Context(), func(ctx context.Context) error {
		return errors.Join(w.main.Tx.Queue(ctx, noteSQL), execAt(w.other.Tx)(ctx, noteSQL))
	}))
	w.wantNotes(t, "x/x")
}

func (w *chosenWorld) testGroup(t *testing.T) {
	g := pgxtx.NewGroup(w.client, []*pgxtx.DB{w.main.Tx, w.other.Tx}, pgxtx.GroupConfig{})
	var m pgxtx.Member
	m.Queue(w.main.Tx, noteSQL)
	m.Queue(w.other.Tx, noteSQL)
	if err := g.Do(t.Context(), &m); !strings.Contains(fmt.Sprint(err), "it belongs to a group") {
		t.Errorf("a group at the delegate has the error %v", err)
	}
	w.wantNotes(t, "/")
}

// TestChosenDelegateWaitsForItsStandby cancels the wait of the COMMIT. Only the coordinator may
// then report the commit, after the standby has it.
func TestChosenDelegateWaitsForItsStandby(t *testing.T) {
	t.Parallel()
	w := newChosenWorld(t, rig.SyncStandby)
	granted, ended := make(chan txn.ID), make(chan error)
	w.beforeMarker = func(id txn.ID, _ *txn.Grant) {
		w.main.Standby.Kill()
		granted <- id
	}
	go func() {
		_, err := w.run(t, execAt(w.main.Tx), writeBoth())
		ended <- err
	}()
	id := <-granted
	testmain.Await(t, "the COMMIT waits for the standby", func() bool {
		return rig.Value[int](t, w.main, `SELECT count(pg_cancel_backend(pid))
			FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND usename = 'app'`) == 1
	})
	testmain.Await(t, "the coordinator has the vote", func() bool {
		r, err := w.Outcome(t.Context(), id)
		must(t, err)
		if r.Outcome != txn.OutcomeUnknown {
			t.Fatalf("the outcome is %s before the standby has the marker", r.Outcome)
		}
		return r.State == txn.StateInDoubt
	})
	must(t, w.main.Standby.Restart(t.Context()))
	must(t, <-ended)
	w.wantNotes(t, "x/x")
}
