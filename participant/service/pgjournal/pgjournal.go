// Package pgjournal stores a service's journal in a table of the service's own PostgreSQL database.
// A service method's changes commit atomically with the journal entry, so they take effect exactly
// once despite crashes.
//
//	journal, err := pgjournal.Open(ctx, pool, "gavel_journal")
//	r, err := service.Open(service.Config{Service: seats, Journal: journal})
//
//	func (s *Seats) Commit(ctx context.Context, branch txn.Name) error {
//		_, err := pgjournal.Tx(ctx).Exec(ctx, `UPDATE seats SET sold = true WHERE …`, …)
//		return err
//	}
//
// The process that opened the journal last owns the table. The owner holds an advisory lock, which
// keeps a second process out. A process can outlive the session that holds the lock, so each write
// transaction also locks and checks a row with the owner's token. Write transactions therefore run
// one at a time.
//
// Do not connect through a pooler in transaction mode. A failover to a lagging standby loses
// journal entries like any other data. The resource then reports Held until the journal has reached
// its earlier position again.
package pgjournal

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgsettings"
	"github.com/gavel-tx/gavel/participant/service"
)

// ErrInUse is returned by Open while another process has the journal open.
var ErrInUse = errors.New("pgjournal: another process uses the journal")

// ErrTaken is returned after another process has opened the journal. The error is permanent.
var ErrTaken = errors.New("pgjournal: another process has taken over the journal")

const (
	// lockWait is how long Open waits for another process to release the advisory lock.
	lockWait = time.Second
	// lockClass is the first half of the advisory lock's key; the second one is the table's oid.
	lockClass = 0x676a6e6c
	// closeWait bounds the graceful close of lockConn.
	closeWait = 5 * time.Second
	// maxPage bounds the entries that are read at once.
	maxPage = 1000
)

// Journal is a service.Journal in a table.
type Journal struct {
	pool  *pgxpool.Pool
	table string
	token []byte
	// lockConn is the session that holds the advisory lock. It is idle after Open.
	lockConn *pgx.Conn
	// writeLock serializes write transactions, so waiting callers do not hold a connection.
	writeLock chan struct{}
	once      sync.Once
	quit      chan struct{}
}

var _ service.Journal = (*Journal)(nil)

// Schema returns the statement that creates the table.
func Schema(table string) string {
	return "CREATE TABLE IF NOT EXISTS " + quoteTable(table) +
		" (key bytea PRIMARY KEY, value bytea NOT NULL)"
}

func quoteTable(table string) string { return pgx.Identifier(strings.Split(table, ".")).Sanitize() }

var tableName = regexp.MustCompile(`^([a-z_][a-z0-9_]{0,62}\.)?[a-z_][a-z0-9_]{0,62}$`)

// Open opens the journal in a table, "name" or "schema.name", and creates the table if it is
// missing. That requires the CREATE privilege on the schema, which ordinary roles lack on public
// since PostgreSQL 15. Without the privilege, the error includes the GRANT to run. Alternatively,
// an administrator can run [Schema] and grant SELECT, INSERT, UPDATE and DELETE on the table.
//
// The caller owns the pool and must close it after the journal.
func Open(ctx context.Context, pool *pgxpool.Pool, table string) (*Journal, error) {
	if !tableName.MatchString(table) {
		return nil, fmt.Errorf("pgjournal: table must be a lower-case name (got %.64q)", table)
	}
	j := &Journal{pool: pool, table: quoteTable(table), token: make([]byte, 16),
		writeLock: make(chan struct{}, 1), quit: make(chan struct{})}
	if _, err := rand.Read(j.token); err != nil {
		return nil, fmt.Errorf("pgjournal: draw a token: %w", err)
	}
	conn, err := pool.Acquire(ctx)
	if err != nil {
		return nil, fmt.Errorf("pgjournal: connect: %w", err)
	}
	j.lockConn = conn.Hijack()
	if err := j.takeOwnership(ctx, table); err != nil {
		err = pgbranch.ExplainTable(ctx, j.lockConn.PgConn(), table, err)
		j.closeLockConn()
		return nil, fmt.Errorf("pgjournal: open %s: %w", table, err)
	}
	return j, nil
}

