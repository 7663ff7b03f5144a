package pgxtx_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// createApp runs SQL in the new schema app, which is dropped with the test.
func createApp(t *testing.T, srv *pghost.Server, sql string) {
	t.Helper()
	testdb.Exec(t, srv, "postgres",
		"CREATE SCHEMA app AUTHORIZATION app; SET ROLE app; SET search_path = app, public; "+sql)
	t.Cleanup(func() { testdb.Exec(t, srv, "postgres", "DROP SCHEMA app CASCADE") })
}

const ringSQL = `CREATE FUNCTION ring() RETURNS void LANGUAGE sql AS 'NOTIFY bell';`

// newMember has one statement, whose row is read into dest if there is one.
func newMember(db *pgxtx.DB, sql string, dest ...any) *pgxtx.Member {
	m := &pgxtx.Member{}
	if s := m.Queue(db, sql); len(dest) > 0 {
		s.Scan(dest...)
	}
	return m
}

func TestSettingsEndWithTheirMember(t *testing.T) {
	for body, isShared := range map[string]bool{
		`PERFORM set_config('app.tenant', 'ann', true)`:       true,
		`SET LOCAL "app.tenant" TO ann`:                       true,
		`SET LOCAL TIME ZONE 'Asia/Tokyo'`:                    true,
		`EXECUTE format('SET LOCAL app.tenant = %L', 'ann')`:  true,
		`PERFORM set_config('app.' || 'tenant', 'ann', true)`: false,
		`EXECUTE format('SET LOCAL app.%I = ann', 'tenant')`:  false,
		`EXECUTE 'SET LOCAL ' || 'app.tenant' || ' = ann'`:    false,
		`SET LOCAL search_path = app`:                         false,
		"-- it must be set\nSET LOCAL app.tenant = ann":       true,
		`SET TRANSACTION READ ONLY`:                           false,
		`SET LOCAL ROLE app`:                                  false,
		`SET LOCAL session_replication_role = replica`:        false,
	} {
		t.Run(body, func(t *testing.T) {
			g := newGroupBank(t, func(c *pgxpool.Config) {
				c.ConnConfig.User = "postgres" // session_replication_role needs a superuser.
				c.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error {
					_, err := conn.Exec(ctx, `SET app.tenant = guest; SET app.region = north`)
					return err
				}
			})
			const show = `SELECT string_agg(current_setting(n), ' ') FROM unnest('{app.tenant,
				app.region, timezone, search_path, role, session_replication_role,
				transaction_read_only}'::text[]) n`
			var before, within, after, later string
			wantNoErrors(t, g.Do(t.Context(), newMember(g.A, show, &before)))
			createApp(t, srvA, `
				CREATE PROCEDURE change() LANGUAGE plpgsql AS $$BEGIN `+body+`; END$$;
				CREATE PROCEDURE sign_in() LANGUAGE plpgsql AS 'BEGIN CALL app.change(); END'`)
			first, second := newMember(g.A, `CALL app.sign_in()`), newMember(g.A, show, &after)
			first.Queue(g.A, show).Scan(&within)
			wantNoErrors(t, g.doTogether(first, second)...)
			wantNoErrors(t, g.Do(t.Context(), newMember(g.A, show, &later)))
			if !strings.HasPrefix(before, "guest north") || within == before || after != before ||
				later != before {
				t.Errorf("wrong settings: %q", []string{before, within, after, later})
			}
			if got := first.Result().ID == second.Result().ID; got != isShared {
				t.Errorf("the members share a transaction: %v", got)
			}
		})
	}
}

func TestMemberSeesNoTimeBeforeItsCall(t *testing.T) {
	g := newGroupBank(t)
	release := g.hold(t.Context())
	var now time.Time
	called := scan[time.Time](t, srvA, `SELECT now()`)
	wait := g.start(t.Context(), newMember(g.A, `SELECT now()`, &now))
	g.awaitWaiting(1, 0)
	if wantNoErrors(t, release(), wait()); now.Before(called) {
		t.Errorf("now() is %v before the call", called.Sub(now))
	}
}

