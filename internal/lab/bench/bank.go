package bench

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/internal/postgres/pgsettings"
	"github.com/gavel-tx/gavel/txn"
)

// bank is one database as the clients see it.
type bank struct {
	Resource
	pool *pgxpool.Pool
	db   *pgxtx.DB
	// ownsTable says that the table is ours to drop.
	ownsTable bool
	// What the server is and allows.
	identity, version     string
	maxPrepared, maxConns int
	settings              map[string]string
}

const (
	// AccountTable has the columns id and balance.
	AccountTable   = "gavel_bench_account"
	openingBalance = 1_000_000
	// The clearing away of old row versions at its own time would hit some lines and spare others:
	// it is done before each cell. Half-empty pages take a new version next to the old one.
	createSQL = `CREATE TABLE ` + AccountTable + ` (id int PRIMARY KEY, balance bigint NOT NULL)
		WITH (fillfactor = 50, autovacuum_enabled = off)`
	fillSQL = `INSERT INTO ` + AccountTable +
		` SELECT i, $1 FROM generate_series(0, $2::int - 1) AS i`
	addSQL = `UPDATE ` + AccountTable + ` SET balance = balance + $1 WHERE id = $2`
	// addStatement is the name of addSQL as a prepared statement.
	addStatement = "gavel_bench_add"

	codeDuplicateTable = "42P07"
	// spareConns are for ourselves and for coordinators.
	spareConns = 20
	// lockTimeout ends a deadlock over two databases, which neither of them can see.
	lockTimeout    = 2 * time.Second
	connectTimeout = 10 * time.Second
)

// ErrUnreachable is wrapped by the error of a run whose databases or coordinator do not answer.
var ErrUnreachable = errors.New("bench: no answer")

// ErrTable is wrapped by the error of a run whose table is there already.
var ErrTable = errors.New("bench: the table " + AccountTable + " exists already")

// openBank connects and looks at the server; it changes nothing.
func openBank(ctx context.Context, r Resource, clients int) (*bank, error) {
	cfg, err := pglogin.ParseDSN(r.DSN)
	if err != nil {
		return nil, fmt.Errorf("%w: resource %s: %w", ErrConfig, r.Name, err)
	}
	cfg.MaxConns = int32(clients + 2)
	// Connections that a quiet line does not use must still be there for the next one.
	cfg.MaxConnIdleTime, cfg.MaxConnLifetime = time.Hour, time.Hour
	cfg.ConnConfig.ConnectTimeout = connectTimeout
	cfg.ConnConfig.RuntimeParams["application_name"] = "gavel bench"
	cfg.ConnConfig.RuntimeParams["lock_timeout"] =
		strconv.FormatInt(lockTimeout.Milliseconds(), 10)
	// The search path says where the table is made.
	pgsettings.Configure(&cfg.ConnConfig.Config, "lock_timeout", "search_path")
	b := &bank{Resource: r}
	if b.pool, err = pgxpool.NewWithConfig(ctx, cfg); err != nil {
		return nil, fmt.Errorf("%w: resource %s: %w", ErrConfig, r.Name, err)
	}
	b.db = pgxtx.New(r.Name, b.pool)
	if err := b.loadServerInfo(ctx); err != nil {
		b.pool.Close()
		return nil, fmt.Errorf("%w: resource %s: %w", ErrUnreachable, r.Name, err)
	}
	return b, nil
}

// settingsSQL reads the settings that figures depend on.
const settingsSQL = `SELECT name, current_setting(name) FROM pg_settings WHERE name IN
	('fsync', 'synchronous_commit', 'full_page_writes', 'wal_sync_method', 'shared_buffers',
	'max_connections', 'max_prepared_transactions', 'max_wal_size', 'commit_delay')`

func (b *bank) loadServerInfo(ctx context.Context) error {
	err := b.pool.QueryRow(ctx, `SELECT system_identifier::text, current_setting('server_version'),
		current_setting('max_prepared_transactions')::int, current_setting('max_connections')::int
		FROM pg_control_system()`).Scan(&b.identity, &b.version, &b.maxPrepared, &b.maxConns)
	if err != nil {
		return err
	}
	rows, err := b.pool.Query(ctx, settingsSQL)
	if err != nil {
		return err
	}
	b.settings = map[string]string{}
	var name, value string
	_, err = pgx.ForEachRow(rows, []any{&name, &value}, func() error {
		b.settings[name] = value
		return nil
	})
	return err
}

// ErrCapacity is wrapped by the error of a run for which a server allows too little.
var ErrCapacity = errors.New("bench: a server allows too little")

// checkCapacity refuses servers that would run out of slots or connections in the middle of it.
// Databases of one server share both.
func checkCapacity(banks []*bank, cfg Config) error {
	prepared, connections := map[string]int{}, map[string]int{}
	for i, b := range banks {
		prepared[b.identity] += cfg.maxClients(i)
		connections[b.identity] += cfg.maxClients(i) + spareConns
	}
	var errs []error
	for _, b := range banks {
		if need := prepared[b.identity]; b.maxPrepared < need {
			errs = append(errs, fmt.Errorf("%w: resource %s: max_prepared_transactions is %d, and "+
				"this run needs %d", ErrCapacity, b.Name, b.maxPrepared, need))
		}
		if need := connections[b.identity]; b.maxConns < need {
			errs = append(errs, fmt.Errorf("%w: resource %s: max_connections is %d, and this run "+
				"needs %d", ErrCapacity, b.Name, b.maxConns, need))
		}
	}
	return errors.Join(errs...)
}