// takeOwnership takes the advisory lock and then writes the owner's token.
func (j *Journal) takeOwnership(ctx context.Context, table string) error {
	// Disable idle timeouts, because the lock must last as long as the journal. Keep search_path,
	// which locates the table.
	if err := pgsettings.Set(ctx, j.lockConn.PgConn(), "search_path"); err != nil {
		return err
	}
	var there bool
	err := j.lockConn.QueryRow(ctx, "SELECT to_regclass($1) IS NOT NULL", j.table).Scan(&there)
	if err == nil && !there {
		_, err = j.lockConn.Exec(ctx, Schema(table))
	}
	if err == nil {
		_, err = j.lockConn.Exec(ctx, fmt.Sprint("SET lock_timeout = ", lockWait.Milliseconds()))
	}
	if err == nil {
		_, err = j.lockConn.Exec(ctx, "SELECT pg_advisory_lock($1, $2::regclass::oid::int)",
			lockClass, j.table)
	}
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code == "55P03" {
		return ErrInUse
	}
	if err != nil {
		return err
	}
	_, err = j.lockConn.Exec(ctx, "INSERT INTO "+j.table+" VALUES ('w', $1) "+
		"ON CONFLICT (key) DO UPDATE SET value = excluded.value", j.token)
	return err
}

// closeLockConn releases the advisory lock. The connection is closed even if Close fails.
func (j *Journal) closeLockConn() {
	ctx, cancel := context.WithTimeout(context.Background(), closeWait)
	defer cancel()
	_ = j.lockConn.Close(ctx)
}

// Close waits for the running write transaction and releases the advisory lock.
func (j *Journal) Close() error {
	j.once.Do(func() {
		j.writeLock <- struct{}{}
		close(j.quit)
		<-j.writeLock
		j.closeLockConn()
	})
	return nil
}

// CheckDurability implements service.DurabilityChecker.
func (j *Journal) CheckDurability(ctx context.Context) (problem string, err error) {
	const sql = `SELECT CASE WHEN current_setting('fsync') <> 'on' THEN 'fsync is off'
		WHEN relpersistence <> 'p' THEN 'its table is unlogged' ELSE '' END
		FROM pg_catalog.pg_class WHERE oid = to_regclass($1)`
	if err := j.pool.QueryRow(ctx, sql, j.table).Scan(&problem); err != nil {
		return "", fmt.Errorf("pgjournal: check %s: %w", j.table, err)
	}
	return problem, nil
}

// Joins implements service.Journal.
func (j *Journal) Joins() bool { return true }

type txKey struct{}

// Tx returns the journal's transaction from the context of a service method, or nil for any other
// context. Do not commit or roll back the transaction; return an error to roll it back.
func Tx(ctx context.Context) pgx.Tx {
	tx, _ := ctx.Value(txKey{}).(pgx.Tx)
	return tx
}

// lockWrites acquires writeLock and returns the function that releases it.
func (j *Journal) lockWrites(ctx context.Context) (end func(), err error) {
	select {
	case j.writeLock <- struct{}{}:
	case <-ctx.Done():
		return nil, fmt.Errorf("pgjournal: not begun: %w", context.Cause(ctx))
	}
	end = func() { <-j.writeLock }
	select {
	case <-j.quit:
		end()
		return nil, service.ErrClosed
	default:
		return end, nil
	}
}

// hexOutput supports pools that use the text protocol, where pgx can parse bytea only as hex. The
// setting is local to the transaction, because the sessions belong to the service.
const hexOutput = "set_config('bytea_output', 'hex', true)"

// Update implements service.Journal. It first locks the owner's row, so a replaced process waits
// for its successor and then returns [ErrTaken]. If synchronous_commit is off, Update turns it on
// for the transaction.
func (j *Journal) Update(
	ctx context.Context, f func(context.Context, service.Tx) error,
) error {
	end, err := j.lockWrites(ctx)
	if err != nil {
		return err
	}
	defer end()
	const owner = `SELECT value, ` + hexOutput + `,
		CASE WHEN current_setting('synchronous_commit') = 'off'
		THEN set_config('synchronous_commit', 'on', true) END FROM %s WHERE key = 'w' FOR UPDATE`
	return j.runAsOwner(ctx,
		pgx.TxOptions{IsoLevel: pgx.ReadCommitted, AccessMode: pgx.ReadWrite}, owner,
		func(e entries) error { return f(context.WithValue(ctx, txKey{}, e.tx), e) })
}

