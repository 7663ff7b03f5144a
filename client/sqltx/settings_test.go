//go:build integration || soak

package sqltx_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

// createTenants adds a table under row security. Tenant 1 has one row, and tenant 2 has two.
func createTenants(t *testing.T) {
	t.Helper()
	banktest.Exec(t, banktest.A, `CREATE ROLE tenant; CREATE SCHEMA "Shop, 1";
		CREATE TABLE docs (tenant text, n int); INSERT INTO docs VALUES (1, 0), (2, 0), (2, 0);
		GRANT ALL ON docs TO tenant; ALTER TABLE docs ENABLE ROW LEVEL SECURITY;
		CREATE POLICY own ON docs USING (tenant = current_setting('app.x', true)
			OR current_setting('app.admin', true) = 'on');
		CREATE FUNCTION check_docs() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
			IF NOT EXISTS (SELECT FROM docs WHERE tenant = NEW.tenant) OR current_user <> 'tenant'
			THEN RAISE 'the trigger has lost its settings'; END IF; RETURN NULL; END$$;
		CREATE CONSTRAINT TRIGGER checked AFTER INSERT ON docs INITIALLY DEFERRED
			FOR EACH ROW EXECUTE FUNCTION check_docs();
		CREATE FUNCTION set_tenant(id text) RETURNS text LANGUAGE sql
			AS $$SELECT set_config('app.x', id, true)$$`)
	t.Cleanup(func() {
		banktest.Exec(t, banktest.A,
			`DROP TABLE docs; DROP FUNCTION check_docs, set_tenant; DROP SCHEMA "Shop, 1";
			DROP ROLE tenant`)
	})
}

// rowQuerier is a *sql.DB or *sql.Tx.
type rowQuerier interface {
	executor
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// runScript runs lines of the form "SENDER: SQL" or "SENDER: QUERY => RESULT". The sender db is the
// *sql.DB, and one that starts with conn is a *sql.Conn. Any other sender is a Tx. A Conn or Tx
// begins with its first line.
func runScript(ctx context.Context, db *sql.DB, script string) error {
	senders := map[string]rowQuerier{"db": db}
	ends := map[string]map[string]func() error{}
	defer func() {
		for _, end := range ends {
			_ = end["rollback"]()
		}
	}()
	for line := range strings.Lines(strings.TrimSpace(script)) {
		name, text, _ := strings.Cut(strings.TrimSpace(line), ": ")
		if senders[name] == nil && strings.HasPrefix(name, "conn") {
			conn, err := db.Conn(ctx)
			if err != nil {
				return err
			}
			senders[name] = conn
			ends[name] = map[string]func() error{"close": conn.Close, "rollback": conn.Close}
		} else if senders[name] == nil {
			tx, err := db.BeginTx(ctx, nil)
			if err != nil {
				return err
			}
			senders[name] = tx
			ends[name] = map[string]func() error{"commit": tx.Commit, "rollback": tx.Rollback}
		}
		run := ends[name][text]
		if run == nil {
			run = func() error { return runLine(ctx, senders[name], text) }
		}
		if err := run(); err != nil {
			return fmt.Errorf("%s: %s: %w", name, text, err)
		}
	}
	return nil
}

// runLine abbreviates the query of app.x as "x". The result of a failed query is its SQLSTATE.
func runLine(ctx context.Context, on rowQuerier, line string) error {
	text, want, isQuery := strings.Cut(line, " =>")
	if !isQuery {
		_, err := on.ExecContext(ctx, text)
		return err
	}
	if text == "x" {
		text = "SELECT coalesce(current_setting('app.x', true), '')"
	}
	var got string
	err := on.QueryRowContext(ctx, text).Scan(&got)
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		got, err = pg.Code, nil
	}
	if err == nil && got != strings.TrimSpace(want) {
		return fmt.Errorf("got %q", got)
	}
	return err
}

