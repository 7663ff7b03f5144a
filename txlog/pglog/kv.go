package pglog

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// kv implements etcdlog.KV and etcdlog.Server.
type kv struct {
	c *Client
	// isUnchecked makes Range ignore that the log has stopped.
	isUnchecked bool
}

const txnSQL = `SELECT * FROM gavel.log_txn($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12)`

// rangeSQL returns no row if there is no such log. Transactions commit in the order of their
// revisions, so the newest visible revision has no gap below it.
const rangeSQL = `SELECT ` + isCurrentSQL + `, h.cluster, ` + floorSQL + `,
		` + newestRevisionSQL + `, page.keys, page.values
	FROM gavel.log_head h, LATERAL (
		SELECT array_agg(key ORDER BY key) AS keys, array_agg(value ORDER BY key) AS values FROM (
			SELECT e.key, e.value FROM gavel.log_entry e
			WHERE e.log = h.id AND e.key >= $5 AND e.key < $6
				AND ($7::bigint = 0 OR e.revision <= $7) AND ` + isLiveSQL + `
			ORDER BY e.key LIMIT nullif($8::bigint, 0)) AS entries) AS page
	WHERE h.name = $1`

// barrierSQL makes its transaction write WAL, so the commit waits for the standby (rule P4 in
// doc.go): a row lock takes a transaction id and is logged. It conflicts with no other call, and
// leaves no old version of the row.
const barrierSQL = `SELECT FROM gavel.log_format WHERE ` + isDurableSQL + ` FOR KEY SHARE`

// queueBarrier adds the barrier, which fails if it locks no row.
func queueBarrier(b *pgx.Batch) {
	b.Queue(barrierSQL).Exec(func(tag pgconn.CommandTag) error {
		if tag.RowsAffected() == 0 {
			return errNoLongerDurable
		}
		return nil
	})
}

// queueWithServer adds a statement whose first parameters name the log and the server.
func (c *Client) queueWithServer(
	b *pgx.Batch, s *session, sql string, args ...any,
) *pgx.QueuedQuery {
	first := []any{c.cfg.Name, s.server.system, s.server.database, s.server.timeline}
	return b.Queue(sql, append(first, args...)...)
}

// commitBatch sends a batch as one transaction and waits for the commit. The transaction is marked
// as housekeeping, so strict reads at a resource on the same server ignore it.
func (s *session) commitBatch(ctx context.Context, b *pgx.Batch) error {
	b.Queue(housekeepingSQL).Exec(func(pgconn.CommandTag) error {
		// Only the commit follows. Earlier warnings say nothing about the standby: close to
		// transaction id wraparound, a server warns in each transaction.
		s.hasWarned = false
		return nil
	})
	return s.SendBatch(ctx, b).Close()
}

var housekeepingSQL = pgbranch.HousekeepingSQL()

// txnArgs returns the parameters of gavel.log_txn from the fifth on. A put first deletes its key.
func txnArgs(t etcdlog.Txn) []any {
	ifKeys, ifValues, ifExists := [][]byte{}, [][]byte{}, []bool{}
	for _, c := range t.If {
		ifKeys, ifValues = append(ifKeys, []byte(c.Key)), append(ifValues, c.Value)
		ifExists = append(ifExists, c.Exists)
	}
	keys, ends, values, leases := [][]byte{}, [][]byte{}, [][]byte{}, []int64{}
	for _, op := range t.Then {
		end, value := op.End, []byte(nil)
		if end == "" {
			end, value = op.Key+"\x00", append([]byte{}, op.Value...)
		}
		keys, ends = append(keys, []byte(op.Key)), append(ends, []byte(end))
		values, leases = append(values, value), append(leases, op.Lease)
	}
	elseKeys := [][]byte{}
	for _, key := range t.Else {
		elseKeys = append(elseKeys, []byte(key))
	}
	return []any{ifKeys, ifValues, ifExists, keys, ends, values, leases, elseKeys}
}

type txnRow struct {
	outcome           string
	cluster, revision *int64
	values            [][]byte
}