func TestMemberThatReadsTheNumberHasItsOwnTransaction(t *testing.T) {
	g := newGroupBank(t)
	createApp(t, srvA, `CREATE FUNCTION stamp() RETURNS bigint RETURN txid_current()`)
	for _, version := range []string{"XMIN", "pg_current_xact_id()", "app.stamp()"} {
		var x, y string
		sql := touchAlice + " RETURNING " + version + "::text"
		first, second := newMember(g.A, sql, &x), newMember(g.A, sql, &y)
		wantNoErrors(t, g.doTogether(g.transfer(1), first, second)...)
		if x == y || second.Position() <= first.Position() {
			t.Errorf("two members have the versions %s and %s by %s", x, y, version)
		}
	}
}

func TestGroupWarnsOnce(t *testing.T) {
	const trigger = `CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql
		AS $$BEGIN PERFORM %s; END$$`
	for sql, says := range map[string]string{
		`CREATE TABLE t (x bigint DEFAULT txid_current())`:       "cause=app.t",
		fmt.Sprintf(trigger, "pg_current_xact_id()"):             "cause=audit",
		fmt.Sprintf(trigger, "set_config(TG_ARGV[0], '', true)"): "audit changes a setting",
		`CREATE TABLE p (n int PRIMARY KEY);
		CREATE TABLE x (n int CONSTRAINT twin REFERENCES p DEFERRABLE);
		CREATE TABLE y (n int CONSTRAINT twin REFERENCES p INITIALLY DEFERRED)`: "the name twin",
	} {
		t.Run(says, func(t *testing.T) {
			// The default path includes the schema app, because the role has that name.
			g := newGroupBank(t, func(c *pgxpool.Config) {
				c.ConnConfig.RuntimeParams["search_path"] = "public"
			})
			createApp(t, srvA, sql)
			var log testmain.Buffer
			defer slog.SetDefault(slog.Default())
			slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))
			first, second := g.transfer(1), g.transfer(1)
			wantNoErrors(t, g.doTogether(first, second)...)
			isSolo := first.Result().ID != second.Result().ID
			if text := log.String(); strings.Count(text, says) != 1 ||
				isSolo != strings.Contains(text, "its own transaction") {
				t.Errorf("separate transactions: %v; the log has:\n%s", isSolo, text)
			}
		})
	}
}

func TestHandlerDoesNotSwallowTheEndOfAWait(t *testing.T) {
	for _, condition := range []string{"OTHERS", "query_canceled"} {
		for _, sql := range []string{`INSERT INTO app.sale VALUES (app.add())`,
			`SELECT app.add(), txid_current()`} {
			t.Run(condition, func(t *testing.T) {
				g := newGroupBank(t, singleSession)
				createApp(t, srvB, `CREATE TABLE sale (n int);
					CREATE FUNCTION add() RETURNS int LANGUAGE plpgsql AS $$BEGIN
						UPDATE acct SET bal = bal + 1 WHERE id = 'alice'; RETURN 1;
					EXCEPTION WHEN `+condition+` THEN RETURN 0; END$$`)
				const balance = `SELECT bal FROM acct WHERE id = 'alice'`
				wantNoErrors(t, g.Do(t.Context(), newMember(g.B, sql)))
				before, unlock := scan[int](t, srvB, balance), lockAliceAtB(t)
				done := make(chan error, 1)
				go func() { done <- g.Do(t.Context(), newMember(g.B, sql)) }()
				testmain.Await(t, "the end of the first wait", func() bool {
					_, parked := g.Waiting()
					return parked+len(done) > 0
				})
				unlock()
				if wantNoErrors(t, <-done); scan[int](t, srvB, balance) != before+1 {
					t.Error("the member has committed without the work of its function")
				}
			})
		}
	}
}

// A short wait would never get to the front of a busy row's queue.
func TestStarvingMemberKeepsItsPlaceInTheQueue(t *testing.T) {
	g := newGroupBank(t).with(pgxtx.GroupConfig{Timeout: time.Hour})
	unlock := lockAliceAtB(t)
	wait := g.start(t.Context(), g.transferAnd(1, g.B, touchAlice))
	testmain.Await(t, "a wait that is longer than Patience", func() bool {
		g.AgeParked(time.Hour)
		return scan[bool](t, srvB,
			`SELECT count(*) > 0 FROM pg_locks WHERE waitstart < now() - interval '1s'`)
	})
	unlock()
	wantNoErrors(t, wait())
	g.WantNow(99, 101)
}

