//go:build integration || soak

package isolation_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/integration/isolation/cycles"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func runPgx(db *pgxtx.DB, sql string) action {
	return func(ctx context.Context, _ *cycles.Txn) error {
		_, err := db.Exec(ctx, sql)
		return err
	}
}

func runSQL(db *sqltx.DB, sql string) action {
	return func(ctx context.Context, _ *cycles.Txn) error {
		_, err := db.ExecContext(ctx, sql)
		return err
	}
}

// An ACCESS EXCLUSIVE lock assigns the XID. Before the snapshot, that would hide the writer.
func TestSerializableSeesWriterWithLeadingLock(t *testing.T) {
	forEachMethod(t, testSeesWriterWithLeadingLock)
}

func testSeesWriterWithLeadingLock(t *testing.T, p *play) {
	wantConflict(t, p.try(p.read("a.y"), meanwhile(func() {
		p.commit(runPgx(p.dbs["a"], "LOCK cell"), p.add("a.x"))
		p.commit(p.read("a.x"), p.add("b.x"))
	}), p.read("a.x"), p.read("b.x")), true)
	p.wantSerialOrder()
}

func TestSerializableKeepsTransactionModes(t *testing.T) {
	forEachMethod(t, testKeepsTransactionModes)
}

func testKeepsTransactionModes(t *testing.T, p *play) {
	standard, readOnly := p.openSQL(t, "a"), []client.Option{client.ReadOnly()}
	for _, c := range []struct {
		sql, state string
		options    []client.Option
	}{
		{"SET TRANSACTION ISOLATION LEVEL READ COMMITTED", "25001", nil},
		{"SET TRANSACTION ISOLATION LEVEL SERIALIZABLE", "", nil},
		{"SET TRANSACTION READ ONLY", "25006", nil},
		{"SAVEPOINT s; SELECT FROM list; ROLLBACK TO s", "", nil},
		{"LOCK cell", "", nil},
		{"SELECT FROM list", "", readOnly},
		{"SET TRANSACTION READ ONLY", "", readOnly},
		{"DELETE FROM list", "25006", readOnly},
	} {
		for _, run := range []action{runPgx(p.dbs["a"], c.sql), runSQL(standard, c.sql)} {
			for _, actions := range [][]action{{run}, {run, p.read("b.x")}} {
				err := p.attempt(t.Context(), c.options, actions...)
				if pgbranch.SQLState(err) != c.state || c.state == "" && err != nil {
					t.Errorf("%s: error %v, want SQLSTATE %q", c.sql, err, c.state)
				}
			}
		}
	}
}

// A transaction at one database confirms no watcher, so nothing may read during its COMMIT.
func TestSerializableRunsDeferredWorkBeforeCommit(t *testing.T) {
	forEachMethod(t, testRunsDeferredWorkBeforeCommit)
}

func testRunsDeferredWorkBeforeCommit(t *testing.T, p *play) {
	p.exec("a", `CREATE SEQUENCE calls OWNED BY cell.id;
		CREATE OR REPLACE FUNCTION count_call() RETURNS trigger
		LANGUAGE plpgsql AS $$BEGIN PERFORM nextval('calls'); RETURN NULL; END$$;
		CREATE CONSTRAINT TRIGGER late AFTER INSERT ON cell INITIALLY DEFERRED
		FOR EACH ROW EXECUTE FUNCTION count_call()`)
	hasRun := false
	hook := beforeVotes(func() { hasRun = p.isTrue("a", "SELECT is_called FROM calls") })
	p.options = append(p.options, hook)
	p.commit(func(ctx context.Context, _ *cycles.Txn) error {
		return p.dbs["a"].Queue(ctx, "INSERT INTO cell VALUES (0, 0)")
	})
	if !hasRun {
		t.Error("the trigger of a queued statement has not run before COMMIT")
	}
	p.exec("a", `CREATE OR REPLACE FUNCTION count_call() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
		SET CONSTRAINTS late DEFERRED; INSERT INTO cell SELECT new.id + 1 WHERE new.id < 5;
		RETURN NULL; END$$`)
	err := p.try(runPgx(p.dbs["a"], "INSERT INTO cell VALUES (1)"))
	if pgbranch.SQLState(err) != "25006" {
		t.Errorf("error %v, want a refusal of triggers that keep deferring", err)
	}
}