// Txn implements etcdlog.KV.
func (k kv) Txn(ctx context.Context, t etcdlog.Txn) (etcdlog.Result, error) {
	args := txnArgs(t)
	for {
		r, err := withSession(ctx, k.c.durable, func(
			ctx context.Context, s *session,
		) (r txnRow, _ error) {
			var b pgx.Batch
			k.c.queueWithServer(&b, s, txnSQL, args...).QueryRow(func(row pgx.Row) error {
				return row.Scan(&r.outcome, &r.cluster, &r.revision, &r.values)
			})
			err := s.commitBatch(ctx, &b)
			if err == nil && r.outcome == "not durable" {
				err = errNoLongerDurable
			}
			return r, err
		})
		switch {
		case err != nil:
			return etcdlog.Result{}, err
		case r.outcome == "then", r.outcome == "else":
			return etcdlog.Result{OK: r.outcome == "then", Values: r.values,
				Cluster: uint64(*r.cluster), Revision: *r.revision}, nil
		case r.outcome == "no lease":
			return etcdlog.Result{}, etcdlog.ErrNoLease
		case r.outcome != "mismatch":
			return etcdlog.Result{}, fmt.Errorf("%w: outcome %q", ErrNewerFormat, r.outcome)
		}
		if err := k.c.followFailover(ctx); err != nil {
			return etcdlog.Result{}, err
		}
	}
}

type rangeRow struct {
	isFound, isCurrent       bool
	cluster, floor, revision int64
	keys, values             [][]byte
}

func (c *Client) readRange(ctx context.Context, r etcdlog.Range) (rangeRow, error) {
	row, err := withSession(ctx, c.durable, func(
		ctx context.Context, s *session,
	) (p rangeRow, _ error) {
		var b pgx.Batch
		c.queueWithServer(&b, s, rangeSQL, []byte(r.From), []byte(r.To), r.Revision,
			int64(r.Limit)).
			QueryRow(scanOptional(&p.isFound, &p.isCurrent, &p.cluster, &p.floor, &p.revision,
				&p.keys, &p.values))
		// An old revision needs the barrier too: a replaced primary may have used the same revision
		// number for other writes.
		queueBarrier(&b)
		err := s.commitBatch(ctx, &b)
		return p, err
	})
	if err == nil && !row.isFound {
		err = c.noLogError()
	}
	return row, err
}

// scanOptional scans a row if there is one.
func scanOptional(isFound *bool, columns ...any) func(pgx.Row) error {
	return func(row pgx.Row) error {
		err := row.Scan(columns...)
		if *isFound = err == nil; errors.Is(err, pgx.ErrNoRows) {
			return nil
		}
		return err
	}
}

// Range implements etcdlog.KV. A log that has stopped can be read, with another cluster id.
func (k kv) Range(ctx context.Context, r etcdlog.Range) (etcdlog.Page, error) {
	for {
		row, err := k.c.readRange(ctx, r)
		if err != nil {
			return etcdlog.Page{}, err
		}
		page := etcdlog.Page{Cluster: uint64(row.cluster), Revision: row.revision}
		if !row.isCurrent && !k.isUnchecked {
			err := k.c.followFailover(ctx)
			if err == nil {
				continue
			}
			if _, isStopped := errors.AsType[*StoppedError](err); !isStopped {
				return etcdlog.Page{}, err
			}
			page.Cluster, page.Mismatch = ^page.Cluster, err
		}
		if r.Revision != 0 && (r.Revision < row.floor || r.Revision > row.revision) {
			return etcdlog.Page{}, errCompacted
		}
		for i, key := range row.keys {
			page.Pairs = append(page.Pairs, etcdlog.Pair{Key: string(key), Value: row.values[i]})
		}
		return page, nil
	}
}

// Space implements etcdlog.KV. PostgreSQL has no quota, and does not show its free disk.
func (kv) Space(context.Context) (used, quota int64, err error) { return 0, -1, nil }

// Version implements etcdlog.KV.
func (k kv) Version(ctx context.Context) (string, error) {
	return withSession(ctx, k.c.hints, func(_ context.Context, s *session) (string, error) {
		return s.PgConn().ParameterStatus("server_version"), nil
	})
}

// Name implements etcdlog.Server.
func (kv) Name() string { return "PostgreSQL" }

// Check implements etcdlog.Server.
func (k kv) Check(ctx context.Context) error {
	_, err := k.c.readHead(ctx)
	return err
}
