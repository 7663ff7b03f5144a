//go:build integration || soak

package sqltx_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"

	driversql "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/sqltx"
)

// opened is a database as libraries see it. One number is kept there, 100 at first.
type opened struct {
	*sql.DB
	t      *testing.T
	client *client.Client
	// add is SQL with an argument, get reads the number, and wrong fails at the server. Put takes
	// the id of a new row, and ids reads those of all.
	add, get, wrong, put, ids string
	// below is the pool, and resource what takes part.
	below    *sql.DB
	resource *sqltx.DB
	want     func(n int)
	// survivesErrors is true if a failed statement undoes only itself.
	survivesErrors bool
}

func openedPostgres(t *testing.T) *opened {
	b := newBank(t)
	return &opened{DB: openDoor(t, b.SQLB), t: t, client: b.Client, below: b.SQLPools[1],
		resource: b.SQLB,
		add:      credit, get: `SELECT bal FROM acct`, wrong: `INSERT INTO acct VALUES ('bob', 1)`,
		put: `INSERT INTO acct VALUES ($1, 100)`, ids: `SELECT id FROM acct`,
		want: func(n int) { t.Helper(); wantSettled(b, 100, n) }}
}

func openedMaria(t *testing.T) *opened {
	s := newShop(t)
	return &opened{DB: openDoor(t, s.stock), t: t, client: s.client, below: s.goods,
		resource: s.stock, add: `UPDATE goods SET n = n + ?`, get: `SELECT n FROM goods`,
		wrong: `INSERT INTO goods VALUES ('apples', 1)`,
		put:   `INSERT INTO goods VALUES (?, 100)`, ids: `SELECT id FROM goods`,
		want: func(n int) { t.Helper(); s.want(100, n) }, survivesErrors: true}
}

func openDoor(t *testing.T, db *sqltx.DB) *sql.DB {
	opened := sqltx.Open(db)
	t.Cleanup(func() {
		if err := opened.Close(); err != nil {
			t.Error(err)
		}
	})
	return opened
}

// eachOpened runs a test at both kinds of database.
func eachOpened(t *testing.T, f func(t *testing.T, o *opened)) {
	for name, open := range map[string]func(*testing.T) *opened{
		"PostgreSQL": openedPostgres, "MariaDB": openedMaria,
	} {
		t.Run(name, func(t *testing.T) { f(t, open(t)) })
	}
}

// executor is a *sql.DB, *sql.Conn or *sql.Tx.
type executor interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

func (o *opened) plus(ctx context.Context, on executor, n int) {
	o.t.Helper()
	if _, err := on.ExecContext(ctx, o.add, n); err != nil {
		o.t.Errorf("add %d: %v", n, err)
	}
}

func (o *opened) run(ctx context.Context, on executor, text string) {
	o.t.Helper()
	if _, err := on.ExecContext(ctx, text); err != nil {
		o.t.Errorf("%s: %v", text, err)
	}
}

// fails runs a statement whose error the application ignores.
func (o *opened) fails(ctx context.Context, on executor) {
	o.t.Helper()
	if _, err := on.ExecContext(ctx, o.wrong); err == nil {
		o.t.Error("a duplicate was taken")
	}
}

func (o *opened) begin(ctx context.Context) *sql.Tx {
	o.t.Helper()
	tx, err := o.BeginTx(ctx, nil)
	if err != nil {
		o.t.Fatal(err)
	}
	return tx
}

func (o *opened) ok(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Error(err)
	}
}

// TestOpenedDBRunsInTheTransaction of each call's context, whatever method the call is.
func TestOpenedDBRunsInTheTransaction(t *testing.T) {
	eachOpened(t, func(t *testing.T, o *opened) {
		stmt, err := o.Prepare(o.add) // as libraries do when they start
		o.ok(err)
		defer stmt.Close()
		refused := errors.New("refused")
		for _, end := range []error{refused, nil} {
			err := o.client.InTx(t.Context(), func(ctx context.Context) error {
				o.plus(ctx, o, 1)
				conn, err := o.Conn(ctx)
				o.ok(err)
				defer conn.Close()
				o.plus(ctx, conn, 10)
				_, err = stmt.ExecContext(ctx, 100)
				o.ok(err)
				tx := o.begin(ctx)
				_, err = tx.Exec(o.add, 1000)
				o.ok(err)
				_, err = tx.Stmt(stmt).Exec(10000)
				o.ok(err)
				o.ok(tx.Commit())
				o.ok(o.PingContext(ctx))
				var n int
				o.ok(o.QueryRowContext(ctx, o.get).Scan(&n))
				if n != 11211 {
					t.Errorf("saw %d", n)
				}
				return end
			})
			if !errors.Is(err, end) {
				t.Error(err)
			}
		}
		o.want(11211)
	})
}