// View implements service.Journal.
func (j *Journal) View(ctx context.Context, f func(service.Tx) error) error {
	select {
	case <-j.quit:
		return service.ErrClosed
	default:
	}
	const owner = `SELECT value, ` + hexOutput + `, NULL FROM %s WHERE key = 'w'`
	return j.runAsOwner(ctx,
		pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly}, owner,
		func(e entries) error { return f(e) })
}

// runAsOwner runs f in a transaction, if this journal still owns the table.
func (j *Journal) runAsOwner(
	ctx context.Context, opts pgx.TxOptions, owner string, f func(entries) error,
) error {
	// An error from f is returned unchanged. Database errors are wrapped.
	var callbackErr error
	err := pgx.BeginTxFunc(ctx, j.pool, opts, func(tx pgx.Tx) error {
		var token []byte
		err := tx.QueryRow(ctx, fmt.Sprintf(owner, j.table)).Scan(&token, nil, nil)
		if errors.Is(err, pgx.ErrNoRows) || err == nil && !bytes.Equal(token, j.token) {
			err = ErrTaken
		}
		e := entries{ctx, tx, j.table}
		if err != nil {
			return e.withGrantHint(err)
		}
		callbackErr = f(e)
		return callbackErr
	})
	if callbackErr != nil || err == nil {
		return callbackErr
	}
	return fmt.Errorf("pgjournal: %w", err)
}

// entries implements service.Tx on a PostgreSQL transaction.
type entries struct {
	ctx   context.Context
	tx    pgx.Tx
	table string
}

// withGrantHint adds the required GRANT to a permission error. Until an operator runs it, no branch
// can be prepared or finished.
func (e entries) withGrantHint(err error) error {
	if pgErr, ok := errors.AsType[*pgconn.PgError](err); !ok || pgErr.Code != "42501" {
		return err
	}
	return fmt.Errorf("%w; run: GRANT SELECT, INSERT, UPDATE, DELETE ON %s TO %s;", err, e.table,
		pgx.Identifier{e.tx.Conn().Config().User}.Sanitize())
}

func (e entries) Get(key []byte) (value []byte, err error) {
	err = e.tx.QueryRow(e.ctx, "SELECT value FROM "+e.table+" WHERE key = $1", key).Scan(&value)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	}
	return value, e.withGrantHint(err)
}

func (e entries) Put(key, value []byte) error {
	if value == nil {
		_, err := e.tx.Exec(e.ctx, "DELETE FROM "+e.table+" WHERE key = $1", key)
		return e.withGrantHint(err)
	}
	_, err := e.tx.Exec(e.ctx, "INSERT INTO "+e.table+" VALUES ($1, $2) "+
		"ON CONFLICT (key) DO UPDATE SET value = excluded.value", key, value)
	return e.withGrantHint(err)
}

type entry struct{ Key, Value []byte }

// Scan reads in pages. The first page has one entry, because some callers need only that entry.
func (e entries) Scan(prefix []byte, f func(key, value []byte) (bool, error)) error {
	for from, page := prefix, 1; ; page = maxPage {
		rows, err := e.tx.Query(e.ctx, "SELECT key, value FROM "+e.table+
			" WHERE key >= $1 AND key < $2 ORDER BY key LIMIT $3", from, prefixEnd(prefix), page)
		if err != nil {
			return e.withGrantHint(err)
		}
		got, err := pgx.CollectRows(rows, pgx.RowToStructByPos[entry])
		if err != nil {
			return e.withGrantHint(err)
		}
		for _, g := range got {
			if more, err := f(g.Key, g.Value); err != nil || !more {
				return err
			}
		}
		if len(got) < page {
			return nil
		}
		// Appending a zero byte gives the smallest key after the last key.
		from = append(got[len(got)-1].Key, 0)
	}
}

// prefixEnd returns the smallest key above all keys with the prefix, which must not be all 0xff.
func prefixEnd(prefix []byte) []byte {
	next := bytes.Clone(prefix)
	for next[len(next)-1] == 0xff {
		next = next[:len(next)-1]
	}
	next[len(next)-1]++
	return next
}