func TestSerializableValidatesReadsOfDeferredTriggers(t *testing.T) {
	forEachMethod(t, func(t *testing.T, p *play) {
		p.exec("a", `CREATE OR REPLACE FUNCTION read_lists() RETURNS trigger
			LANGUAGE plpgsql AS $$BEGIN PERFORM FROM list; RETURN NULL; END$$;
			CREATE CONSTRAINT TRIGGER late AFTER INSERT ON cell INITIALLY DEFERRED
			FOR EACH ROW EXECUTE FUNCTION read_lists()`)
		wantConflict(t, p.try(runPgx(p.dbs["a"], "INSERT INTO cell VALUES (0, 0)"), p.add("b.x"),
			meanwhile(func() { p.commit(p.add("a.x")) })), true)
	})
}

func TestSerializableNeedsOnePoolConnection(t *testing.T) {
	forEachMethod(t, testNeedsOnePoolConnection)
}

func testNeedsOnePoolConnection(t *testing.T, p *play) {
	conf := p.pools["a"].Config()
	conf.MaxConns = 1
	pool, err := pgxpool.NewWithConfig(t.Context(), conf)
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	p.dbs["a"] = pgxtx.New("a", pool)
	p.commitWith(t.Context(), []client.Option{client.GlobalIsolation("")}, p.add("a.x"))
	if !p.isTrue("a", "SELECT count(*) = 0"+watcherSessions) {
		t.Error("a transaction without the level has opened a watcher")
	}
	// A leaked watcher would outlast the test.
	p.options = append(p.options, client.Timeout(2*testmain.Timeout))
	p.commit(p.add("a.x"))
	p.commit(p.add("a.x"), p.add("b.x"))
	wantConflict(t, p.try(p.add("a.x"), p.read("b.x"),
		meanwhile(func() { p.commit(p.add("b.x")) })), true)
	testmain.Await(t, "no watcher is open", func() bool {
		return p.isTrue("a", "SELECT count(xact_start) = 0"+watcherSessions)
	})
}

func TestSerializableRefusesWhatItCannotCover(t *testing.T) {
	r := installLists(t, rig.DatabaseConfig{Private: true}, "b")
	p, a := openStageAt(t, r).newPlayWithWatchers(t), r.Database("a")
	rig.Must(t, a.StartStandby(t.Context()))
	tryAt := func(url string) error {
		return p.try(runPgx(pgxtx.New("a", newStagePool(t, "a", url)), "SELECT"))
	}
	want := func(text string, err error) {
		t.Helper()
		if err == nil || isConflict(err) || !strings.Contains(err.Error(), text) {
			t.Errorf("error %v, want a refusal with %q", err, text)
		}
	}
	want("read-only resources",
		p.try(runPgx(pgxtx.New("a", p.pools["a"], pgxtx.ReadOnly()), "SELECT")))
	want("read-only resources", p.try(runSQL(p.openSQL(t, "a", sqltx.ReadOnly()), "SELECT")))
	want("standby", tryAt(formatAppURL(a.Standby, a.Database)))
	want("run: CREATE SCHEMA IF NOT EXISTS gavel; CREATE UNLOGGED TABLE",
		tryAt(formatAppURL(a.Server(), "postgres")))
	want("called services", p.try(func(ctx context.Context, _ *cycles.Txn) error {
		_, err := client.Carry(ctx)
		return err
	}))
	serializable := client.New(p.decider, p.options...)
	for text, c := range map[string]*client.Client{"called services": serializable,
		"has not received": p.client} {
		want(text, p.try(p.add("a.x"), func(ctx context.Context, record *cycles.Txn) error {
			id, err := client.IDFrom(ctx)
			_, errPart := c.TakePart(t.Context(), id, 0,
				func(ctx context.Context) error { return p.add("b.x")(ctx, record) })
			return errors.Join(err, errPart)
		}))
		p.awaitApplied()
	}
	var m pgxtx.Member
	m.Queue(p.dbs["a"], "DELETE FROM cell")
	want("groups", pgxtx.NewGroup(serializable, []*pgxtx.DB{p.dbs["a"]}, pgxtx.GroupConfig{}).
		Do(t.Context(), &m))
	p.awaitApplied()
}
