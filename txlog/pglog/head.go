package pglog

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// head holds a log's row in gavel.log_head and the identity of the connected server.
type head struct {
	isFound, isCurrent bool
	// stored is the server that the log was last known on.
	stored, actual server
	// isSameDatabase is false at another server, and after the restore of a dump.
	isSameDatabase, isLossless bool
	cluster                    int64
	secret                     []byte
	format                     int
}

const (
	readFormatSQL = `SELECT coalesce(max(version), 0) FROM gavel.log_format`
	readHeadSQL   = `SELECT ` + isCurrentSQL + `, h.system, h.database, h.timeline,
			` + isSameDatabaseSQL + `, h.lossless, h.cluster, h.secret
		FROM gavel.log_head h WHERE h.name = $1`
)

// queueReadHead queues the query for the head row. The result is valid once the batch commits.
func (c *Client) queueReadHead(b *pgx.Batch, s *session) *head {
	h := &head{actual: s.server}
	b.Queue(readFormatSQL).QueryRow(func(row pgx.Row) error { return row.Scan(&h.format) })
	c.queueWithServer(b, s, readHeadSQL).QueryRow(scanOptional(&h.isFound, &h.isCurrent,
		&h.stored.system, &h.stored.database, &h.stored.timeline, &h.isSameDatabase,
		&h.isLossless, &h.cluster, &h.secret))
	return h
}

// readHead reads the log's head row, and fails if the row is missing or unusable. The result is
// still valid if the error is [ErrNoTimeline].
func (c *Client) readHead(ctx context.Context) (head, error) {
	h, err := withSession(ctx, c.durable, func(ctx context.Context, s *session) (*head, error) {
		var b pgx.Batch
		h := c.queueReadHead(&b, s)
		queueBarrier(&b)
		return h, s.commitBatch(ctx, &b)
	})
	if err != nil {
		return head{}, err
	}
	return *h, c.checkHead(*h)
}

func (c *Client) checkHead(h head) error {
	switch {
	case h.format > formatVersion:
		return fmt.Errorf("%w (got format %d)", ErrNewerFormat, h.format)
	case !h.isFound:
		return c.noLogError()
	case h.actual.timeline == 0 && !h.isLossless:
		return ErrNoTimeline
	}
	return nil
}

// Secret returns 32 random bytes that are kept with the log, with which its processes can
// authenticate each other. Only roles that can read the log's tables can read the secret.
func (c *Client) Secret(ctx context.Context) ([]byte, error) {
	h, err := c.readHead(ctx)
	return h.secret, err
}

// execDurable runs and commits a statement, with the parameters of queueWithServer. It reports
// whether a row was affected.
func (c *Client) execDurable(ctx context.Context, sql string, args ...any) (bool, error) {
	return withSession(ctx, c.durable, func(
		ctx context.Context, s *session,
	) (hasRow bool, _ error) {
		var b pgx.Batch
		c.queueWithServer(&b, s, sql, args...).Exec(noteRows(&hasRow))
		queueBarrier(&b)
		err := s.commitBatch(ctx, &b)
		return hasRow, err
	})
}

func noteRows(hasRow *bool) func(pgconn.CommandTag) error {
	return func(tag pgconn.CommandTag) error {
		*hasRow = tag.RowsAffected() > 0
		return nil
	}
}