func TestUnpreparableMemberCommitsAtOneDatabase(t *testing.T) {
	g := newGroupBank(t)
	createApp(t, srvB, ringSQL+`CREATE PROCEDURE scratch() LANGUAGE sql
		AS 'CREATE TEMP TABLE pad (n int) ON COMMIT DROP'`)
	paid := 0
	for _, texts := range [][]string{{`SELECT pg_notify('bell', '')`}, {`SELECT app.ring()`},
		{`CALL app.scratch()`, `INSERT INTO pad VALUES (1)`}} {
		m := &pgxtx.Member{}
		m.Queue(g.B, `UPDATE acct SET bal = bal + @n WHERE id = 'bob'`, pgx.NamedArgs{"n": 10})
		for _, sql := range texts {
			m.Queue(g.B, sql)
		}
		// By the third time, the group no longer splits the others to find the member.
		before, after := g.transfer(0), g.transfer(0)
		for range 3 {
			wantNoErrors(t, g.doTogether(before, m, after)...)
			paid += 10
		}
		if g.WantNow(100, 100+paid); before.Result().ID != after.Result().ID {
			t.Errorf("%s has split the other members", texts)
		}
	}
}

func TestExpectedDatabaseNeverCommitsWithoutTheCoordinator(t *testing.T) {
	g := newGroupBank(t)
	g.B = pgxtx.New("bank_b", g.PoolB, pgxtx.Expect(txn.Identity{System: 1, Database: 1}))
	m := newMember(g.B, `UPDATE acct SET bal = 0 RETURNING pg_notify('bell', '')`)
	_ = wantAborted(t, g.with(pgxtx.GroupConfig{}).Do(t.Context(), m))
	g.WantNow(100, 100)
}

func TestGlobalIsolationNeverGivesUpTheTurn(t *testing.T) {
	g := newGroupBank(t)
	release := g.hold(t.Context())
	g.Client = client.New(g.Coord, readCommitted())
	err := g.with(pgxtx.GroupConfig{Timeout: 2 * time.Second}).Do(t.Context(), g.transfer(1))
	if wantNoErrors(t, release()); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a member has run without the turn: %v", err)
	}
}

func TestGuardOfAMemberHoldsAgainstInTx(t *testing.T) {
	g := newGroupBank(t)
	g.Client = client.New(g.Coord, readCommitted())
	g = g.with(pgxtx.GroupConfig{Patience: time.Minute, Timeout: time.Hour})
	var bob int
	var wait func() error
	m := newMember(g.A, touchAlice)
	m.Queue(g.B, `SELECT bal FROM acct WHERE id = 'bob'`).Scan(&bob)
	err := g.Client.InTx(t.Context(), func(ctx context.Context) error {
		err := g.Transfer(ctx)
		wait = g.start(t.Context(), m)
		awaitLockWait(t, srvA)
		return err
	})
	if wantNoErrors(t, err, wait()); bob != 130 {
		t.Errorf("the member has read %d before it had its guard", bob)
	}
}

func TestGroupsTakeTurnsAtEveryDatabase(t *testing.T) {
	g := newGroupBank(t, singleSession)
	// This group has only the second database, and its single caller takes the queued path.
	other := g
	other.B = pgxtx.New("bank_b", newPool(t, srvB, singleSession))
	other.Group = pgxtx.NewGroup(g.Client, []*pgxtx.DB{other.B},
		pgxtx.GroupConfig{Timeout: time.Hour})
	wantNoErrors(t, other.Do(t.Context(), newMember(other.B, touchAlice)))
	release, done := g.hold(t.Context()), make(chan error, 1)
	go func() { done <- other.Do(t.Context(), newMember(other.B, touchAlice)) }()
	testmain.Await(t, "a wait for the turn", func() bool {
		return len(done) > 0 || scan[bool](t, srvB, `SELECT bool_or(NOT granted) FROM pg_locks`)
	})
	if len(done) > 0 {
		t.Error("a member has run without the turn")
	}
	wantNoErrors(t, release(), <-done)
}

func TestDuplicateIsReportedAlthoughItsRowIsLocked(t *testing.T) {
	g := newGroupBank(t).with(pgxtx.GroupConfig{Timeout: time.Hour})
	exec(t, srvA, `DELETE FROM gavel.received`)
	m := g.transfer(1)
	m.Once(g.A, "pay", "k")
	wantNoErrors(t, g.Do(t.Context(), m))
	holder := naiveBegin(t, srvA)
	_, err := holder.Exec(t.Context(), touchAlice)
	ctx, cancel := context.WithTimeout(t.Context(), testmain.Timeout)
	defer cancel()
	if err := g.Do(ctx, m); !errors.Is(err, pgxtx.ErrDuplicate) {
		t.Error(err)
	}
	wantNoErrors(t, err, holder.Close(t.Context()))
}