// txCase is what a function does with Txs, and what is left of it.
type txCase struct {
	name string
	run  func(context.Context, *opened)
	// left is what was added, or -1 if the transaction must roll back with an error that says why.
	left int
	why  string
}

// txCases
//
//nolint:funlen // every case stands next to its effect
func txCases() []txCase {
	return []txCase{
		{"committed", func(ctx context.Context, o *opened) {
			tx := o.begin(ctx)
			o.plus(ctx, tx, 1)
			o.ok(tx.Commit())
		}, 1, ""},
		{"rolled back", func(ctx context.Context, o *opened) {
			o.plus(ctx, o, 1)
			tx := o.begin(ctx)
			o.plus(ctx, tx, 10)
			o.ok(tx.Rollback())
			o.plus(ctx, o, 100)
		}, 101, ""},
		{"an error undone", func(ctx context.Context, o *opened) {
			for range 3 {
				tx := o.begin(ctx)
				o.fails(ctx, tx)
				o.ok(tx.Rollback())
			}
			o.plus(ctx, o, 1)
		}, 1, ""},
		{"an error of the driver undone", func(ctx context.Context, o *opened) {
			tx := o.begin(ctx)
			if _, err := tx.ExecContext(ctx, o.add, make(chan int)); err == nil {
				o.t.Error("a channel was taken")
			}
			o.ok(tx.Rollback())
			o.plus(ctx, o, 1)
		}, 1, ""},
		{"an error kept", func(ctx context.Context, o *opened) {
			tx := o.begin(ctx)
			o.fails(ctx, tx)
			_ = tx.Commit()
		}, -1, "uplicate"},
		{"an error from before", func(ctx context.Context, o *opened) {
			o.fails(ctx, o)
			if tx, err := o.BeginTx(ctx, nil); err == nil {
				_ = tx.Rollback()
			}
		}, -1, "uplicate"},
		{"an error within, undone without", func(ctx context.Context, o *opened) {
			outer := o.begin(ctx)
			inner := o.begin(ctx)
			o.fails(ctx, inner)
			_ = inner.Commit()
			o.ok(outer.Rollback())
			o.plus(ctx, o, 1)
		}, 1, ""},
		{"one within another", func(ctx context.Context, o *opened) {
			outer := o.begin(ctx)
			o.plus(ctx, outer, 1)
			inner := o.begin(ctx)
			o.plus(ctx, inner, 10)
			o.ok(inner.Rollback())
			inner = o.begin(ctx)
			o.plus(ctx, inner, 100)
			o.ok(inner.Commit())
			o.ok(outer.Commit())
		}, 101, ""},
		{"the outer one committed first", func(ctx context.Context, o *opened) {
			outer, inner := o.begin(ctx), o.begin(ctx)
			o.plus(ctx, inner, 1)
			o.ok(outer.Commit())
			o.ok(inner.Rollback())
		}, 0, ""},
		{"an idle one rolled back first", func(ctx context.Context, o *opened) {
			outer, inner := o.begin(ctx), o.begin(ctx)
			o.plus(ctx, inner, 1)
			o.plus(ctx, o, 10)
			o.ok(outer.Rollback())
			o.ok(inner.Commit())
		}, 11, ""},
		{"rolled back after earlier work of others", func(ctx context.Context, o *opened) {
			tx := o.begin(ctx)
			o.plus(ctx, o, 1)
			o.plus(ctx, tx, 10)
			o.ok(o.QueryRowContext(ctx, o.get).Scan(new(int)))
			o.ok(tx.Rollback())
		}, 1, ""},
		{"rolled back around work of others", func(ctx context.Context, o *opened) {
			tx := o.begin(ctx)
			o.plus(ctx, tx, 10)
			o.plus(ctx, o, 1)
			o.ok(tx.Rollback())
		}, -1, "also undone the statements"},
		{"rolled back by SQL around another Tx", func(ctx context.Context, o *opened) {
			outer := o.begin(ctx)
			o.run(ctx, outer, `SAVEPOINT mine`)
			inner := o.begin(ctx)
			o.plus(ctx, inner, 1)
			o.ok(inner.Commit())
			_, _ = outer.ExecContext(ctx, `ROLLBACK TO mine`)
			_ = outer.Commit()
		}, -1, "also undone the statements"},
		{"a savepoint released around another Tx", func(ctx context.Context, o *opened) {
			outer := o.begin(ctx)
			o.run(ctx, outer, `SAVEPOINT mine`)
			o.plus(ctx, outer, 1)
			inner := o.begin(ctx)
			o.plus(ctx, inner, 10)
			o.run(ctx, outer, `RELEASE SAVEPOINT mine`)
			o.ok(inner.Rollback())
			o.ok(outer.Commit())
		}, 1, ""},
		{"the outer one rolled back first", func(ctx context.Context, o *opened) {
			outer, inner := o.begin(ctx), o.begin(ctx)
			o.plus(ctx, inner, 10)
			o.ok(outer.Rollback())
			o.ok(inner.Rollback())
			o.plus(ctx, o, 1)
		}, 1, ""},
		{"committed after it was undone", func(ctx context.Context, o *opened) {
			outer, inner := o.begin(ctx), o.begin(ctx)
			o.plus(ctx, outer, 1)
			o.plus(ctx, inner, 10)
			o.ok(outer.Rollback())
			if err := inner.Commit(); err == nil {
				o.t.Error("what was undone was committed")
			}
		}, -1, "undone by the Rollback"},
		{"forgotten", func(ctx context.Context, o *opened) {
			o.plus(ctx, o.begin(ctx), 1)
		}, -1, "neither committed nor rolled back"},
		{"forgotten within one that is undone", func(ctx context.Context, o *opened) {
			outer := o.begin(ctx)
			o.plus(ctx, outer, 100)
			o.plus(ctx, o.begin(ctx), 10)
			o.ok(outer.Rollback())
			o.plus(ctx, o, 1)
		}, 1, ""},
		{"a context that ends", func(ctx context.Context, o *opened) {
			short, cancel := context.WithCancel(ctx)
			tx := o.begin(short)
			o.plus(ctx, tx, 10)
			cancel()
			o.plus(ctx, o, 1) // must not be undone in silence
			if err := tx.Commit(); err == nil {
				o.t.Error("committed after the end of its context")
			}
		}, -1, "its context ended"},
		{"rows left open", func(ctx context.Context, o *opened) {
			tx := o.begin(ctx)
			rows, err := tx.QueryContext(ctx, o.get+` UNION ALL SELECT 7`)
			o.ok(err)
			if !rows.Next() {
				o.t.Error(rows.Err())
			}
			o.ok(tx.Commit())
			o.plus(ctx, o, 1)
		}, 1, ""},
		{"an error undone by SQL", func(ctx context.Context, o *opened) {
			tx := o.begin(ctx)
			o.plus(ctx, tx, 1)
			o.run(ctx, tx, `SAVEPOINT mine`)
			o.fails(ctx, tx)
			o.run(ctx, tx, `ROLLBACK TO SAVEPOINT mine`)
			o.run(ctx, tx, `RELEASE SAVEPOINT mine`)
			o.ok(tx.Commit())
		}, 1, ""},
		{"an error from before a savepoint by SQL", func(ctx context.Context, o *opened) {
			o.run(ctx, o, `SAVEPOINT mine`)
			_, err := o.ExecContext(ctx, o.add, make(chan int))
			if err == nil {
				o.t.Error("a channel was taken")
			}
			o.run(ctx, o, `SAVEPOINT mine`)
			o.run(ctx, o, `ROLLBACK TO mine`)
		}, -1, "chan int"},
		{"SQL that ends the transaction", func(ctx context.Context, o *opened) {
			if _, err := o.ExecContext(ctx, `COMMIT`); !errors.Is(err, sqltx.ErrControl) {
				o.t.Error(err)
			}
		}, -1, "COMMIT"},
	}
}