// populateTable makes the table.
func (b *bank) populateTable(ctx context.Context, accounts int) error {
	err := b.createTable(ctx)
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == codeDuplicateTable {
		return fmt.Errorf("%w at resource %s", ErrTable, b.Name)
	}
	b.ownsTable = err == nil
	if err == nil {
		_, err = b.pool.Exec(ctx, fillSQL, openingBalance, accounts)
	}
	if err != nil {
		return fmt.Errorf("bench: make the table at resource %s: %w", b.Name, err)
	}
	return nil
}

// createTable names the GRANT to run where the role may make no table.
func (b *bank) createTable(ctx context.Context) error {
	return b.pool.AcquireFunc(ctx, func(conn *pgxpool.Conn) error {
		_, err := conn.Exec(ctx, createSQL)
		return pgbranch.ExplainTable(ctx, conn.Conn().PgConn(), AccountTable, err)
	})
}

// vacuum clears away what a round has left.
func (b *bank) vacuum(ctx context.Context) error {
	if _, err := b.pool.Exec(ctx, "VACUUM ANALYZE "+AccountTable); err != nil {
		return fmt.Errorf("bench: vacuum at resource %s: %w", b.Name, err)
	}
	return nil
}

func (b *bank) sumBalances(ctx context.Context) (int64, error) {
	var sum int64
	err := b.pool.QueryRow(ctx, "SELECT sum(balance)::bigint FROM "+AccountTable).Scan(&sum)
	if err != nil {
		return 0, fmt.Errorf("bench: add up the balances at resource %s: %w", b.Name, err)
	}
	return sum, nil
}

// listPrepared returns the prepared transactions of this database whose names begin with one of
// these.
func (b *bank) listPrepared(ctx context.Context, prefixes []string) ([]string, error) {
	rows, err := b.pool.Query(ctx, `SELECT gid FROM pg_prepared_xacts
		WHERE database = current_database() AND gid ^@ ANY ($1::text[])`, prefixes)
	if err != nil {
		return nil, fmt.Errorf("bench: list what is prepared at resource %s: %w", b.Name, err)
	}
	return pgx.CollectRows(rows, pgx.RowTo[string])
}

// awaitNonePrepared waits until nothing with these names is prepared. What it has seen counts, also
// if time is over in the middle of the next look.
func (b *bank) awaitNonePrepared(ctx context.Context, prefixes []string) error {
	var seen []string
	for {
		left, err := b.listPrepared(ctx, prefixes)
		if err == nil {
			seen = left
		}
		switch {
		case err != nil && (ctx.Err() == nil || len(seen) == 0):
			return err
		case len(seen) == 0:
			return nil
		case !pause.For(ctx, pollInterval):
			return fmt.Errorf("%w: %d branches stay prepared at resource %s, for example %s",
				ErrAudit, len(seen), b.Name, seen[0])
		}
	}
}

// awaitNoMarkers waits until the coordinators have removed the markers of all commits.
func (b *bank) awaitNoMarkers(ctx context.Context, logs []txn.LogID) error {
	return b.pool.AcquireFunc(ctx, func(conn *pgxpool.Conn) error {
		for _, log := range logs {
			for {
				left, err := pgbranch.ListMarkers(ctx, conn.Conn().PgConn(), log, 1, 1)
				if err != nil {
					return err
				}
				if len(left) == 0 {
					break
				}
				if !pause.For(ctx, pollInterval) {
					return fmt.Errorf("%w: markers stay at resource %s, for example that of %s",
						ErrAudit, b.Name, left[0])
				}
			}
		}
		return nil
	})
}

// deleteMarkers removes all markers of the coordinators, which keep those that say never.
func (b *bank) deleteMarkers(ctx context.Context, logs []txn.LogID) error {
	for _, log := range logs {
		_, err := b.pool.Exec(ctx, "DELETE FROM gavel.marker WHERE txid BETWEEN $1 AND $2",
			txn.NewID(log, 1).String(), txn.NewID(log, txn.MaxSeq).String())
		if err != nil {
			return fmt.Errorf("bench: remove markers at resource %s: %w", b.Name, err)
		}
	}
	return nil
}

// rollBackPrepared rolls back what lines that were cut off have left prepared by hand. Half of such
// a transfer may be committed; the table is about to go.
func (b *bank) rollBackPrepared(ctx context.Context, prefixes []string) error {
	left, err := b.listPrepared(ctx, prefixes)
	for _, name := range left {
		_, e := b.pool.Exec(ctx, "ROLLBACK PREPARED '"+name+"'")
		err = errors.Join(err, e)
	}
	return err
}

// close drops the table and disconnects.
func (b *bank) close(ctx context.Context) error {
	defer b.pool.Close()
	if !b.ownsTable {
		return nil
	}
	if _, err := b.pool.Exec(ctx, "DROP TABLE "+AccountTable); err != nil {
		return fmt.Errorf("bench: drop the table at resource %s: %w", b.Name, err)
	}
	return nil
}