// plainScripts have the same results with and without gavel.
var plainScripts = map[string]string{
	"row security": `
		a: SET LOCAL ROLE tenant
		a: SELECT set_config('app.admin', 'on', true) => on
		a: SELECT count(*) FROM docs => 3
		a: commit
		b: SET LOCAL ROLE tenant; SELECT set_config('app.x', '1', true)
		b: WITH u AS (UPDATE docs SET n = n + 1 RETURNING 1) SELECT count(*) FROM u => 1
		b: commit
		c: SET LOCAL ROLE tenant
		c: SELECT count(*) FROM docs => 0
		c: commit
		db: SELECT current_user => postgres`,
	"function": `
		a: SET LOCAL ROLE tenant
		a: SELECT set_tenant('2') => 2
		db: x =>
		a: SELECT count(*) FROM docs => 2
		a: commit
		b: SET LOCAL ROLE tenant
		b: SELECT count(*) FROM docs => 0
		b: commit`,
	"computed name and DO": `
		a: SELECT set_config(name, '1', true) FROM unnest('{app.x,app.y}'::text[]) name => 1
		a: DO $$BEGIN SET LOCAL ROLE tenant; END$$
		a: SELECT current_user || current_setting('app.y') => tenant1
		a: commit
		db: SELECT current_user || coalesce(current_setting('app.y', true), '') => postgres
		db: x =>`,
	"extension": `
		a: SET LOCAL auto_explain.log_min_duration = 1000
		a: LOAD 'auto_explain'
		a: commit
		b: LOAD 'auto_explain'
		b: SHOW auto_explain.log_min_duration => -1
		b: commit`,
	"held connections differ": `
		conn1: SET app.x = 1
		conn2: x =>
		conn2: SET app.x = 2
		conn3: SELECT 1
		db: x =>
		conn1: x => 1
		conn1: close
		conn2: x => 2
		conn3: x =>`,
	"session value is private to its Tx": `
		a: SET app.x = 1
		db: x =>
		a: x => 1
		a: rollback
		db: x =>`,
	"session value returns": `
		db: SET app.x = 'it''s \ $1'
		a: x => it's \ $1
		a: SET LOCAL app.x = 1
		a: commit
		db: x => it's \ $1`,
	"search path returns": `
		db: SET search_path = "Shop, 1", "$user", public
		a: SET LOCAL search_path = ''
		db: SELECT 1
		a: SELECT current_schemas(false)::text => {}
		a: commit
		db: SHOW search_path => "Shop, 1", "$user", public`,
	"open transactions differ": `
		a: SET LOCAL app.x = 1
		b: x =>
		b: SET LOCAL app.x = 2
		db: x =>
		a: x => 1
		b: x => 2
		a: commit
		b: x => 2
		b: commit
		db: x =>`,
	"rollback of another Tx": `
		a: SET LOCAL app.x = 1
		b: SET LOCAL app.x = 2
		b: SELECT 1 / 0 => 22012
		b: rollback
		a: x => 1
		a: commit
		db: x =>`,
	"rollback to a savepoint": `
		a: SET LOCAL app.x = 1
		a: SAVEPOINT s
		a: SET LOCAL app.x = 2
		db: x =>
		a: ROLLBACK TO s
		a: x => 1
		db: x =>
		a: x => 1
		a: commit`,
	"released savepoint keeps the value": `
		a: SAVEPOINT s
		a: SET LOCAL app.x = 1
		a: RELEASE s
		a: x => 1
		a: commit
		db: x =>`,
	"later session value wins": `
		a: SET LOCAL app.x = 1
		a: SET app.x = 2
		a: commit
		db: x => 2
		b: SET LOCAL app.x = 3
		b: RESET ALL
		b: commit
		db: x =>`,
	"session value is rolled back": `
		a: SET LOCAL app.x = 1
		a: SET app.x = 2
		a: x => 2
		a: rollback
		db: x =>
		b: SET LOCAL app.x = 3
		b: commit
		db: x =>`,
	"savepoint undoes a session value": `
		a: SET LOCAL app.x = 1
		a: SAVEPOINT s
		a: SET LOCAL app.x = 3
		a: SET app.x = 2
		a: ROLLBACK TO s
		a: x => 1
		a: commit
		db: x =>`,
	"setting needs another role": `
		a: SET LOCAL session_replication_role = replica; SET LOCAL ROLE tenant
		db: SHOW session_replication_role => origin
		a: SELECT current_user || current_setting('session_replication_role') => tenantreplica
		a: commit`,
	"session user": `
		a: SET LOCAL SESSION AUTHORIZATION tenant
		db: SELECT session_user => postgres
		a: SELECT session_user => tenant
		a: SET LOCAL SESSION AUTHORIZATION DEFAULT
		a: commit`,
	"wrong names fail as usual": `
		a: SELECT set_config('app.x', '1', true), set_config('unknown', '1', true) => 42704
		a: rollback
		b: SELECT set_config('a.b c', '1', true) => 42602
		b: rollback
		c: SELECT set_config('a..b', '1', true) => 42602
		c: rollback
		db: x =>`,
	"deferred trigger": `
		a: SET LOCAL ROLE tenant; SET LOCAL app.x = 3
		a: INSERT INTO docs VALUES (3)
		a: commit
		db: x =>
		b: SET LOCAL app.x = 4
		b: rollback
		c: SAVEPOINT s
		c: SET LOCAL app.x = 5
		c: ROLLBACK TO s
		c: commit
		db: SELECT current_user => postgres`,
}

