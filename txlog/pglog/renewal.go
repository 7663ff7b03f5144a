package pglog

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// The session that renews a lease holds an advisory lock on the lease's id. A copy of the server
// contains the lease, but not the lock.
const (
	lockLeaseSQL = `SELECT CASE WHEN $1::bigint <> 0 THEN pg_advisory_unlock($1) END,
		CASE WHEN pg_try_advisory_lock($2::bigint) THEN $2 ELSE 0 END`
	readLeaseSQL = `SELECT e.value, l.id, NOT pg_try_advisory_xact_lock_shared(l.id)
		FROM gavel.log_head h JOIN gavel.log_entry e ON e.log = h.id
			JOIN gavel.log_lease l ON l.id = e.lease
		WHERE h.name = $1 AND e.key = $5 AND l.expires > clock_timestamp() AND ` + isCurrentSQL
)

// queueLeaseLock moves the session's advisory lock to a lease.
func (s *session) queueLeaseLock(b *pgx.Batch, lease int64) {
	if s.lockedLease != lease {
		b.Queue(lockLeaseSQL, s.lockedLease, lease).QueryRow(func(row pgx.Row) error {
			return row.Scan(nil, &s.lockedLease)
		})
	}
}

// leaseRow is a key with a lease.
type leaseRow struct {
	isFound, isLocked bool
	value             []byte
}

// ReadIfRenewed returns the value of a key once its lease's holder is seen to run, or nil if the
// key is missing or expires. See [etcdlog.Store.Owner].
func (k kv) ReadIfRenewed(ctx context.Context, key string, _ etcdlog.Range) ([]byte, error) {
	var last leaseRow
	err := pause.Until(ctx, pollInterval, func() (_ bool, err error) {
		last, err = k.c.readLease(ctx, key)
		return !last.isFound || last.isLocked, err
	})
	if err != nil {
		return nil, err
	}
	return last.value, nil
}

func (c *Client) readLease(ctx context.Context, key string) (leaseRow, error) {
	return withSession(ctx, c.hints, func(ctx context.Context, s *session) (leaseRow, error) {
		var r leaseRow
		var lease int64
		var b pgx.Batch
		c.queueWithServer(&b, s, readLeaseSQL, []byte(key)).
			QueryRow(scanOptional(&r.isFound, &r.value, &lease, &r.isLocked))
		err := s.commitBatch(ctx, &b)
		// A session's own lock does not conflict with its attempt.
		r.isLocked = r.isLocked || lease == s.lockedLease
		return r, err
	})
}