func TestTxIsASavepoint(t *testing.T) {
	eachOpened(t, func(t *testing.T, o *opened) {
		for _, c := range txCases() {
			if o.survivesErrors && strings.HasPrefix(c.name, "an error") {
				c.left = max(c.left, 0)
			}
			t.Run(c.name, func(t *testing.T) {
				o := *o
				o.t = t
				o.try(c)
			})
		}
	})
}

func (o *opened) try(c txCase) {
	o.t.Helper()
	err := o.client.InTx(o.t.Context(), func(ctx context.Context) error {
		c.run(ctx, o)
		return nil
	})
	if c.left >= 0 {
		o.ok(err)
		o.want(100 + c.left)
		o.plus(o.t.Context(), o.below, -c.left)
		return
	}
	if wantAborted(o.t, err); !strings.Contains(err.Error(), c.why) {
		o.t.Errorf("error %v, want one with %q", err, c.why)
	}
	o.want(100)
}

// TestTxAfterTheEnd sends nothing.
func TestTxAfterTheEnd(t *testing.T) {
	eachOpened(t, func(t *testing.T, o *opened) {
		var left *sql.Tx
		for _, end := range []func() error{
			func() error { return left.Commit() }, func() error { return left.Rollback() }} {
			err := o.client.InTx(t.Context(), func(ctx context.Context) error {
				left = o.begin(context.WithoutCancel(ctx))
				o.plus(ctx, left, 1)
				return nil
			})
			wantAborted(t, err)
			if _, err := left.Exec(o.add, 10); !errors.Is(err, client.ErrFinished) {
				t.Errorf("a statement after the end: %v", err)
			}
			if err := end(); !errors.Is(err, client.ErrFinished) {
				t.Errorf("the Tx ends after the transaction: %v", err)
			}
		}
		o.want(100)
	})
}