func TestLockedTableOfAFunctionHoldsUpNoMember(t *testing.T) {
	g := newGroupBank(t)
	createApp(t, srvA, `CREATE FUNCTION total() RETURNS bigint RETURN (SELECT count(*) FROM once)`)
	migration := naiveBegin(t, srvA)
	_, err := migration.Exec(t.Context(), `LOCK once`)
	wantNoErrors(t, err, g.Do(t.Context(), g.transfer(1)), migration.Close(t.Context()))
}

func TestEachMemberHasTheModesOfSetupAndNoCursor(t *testing.T) {
	g := newGroupBank(t).with(pgxtx.GroupConfig{
		Setup: map[string]string{"bank_a": "SELECT; set constraints all deferred -- for all"}})
	createApp(t, srvA, `CREATE TABLE seat (n int UNIQUE DEFERRABLE);
		CREATE PROCEDURE swap() LANGUAGE plpgsql AS $$DECLARE c refcursor = 'c'; BEGIN
			OPEN c FOR SELECT; INSERT INTO app.seat VALUES (1), (1); DELETE FROM app.seat; END$$`)
	swap := func() *pgxtx.Member { return newMember(g.A, `CALL app.swap()`) }
	wantNoErrors(t, g.doTogether(swap(), swap(), swap())...)
}

func TestViolatedDeferrableConstraintNamesTheCure(t *testing.T) {
	const cure = "SET CONSTRAINTS ALL DEFERRED"
	g := newGroupBank(t)
	createApp(t, srvA, `CREATE TABLE seat (id int UNIQUE, n int UNIQUE DEFERRABLE,
		late int UNIQUE INITIALLY DEFERRED); INSERT INTO seat VALUES (1, 1, 1), (2, 2, 2)`)
	cured := g.with(pgxtx.GroupConfig{Setup: map[string]string{"bank_a": cure}})
	swap := func(suffix string) *pgxtx.Member {
		m := newMember(g.A, `UPDATE app.seat SET n = 3 - n WHERE id = 1`+suffix)
		m.Queue(g.A, `UPDATE app.seat SET n = 3 - n WHERE id = 2`)
		return m
	}
	check := func(err error, wantsCure bool) {
		t.Helper()
		if pgbranch.SQLState(err) != "23505" || strings.Contains(err.Error(), cure) != wantsCure {
			t.Errorf("got %v, want a unique violation (with the cure: %t)", err, wantsCure)
		}
	}
	// The second member takes the fast path, and the third runs solo.
	for _, suffix := range []string{"", "", " RETURNING xmin"} {
		check(g.Do(t.Context(), swap(suffix)), true)
	}
	check(g.Do(t.Context(), newMember(g.A, `UPDATE app.seat SET id = 1`)), false)
	check(g.Do(t.Context(), newMember(g.A, `UPDATE app.seat SET late = 1`)), false)
	check(cured.Do(t.Context(), newMember(g.A, `UPDATE app.seat SET n = 1`)), false)
	wantNoErrors(t, cured.Do(t.Context(), swap("")))
}

func TestOneFailedWaitDoesNotSuspendTurns(t *testing.T) {
	g := newGroupBank(t)
	release, done := g.hold(t.Context()), make(chan error, 1)
	go func() { done <- g.with(pgxtx.GroupConfig{}).Do(t.Context(), g.transfer(1)) }()
	awaitLockWait(t, srvA)
	first := scan[string](t, srvA, `SELECT virtualtransaction FROM pg_locks WHERE NOT granted`)
	exec(t, srvA, `SELECT pg_cancel_backend(pid) FROM pg_locks WHERE NOT granted`)
	testmain.Await(t, "a second wait", func() bool {
		return len(done) > 0 || scan[bool](t, srvA,
			`SELECT bool_or(NOT granted AND virtualtransaction <> '`+first+`') FROM pg_locks`)
	})
	if len(done) > 0 {
		t.Error("a member has run without the turn")
	}
	wantNoErrors(t, release(), <-done)
}