// outerScripts depend on the outer transaction.
var outerScripts = map[string]string{
	"outer values": `
		db: SET LOCAL app.x = 0
		a: x => 0
		a: SET LOCAL app.x = 1
		a: commit
		db: x => 0
		db: SET LOCAL app.x = 2
		b: x => 2
		b: commit
		db: x => 2`,
	"released connection passes its value on": `
		conn: SET app.x = 1
		db: x =>
		conn: close
		db: x => 1`,
	"outer function": `
		a: SET LOCAL app.x = 1
		a: commit
		db: SELECT set_tenant('2') => 2
		b: SET LOCAL app.x = 3
		b: commit
		db: x => 2`,
	"outer role cannot restore": `
		db: SET LOCAL ROLE tenant
		a: SET LOCAL ROLE NONE
		a: SET LOCAL session_replication_role = replica
		a: commit
		db: SELECT current_user || current_setting('session_replication_role') => tenantorigin
		db: SET LOCAL ROLE NONE`,
	"idle limit returns": `
		a: SET LOCAL idle_in_transaction_session_timeout = 0
		a: commit
		db: SELECT current_setting('idle_in_transaction_session_timeout') <> '0' => true`,
	"tag is no application name": `
		a: LOCK docs IN SHARE MODE
		a: SET LOCAL application_name = report
		a: commit
		db: SELECT current_setting('application_name') ~ 'gavel|report' => false`,
}

// newSuperuserBank has pools that may take any role.
func newSuperuserBank(t *testing.T) *banktest.World {
	t.Helper()
	createTenants(t)
	return newBank(t, func(config *pgxpool.Config) { config.ConnConfig.User = "postgres" })
}

// TestLocalSettingsEndWithTheirTx runs each script on a plain pool, and in each kind of commit.
func TestLocalSettingsEndWithTheirTx(t *testing.T) {
	b := newSuperuserBank(t)
	pool, db := b.SQLPools[0], openDoor(t, b.SQLA)
	// Each script starts with new sessions, and with the first rows.
	reset := func(t *testing.T) {
		gavelOf(b).Settle()
		if _, err := pool.Exec(`DELETE FROM public.docs WHERE tenant = '3'`); err != nil {
			t.Error(err)
		}
		pool.SetMaxIdleConns(0)
		pool.SetMaxIdleConns(2)
	}
	check := func(t *testing.T, script string, isPrepared bool, option client.Option) {
		t.Helper()
		defer reset(t)
		err := b.Client.InTx(t.Context(), func(ctx context.Context) error {
			if isPrepared {
				if _, err := b.SQLB.ExecContext(ctx, credit, 1); err != nil {
					return err
				}
			}
			return runScript(ctx, db, script)
		}, option)
		if err != nil {
			t.Error(err)
		}
	}
	for _, scripts := range []map[string]string{plainScripts, outerScripts} {
		for name, script := range scripts {
			t.Run(name, func(t *testing.T) {
				check(t, script, false, client.Isolation(client.ReadCommitted))
				check(t, script, true, client.Isolation(client.RepeatableRead))
				if plainScripts[name] == "" {
					return
				}
				defer reset(t)
				if err := runScript(t.Context(), pool, script); err != nil {
					t.Errorf("without gavel: %v", err)
				}
			})
		}
	}
	t.Run("watched trigger", func(t *testing.T) {
		check(t, plainScripts["deferred trigger"], true,
			client.GlobalIsolation(client.Serializable))
	})
}