// TestPanicInATx rolls it back if the function recovers, as libraries do.
func TestPanicInATx(t *testing.T) {
	eachOpened(t, func(t *testing.T, o *opened) {
		err := o.client.InTx(t.Context(), func(ctx context.Context) error {
			func() {
				tx := o.begin(ctx)
				defer func() {
					_ = recover()
					o.ok(tx.Rollback())
				}()
				o.plus(ctx, tx, 10)
				panic("in a Tx")
			}()
			o.plus(ctx, o, 1)
			return nil
		})
		o.ok(err)
		o.want(101)
	})
}

// TestTxHasTheOptionsOfTheTransaction, or is refused.
func TestTxHasTheOptionsOfTheTransaction(t *testing.T) {
	o := openedPostgres(t)
	try := func(ask sql.TxOptions, say string, options ...client.Option) {
		t.Helper()
		err := o.client.InTx(t.Context(), func(ctx context.Context) error {
			tx, err := o.BeginTx(ctx, &ask)
			if err == nil {
				return tx.Commit()
			}
			return err
		}, options...)
		if say == "" && err != nil || say != "" && !strings.Contains(err.Error(), say) {
			t.Errorf("%+v: %v", ask, err)
		}
	}
	try(sql.TxOptions{Isolation: sql.LevelReadCommitted}, "")
	try(sql.TxOptions{Isolation: sql.LevelSerializable}, "client.Isolation")
	try(sql.TxOptions{Isolation: sql.LevelSerializable}, "", client.Isolation(client.Serializable))
	try(sql.TxOptions{Isolation: sql.LevelSnapshot}, "", client.Isolation(client.Serializable))
	try(sql.TxOptions{ReadOnly: true}, "client.ReadOnly")
	try(sql.TxOptions{ReadOnly: true}, "", client.ReadOnly())
}

// TestCallWithoutATransaction: nothing is sent, and the error says what to write.
func TestCallWithoutATransaction(t *testing.T) {
	eachOpened(t, func(t *testing.T, o *opened) {
		stmt, err := o.Prepare(o.add)
		o.ok(err)
		defer stmt.Close()
		for write, call := range map[string]func(ctx context.Context) error{
			"ExecContext(ctx": func(ctx context.Context) error {
				_, err := o.ExecContext(ctx, o.add, 1)
				return err
			},
			"QueryContext(ctx": func(ctx context.Context) error {
				return o.QueryRowContext(ctx, o.get).Scan(new(int))
			},
			"BeginTx(ctx": func(ctx context.Context) error {
				_, err := o.BeginTx(ctx, nil)
				return err
			},
			"write ExecContext(ctx": func(ctx context.Context) error {
				_, err := stmt.ExecContext(ctx, 1)
				return err
			},
		} {
			err := call(context.Background())
			if !errors.Is(err, client.ErrNoTransaction) || !strings.Contains(err.Error(), write) {
				t.Errorf("without a context: %v", err)
			}
			if err := call(t.Context()); !errors.Is(err, client.ErrNoTransaction) ||
				strings.Contains(err.Error(), write) {
				t.Errorf("with a context of no transaction: %v", err)
			}
		}
		// What libraries do when they open a database.
		o.ok(o.Ping())
		var version string
		o.ok(o.QueryRow(`select version()`).Scan(&version))
		o.want(100)
	})
}

