package pglog

import (
	"context"
	"math"
	"math/rand/v2"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// The entries of an expired lease stay in the table, but no call sees them.
const (
	grantSQL = `WITH expired AS (DELETE FROM gavel.log_lease WHERE id IN (SELECT id
			FROM gavel.log_lease WHERE expires <= clock_timestamp() FOR UPDATE SKIP LOCKED))
		INSERT INTO gavel.log_lease VALUES ($1, $2, clock_timestamp() + $2)`
	renewSQL = `UPDATE gavel.log_lease SET expires = clock_timestamp() + ttl
		WHERE id = $1 AND expires > clock_timestamp()`
	revokeSQL      = `DELETE FROM gavel.log_lease WHERE id = $1 AND expires > clock_timestamp()`
	isUnchangedSQL = `SELECT FROM gavel.log_head h JOIN gavel.log_entry e ON e.log = h.id
		WHERE h.name = $1 AND e.key = $2 AND e.revision <= $3 AND ` + isLiveSQL
)

// pollInterval is how late a standby may notice that the owner has left.
const pollInterval = 100 * time.Millisecond

// Grant implements etcdlog.Leases.
func (k kv) Grant(ctx context.Context, ttl time.Duration) (int64, error) {
	lease := 1 + rand.Int64N(math.MaxInt64)
	return lease, k.changeLease(ctx, grantSQL, lease, ttl)
}

// Renew implements etcdlog.Leases.
func (k kv) Renew(ctx context.Context, lease int64) error {
	return k.changeLease(ctx, renewSQL, lease)
}

// Revoke implements etcdlog.Leases.
func (k kv) Revoke(ctx context.Context, lease int64) error {
	return k.changeLease(ctx, revokeSQL, lease)
}

func (k kv) changeLease(ctx context.Context, sql string, lease int64, args ...any) error {
	hasRow, err := withSession(ctx, k.c.hints, func(ctx context.Context, s *session) (bool, error) {
		var b pgx.Batch
		s.queueLeaseLock(&b, lease)
		return s.commitWith(ctx, &b, sql, append([]any{lease}, args...))
	})
	if err == nil && !hasRow {
		return etcdlog.ErrNoLease
	}
	return err
}

// Changed implements etcdlog.KV. It returns at once if there is no such key.
func (k kv) Changed(ctx context.Context, key string, after int64) error {
	return pause.Until(ctx, pollInterval, func() (bool, error) {
		isUnchanged, err := k.c.execHint(ctx, isUnchangedSQL, k.c.cfg.Name, []byte(key), after)
		return !isUnchanged, err
	})
}

// execHint runs a statement whose commit may be lost, and reports whether it found a row.
func (c *Client) execHint(ctx context.Context, sql string, args ...any) (hasRow bool, err error) {
	return withSession(ctx, c.hints, func(ctx context.Context, s *session) (bool, error) {
		return s.commitWith(ctx, &pgx.Batch{}, sql, args)
	})
}

// commitWith commits a batch with one more statement, and reports whether that found a row.
func (s *session) commitWith(
	ctx context.Context, b *pgx.Batch, sql string, args []any,
) (hasRow bool, err error) {
	b.Queue(sql, args...).Exec(noteRows(&hasRow))
	err = s.commitBatch(ctx, b)
	return hasRow, err
}
