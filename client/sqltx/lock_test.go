//go:build integration || soak

package sqltx_test

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	driversql "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/txn"
)

// pay is the statement of these tests that needs a row.
const pay = `UPDATE acct SET bal = bal - 1 WHERE id = 'alice'`

// twins are two names of one database, bank_a and twin. At the second one a statement is run by
// either kind of database object, of a pool of so many connections of an ordinary role.
type twins struct {
	*banktest.World
	kinds map[string]func(context.Context, string) error
	byPgx *pgxpool.Pool
	bySQL *sql.DB
}

func newTwins(t *testing.T, connections int) *twins {
	t.Helper()
	w := &twins{World: newBank(t)}
	var resources []gaveltest.Resource
	for _, name := range []string{"bank_a", "twin"} {
		r, err := postgres.Open(t.Context(), postgres.Config{Name: name,
			DSN: banktest.A.DSN("postgres"), OwnerRole: "gavel_owner"})
		if err != nil {
			t.Fatal(err)
		}
		banktest.CloseOnCleanup(t, r)
		resources = append(resources, gaveltest.Of(name, r))
	}
	w.SetDecider(gaveltest.New(t, resources...))
	cfg, err := pgxpool.ParseConfig(banktest.A.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	cfg.MaxConns = int32(connections)
	cfg.ConnConfig.User = "app" // who holds a lock is no secret
	cfg.PrepareConn = func(ctx context.Context, _ *pgx.Conn) (bool, error) {
		if ctx.Value(tenant{}) == nil {
			t.Error("a connection is wanted without the values of the application's context")
		}
		return true, nil
	}
	if w.byPgx, err = pgxpool.NewWithConfig(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.byPgx.Close)
	w.bySQL = stdlib.OpenDB(*cfg.ConnConfig)
	banktest.CloseOnCleanup(t, w.bySQL)
	w.bySQL.SetMaxOpenConns(connections)
	byPgx, bySQL := pgxtx.New("twin", w.byPgx), sqltx.New("twin", w.bySQL, sqltx.PostgreSQL)
	w.kinds = map[string]func(context.Context, string) error{
		"pgxtx": func(ctx context.Context, text string) error {
			_, err := byPgx.Exec(ctx, text)
			return err
		},
		"sqltx": func(ctx context.Context, text string) error {
			_, err := bySQL.ExecContext(ctx, text)
			return err
		},
	}
	return w
}

// tenant is where an application's context has what its pool wants to know.
type tenant struct{}

func (w *twins) inTx(c *client.Client, f func(context.Context) error) error {
	return c.InTx(context.WithValue(w.T.Context(), tenant{}, "one"), f)
}

// session is one outside of every transaction, in its own.
func session(t *testing.T, text string) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), banktest.A.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	if _, err := conn.PgConn().Exec(t.Context(), text).ReadAll(); err != nil {
		t.Fatal(err)
	}
	return conn
}

// waits runs a statement that waits for a lock, and returns its error after meanwhile.
func waits(ctx context.Context, exec func(context.Context, string) error, meanwhile func()) error {
	ended := make(chan error, 1)
	go func() { ended <- exec(ctx, pay) }()
	meanwhile()
	return <-ended
}