// TestOpenedDBWithAutocommit is like its pool for calls without a transaction.
func TestOpenedDBWithAutocommit(t *testing.T) {
	b := newBank(t)
	db := openDoor(t, sqltx.New("bank_b", b.SQLPools[1], sqltx.PostgreSQL, sqltx.AllowAutocommit()))
	ok := func(err error) {
		t.Helper()
		if err != nil {
			t.Error(err)
		}
	}
	_, err := db.Exec(credit, 1)
	ok(err)
	for _, end := range []func(*sql.Tx) error{(*sql.Tx).Rollback, (*sql.Tx).Commit} {
		tx, err := db.Begin()
		ok(err)
		_, err = tx.Exec(credit, 10)
		ok(err)
		ok(end(tx))
	}
	conn, err := db.Conn(t.Context())
	ok(err)
	_, err = conn.ExecContext(t.Context(), `SET application_name = 'mine'`)
	ok(err)
	var name string
	ok(conn.QueryRowContext(t.Context(), `SHOW application_name`).Scan(&name))
	if name != "mine" {
		t.Errorf("the connection has changed: %q", name)
	}
	ok(conn.Close())
	ok(b.Client.InTx(t.Context(), func(ctx context.Context) error {
		_, err := db.ExecContext(ctx, credit, 100)
		return err
	}))
	wantSettled(b, 100, 211)
}

// TestOpenedDBReturnsErrorsOfTheDriver, for which libraries look by their type.
func TestOpenedDBReturnsErrorsOfTheDriver(t *testing.T) {
	eachOpened(t, func(t *testing.T, o *opened) {
		err := o.client.InTx(t.Context(), func(ctx context.Context) error {
			_, err := o.ExecContext(ctx, o.wrong)
			switch e := err.(type) {
			case *pgconn.PgError:
				if e.Code != "23505" {
					t.Error(err)
				}
			case *driversql.MySQLError:
				if e.Number != 1062 {
					t.Error(err)
				}
			default:
				t.Errorf("%T: %v", err, err)
			}
			return err
		})
		if a := wantAborted(t, err); a.SQLState == "" {
			t.Errorf("%+v", a)
		}
		o.want(100)
	})
}

// TestOpenedDBReportsErrorOfLaterResult, whether the application asks for that result or not.
func TestOpenedDBReportsErrorOfLaterResult(t *testing.T) {
	s := newShop(t, func(c *driversql.Config) { c.MultiStatements = true })
	db := openDoor(t, sqltx.NewMySQL("stock", s.goods, sqltx.AllowAutocommit()))
	for name, end := range map[string]func(*sql.Rows) error{
		"Close": (*sql.Rows).Close,
		"NextResultSet": func(rows *sql.Rows) error {
			if rows.NextResultSet() {
				t.Error("a second result")
			}
			return rows.Err()
		},
	} {
		read := func(ctx context.Context) error {
			rows, err := db.QueryContext(ctx, `SELECT 1; SELECT * FROM missing`)
			if err != nil {
				t.Fatal(err)
			}
			defer rows.Close()
			if !rows.Next() || rows.Next() || rows.Err() != nil {
				t.Errorf("the first result is not one row: %v", rows.Err())
			}
			if _, ok := errors.AsType[*driversql.MySQLError](end(rows)); !ok {
				t.Errorf("%s lost the error of the second result", name)
			}
			return nil
		}
		_ = read(t.Context())
		if err := s.client.InTx(t.Context(), read); err != nil {
			t.Errorf("after a handled error of %s: %v", name, err)
		}
	}
}
