package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/pgdialect"
	"gorm.io/driver/mysql"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/sqltx"
)

const poolSize = 8

// handle is a library's pool, connection or transaction.
type handle interface {
	exec(ctx context.Context, text string) error
	query(ctx context.Context, text string, value *string) error
	// transact runs work in a transaction. Within a transaction, it uses a savepoint.
	transact(ctx context.Context, work func(handle) error) error
	// hold runs work on one connection of a pool.
	hold(ctx context.Context, work func(handle) error) error
}

var errNoPool = errors.New("this handle has no connections to lend")

func openPool(ctx context.Context, key poolKey) (handle, error) {
	if key.library == "pgx" {
		return openPgx(ctx, key)
	}
	isMySQL := strings.HasPrefix(key.url, "mysql:")
	db, err := openSQL(key, isMySQL)
	if err != nil {
		return nil, err
	}
	switch key.library {
	case "sql":
		return sqlHandle{db}, nil
	case "bun":
		return bunHandle{bun.NewDB(db, pgdialect.New())}, nil
	case "gorm":
		dialector := postgres.New(postgres.Config{Conn: db})
		if isMySQL {
			dialector = mysql.New(mysql.Config{Conn: db})
		}
		g, err := gorm.Open(dialector, &gorm.Config{Logger: logger.Discard})
		return gormHandle{g}, err
	}
	return nil, fmt.Errorf("unknown library %q", key.library)
}

// openSQL uses the drivers that gorm's dialects have registered.
func openSQL(key poolKey, isMySQL bool) (*sql.DB, error) {
	driver, source := "pgx", key.url
	if isMySQL {
		u, err := url.Parse(key.url)
		if err != nil {
			return nil, err
		}
		driver = "mysql"
		source = fmt.Sprintf("%s@tcp(%s)%s?multiStatements=true", u.User, u.Host, u.Path)
	}
	pool, err := sql.Open(driver, source)
	if err != nil {
		return nil, err
	}
	pool.SetMaxOpenConns(poolSize)
	pool.SetMaxIdleConns(poolSize)
	switch {
	case key.isControl:
		return pool, nil
	case isMySQL:
		return sqltx.Open(sqltx.NewMySQL(key.resource, pool)), nil
	}
	return sqltx.Open(sqltx.New(key.resource, pool, sqltx.PostgreSQL)), nil
}

// sqlHandle has a *sql.DB, *sql.Conn or *sql.Tx.
type sqlHandle struct {
	on interface {
		ExecContext(ctx context.Context, text string, args ...any) (sql.Result, error)
		QueryRowContext(ctx context.Context, text string, args ...any) *sql.Row
	}
}

func (h sqlHandle) exec(ctx context.Context, text string) error {
	_, err := h.on.ExecContext(ctx, text)
	return err
}

func (h sqlHandle) query(ctx context.Context, text string, value *string) error {
	return h.on.QueryRowContext(ctx, text).Scan(value)
}

func (h sqlHandle) transact(ctx context.Context, work func(handle) error) error {
	beginner, ok := h.on.(interface {
		BeginTx(context.Context, *sql.TxOptions) (*sql.Tx, error)
	})
	if !ok {
		return h.runInSavepoint(ctx, work)
	}
	tx, err := beginner.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	if err := work(sqlHandle{tx}); err != nil {
		return errors.Join(err, tx.Rollback())
	}
	return tx.Commit()
}

var savepointCount atomic.Int64

func (h sqlHandle) runInSavepoint(ctx context.Context, work func(handle) error) error {
	savepoint := fmt.Sprint("SAVEPOINT s", savepointCount.Add(1))
	if err := h.exec(ctx, savepoint); err != nil {
		return err
	}
	if err := work(h); err != nil {
		return errors.Join(err, h.exec(ctx, "ROLLBACK TO "+savepoint))
	}
	return h.exec(ctx, "RELEASE "+savepoint)
}

func (h sqlHandle) hold(ctx context.Context, work func(handle) error) error {
	pool, ok := h.on.(*sql.DB)
	if !ok {
		return errNoPool
	}
	conn, err := pool.Conn(ctx)
	if err != nil {
		return err
	}
	return errors.Join(work(sqlHandle{conn}), conn.Close())
}

type bunHandle struct{ on bun.IDB }

func (h bunHandle) exec(ctx context.Context, text string) error {
	_, err := h.on.NewRaw(text).Exec(ctx)
	return err
}

func (h bunHandle) query(ctx context.Context, text string, value *string) error {
	return h.on.NewRaw(text).Scan(ctx, value)
}

func (h bunHandle) transact(ctx context.Context, work func(handle) error) error {
	return h.on.RunInTx(ctx, nil, func(_ context.Context, tx bun.Tx) error {
		return work(bunHandle{tx})
	})
}

func (h bunHandle) hold(ctx context.Context, work func(handle) error) error {
	pool, ok := h.on.(*bun.DB)
	if !ok {
		return errNoPool
	}
	conn, err := pool.Conn(ctx)
	if err != nil {
		return err
	}
	return errors.Join(work(bunHandle{conn}), conn.Close())
}

type gormHandle struct{ on *gorm.DB }

func (h gormHandle) start(ctx context.Context) *gorm.DB {
	return h.on.Session(&gorm.Session{NewDB: true, Context: ctx})
}

func (h gormHandle) exec(ctx context.Context, text string) error {
	return h.start(ctx).Exec(text).Error
}

func (h gormHandle) query(ctx context.Context, text string, value *string) error {
	return h.start(ctx).Raw(text).Scan(value).Error
}

func (h gormHandle) transact(ctx context.Context, work func(handle) error) error {
	return h.start(ctx).Transaction(func(tx *gorm.DB) error { return work(gormHandle{tx}) })
}

func (h gormHandle) hold(ctx context.Context, work func(handle) error) error {
	return h.start(ctx).Connection(func(conn *gorm.DB) error { return work(gormHandle{conn}) })
}

// pgxQuerier is a *pgxpool.Pool, *pgxtx.DB or pgx.Tx.
type pgxQuerier interface {
	Begin(ctx context.Context) (pgx.Tx, error)
	Exec(ctx context.Context, text string, args ...any) (pgconn.CommandTag, error)
	QueryRow(ctx context.Context, text string, args ...any) pgx.Row
}

type pgxHandle struct{ on pgxQuerier }

func openPgx(ctx context.Context, key poolKey) (handle, error) {
	config, err := pgxpool.ParseConfig(key.url)
	if err != nil {
		return nil, err
	}
	config.MaxConns = poolSize
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil || key.isControl {
		return pgxHandle{pool}, err
	}
	// The driver must also compile with release 0.8.0, whose DB has no Begin.
	db, ok := any(pgxtx.New(key.resource, pool)).(pgxQuerier)
	if !ok {
		return nil, errors.New("pgxtx.DB has no Begin")
	}
	return pgxHandle{db}, nil
}

func (h pgxHandle) exec(ctx context.Context, text string) error {
	_, err := h.on.Exec(ctx, text)
	return err
}

func (h pgxHandle) query(ctx context.Context, text string, value *string) error {
	return h.on.QueryRow(ctx, text).Scan(value)
}

func (h pgxHandle) transact(ctx context.Context, work func(handle) error) error {
	return pgx.BeginFunc(ctx, h.on, func(tx pgx.Tx) error { return work(pgxHandle{tx}) })
}

func (pgxHandle) hold(context.Context, func(handle) error) error { return errNoPool }