// TestLockWaitNamesHolder: a statement has waited for a lock in vain, and the error says whose that
// is.
func TestLockWaitNamesHolder(t *testing.T) {
	w := newTwins(t, 4)
	name := txn.NameOf(txn.NewID(7, 42), 1).String()
	for _, holder := range []struct {
		// own runs in the transaction before; the others before and after it, in another session.
		name, own, before, after string
		// queued: another session waits for the row before the transaction does.
		queued bool
		says   string
	}{
		{name: "the transaction", own: pay,
			says: "another call of this transaction holds the row, at bank_a, until"},
		{name: "a session", before: "BEGIN; " + pay, after: "ROLLBACK",
			says: "a session of the database holds the row (pid %d, application_name \"\")"},
		{name: "a session behind others", before: "BEGIN; " + pay, after: "ROLLBACK", queued: true,
			says: "a session of the database holds the row (pid %d, application_name \"\")"},
		{name: "a table's", before: "BEGIN; LOCK acct", after: "ROLLBACK",
			says: "a session of the database holds the lock (pid %d"},
		{name: "a prepared branch",
			before: "BEGIN; " + pay + "; PREPARE TRANSACTION '" + name + "'",
			after:  "ROLLBACK PREPARED '" + name + "'",
			says: "transaction " + txn.NewID(7, 42).String() + " holds the row, and is prepared (" +
				name + ")"},
		{name: "somebody's prepared transaction",
			before: "BEGIN; " + pay + "; PREPARE TRANSACTION 'x'", after: "ROLLBACK PREPARED 'x'",
			says: "the prepared transaction \"x\" holds the row"},
	} {
		for kind, exec := range w.kinds {
			t.Run(kind+"/"+holder.name, func(t *testing.T) {
				other := session(t, holder.before)
				if holder.queued {
					next := session(t, "")
					ended := make(chan error, 1)
					go func() { _, err := next.Exec(t.Context(), pay); ended <- err }()
					defer func() { <-ended }()
					testmain.Await(t, "another session waits", func() bool {
						return banktest.Scan[bool](t, banktest.A,
							`SELECT EXISTS (SELECT FROM pg_locks WHERE NOT granted)`)
					})
				}
				a := wantAborted(t, w.inTx(w.Client, func(ctx context.Context) error {
					if _, err := w.SQLA.ExecContext(ctx,
						cmp.Or(holder.own, "SELECT 1")); err != nil {
						return err
					}
					return waits(ctx, exec, func() { banktest.EndWaits(t, banktest.A, false) })
				}))
				if _, err := other.Exec(t.Context(), holder.after); err != nil {
					t.Error(err)
				}
				says := strings.Replace(holder.says, "%d", fmt.Sprint(other.PgConn().PID()), 1)
				if a.Resource != "twin" || a.SQLState != "57014" ||
					strings.Count(a.Error(), says) != 1 {
					t.Errorf("at %s, want %q: %v", a.Resource, says, a)
				}
			})
		}
	}
}

// TestExpiredNamesLockWait: the statement has got its lock, and the transaction was too late.
func TestExpiredNamesLockWait(t *testing.T) {
	w := newTwins(t, 4)
	for kind, exec := range w.kinds {
		other := session(t, "BEGIN; "+pay)
		c := client.New(hasty{gavelOf(w.World), time.Second, new(atomic.Bool)})
		a := wantAborted(t, w.inTx(c, func(ctx context.Context) error {
			if _, err := w.SQLA.ExecContext(ctx, `INSERT INTO once VALUES (1)`); err != nil {
				return err
			}
			return waits(ctx, exec, func() {
				banktest.AwaitBlockerQuery(t, banktest.A, false)
				gavelOf(w.World).Settle()
				if _, err := other.Exec(t.Context(), "ROLLBACK"); err != nil {
					t.Error(err)
				}
			})
		}))
		if a.Resource != "twin" || a.Cause != txn.CauseExpired ||
			!strings.Contains(a.Error(), "a session of the database holds the row") {
			t.Errorf("%s: at %s: %v", kind, a.Resource, a)
		}
		gavelOf(w.World).Settle()
	}
}

// TestLookTakesNoLastConnection: a transaction may need it.
func TestLookTakesNoLastConnection(t *testing.T) {
	w := newTwins(t, 1)
	for _, exec := range w.kinds {
		err := w.inTx(w.Client, func(ctx context.Context) error {
			return exec(ctx, `SELECT pg_sleep(0.5)`)
		})
		if err != nil {
			t.Error(err)
		}
	}
	if s := w.byPgx.Stat(); s.AcquireCount() != 1 || s.CanceledAcquireCount() != 0 {
		t.Errorf("pgxtx has asked for a second connection: %+v", s)
	}
	if s := w.bySQL.Stats(); s.WaitCount != 0 {
		t.Errorf("sqltx has waited for a second connection: %+v", s)
	}
}

// TestMariaLockWait: an application cannot see who holds a lock at MariaDB, and is told of the one
// case that no patience helps with.
func TestMariaLockWait(t *testing.T) {
	s := newShop(t, func(c *driversql.Config) {
		c.Params = map[string]string{"innodb_lock_wait_timeout": "1"}
	})
	c := client.New(gaveltest.New(t, gaveltest.Of("stock", openStock(t, maria)),
		gaveltest.Of("twin", openStock(t, maria))))
	twin := sqltx.NewMySQL("twin", s.goods)
	a := wantAborted(t, c.InTx(t.Context(), func(ctx context.Context) error {
		if _, err := s.stock.ExecContext(ctx, take, 1); err != nil {
			return err
		}
		_, err := twin.ExecContext(ctx, take, 1)
		return err
	}))
	const says = "perhaps another call of this transaction holds the row"
	if a.Resource != "twin" || a.SQLState != "40001" ||
		strings.Count(a.Error(), says) != 1 || !strings.Contains(a.Error(), "at stock") {
		t.Errorf("at %s: %v", a.Resource, a)
	}
}