// TestBoundSettingEndsWithItsTx: the name and is_local are parameters of a prepared statement.
func TestBoundSettingEndsWithItsTx(t *testing.T) {
	const numbered = `SELECT set_config($1, '1', $2)`
	b := newBank(t)
	b.SQLPools[0].SetMaxIdleConns(0) // Each case needs a new session.
	for name, c := range map[string]struct {
		query, want string
		args        []any
	}{
		"local":   {numbered, "", []any{"app.x", true}},
		"session": {numbered, "1", []any{"app.x", false}},
		"option":  {numbered, "", []any{pgx.QueryExecModeSimpleProtocol, "app.x", true}},
		"named":   {numbered, "", []any{sql.Named("a", "app.x"), sql.Named("b", true)}},
		"NamedArgs": {`SELECT set_config(@name, '1', @is_local)`, "",
			[]any{pgx.NamedArgs{"name": "app.x", "is_local": true}}},
	} {
		t.Run(name, func(t *testing.T) {
			o := &opened{DB: openDoor(t, b.SQLA), t: t}
			o.ok(b.Client.InTx(t.Context(), func(ctx context.Context) error {
				tx := o.begin(ctx)
				stmt, err := tx.PrepareContext(ctx, c.query)
				if err != nil {
					return err
				}
				defer stmt.Close()
				_, err = stmt.ExecContext(ctx, c.args...)
				return errors.Join(err, runLine(ctx, tx, "x => 1"), tx.Commit(),
					runLine(ctx, b.SQLA, "x => "+c.want))
			}))
		})
	}
}

// TestGoroutinesKeepTheirSettings: their transactions share one session.
func TestGoroutinesKeepTheirSettings(t *testing.T) {
	b := newSuperuserBank(t)
	o := &opened{DB: openDoor(t, b.SQLA), t: t}
	o.ok(b.Client.InTx(t.Context(), func(ctx context.Context) error {
		var all sync.WaitGroup
		for i := range 8 {
			// Open rows would block the other goroutines, so the server checks the count.
			all.Go(func() {
				o.ok(runScript(ctx, o.DB, fmt.Sprintf(`
					a: SET LOCAL ROLE tenant
					a: SET LOCAL app.x = %[1]d
					a: SELECT 1 / (count(*) = %[1]d)::int FROM docs
					a: commit`, i%3)))
			})
		}
		all.Wait()
		return runLine(ctx, o, "SELECT current_user => postgres")
	}))
}

// TestNestedInTxKeepsSettings: only a Tx would be a separate transaction without gavel.
func TestNestedInTxKeepsSettings(t *testing.T) {
	b := newBank(t)
	err := b.Client.InTx(t.Context(), func(ctx context.Context) error {
		return errors.Join(b.Client.InTx(ctx, func(ctx context.Context) error {
			return runLine(ctx, b.SQLA, "SET LOCAL app.x = 1")
		}), runLine(ctx, b.SQLA, "x => 1"))
	})
	if err != nil {
		t.Error(err)
	}
}

// countedConn counts the messages to the server.
type countedConn struct {
	net.Conn
	writes *atomic.Int32
}

func (c countedConn) Write(packet []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(packet)
}

func TestOnlyHelpersCostMessages(t *testing.T) {
	var writes atomic.Int32
	b := newBank(t, func(config *pgxpool.Config) {
		config.ConnConfig.DialFunc = func(
			ctx context.Context, network, addr string,
		) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			return countedConn{conn, &writes}, err
		}
	})
	db := openDoor(t, b.SQLA)
	err := b.Client.InTx(t.Context(), func(ctx context.Context) error {
		if err := runLine(ctx, db, "SELECT 1"); err != nil {
			return err
		}
		writes.Store(0)
		err := runScript(ctx, db, `
			db: SET LOCAL app.x = 1
			db: SET app.y = 1
			db: SELECT set_config('app.' || 'z', '1', true) FROM acct FOR UPDATE
			db: DO $$BEGIN END$$`)
		if n := writes.Swap(0); n != 4 || err != nil {
			t.Errorf("%d messages without helpers, want 4: %v", n, err)
		}
		err = runScript(ctx, db, `
			a: UPDATE acct SET bal = 1; SELECT 'set_config'
			a: commit
			b: rollback`)
		// Each Tx also sends a SAVEPOINT, and the first query reads the catalog.
		if n := writes.Load(); n != 6 {
			t.Errorf("%d messages with helpers, want 6", n)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}
