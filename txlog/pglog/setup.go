package pglog

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// Init calls [Client.Setup], creates an empty log durably and returns its id. The error wraps
// txlog.ErrExists if the log already exists.
func (c *Client) Init(ctx context.Context, isLossless bool) (txn.LogID, error) {
	if err := c.Setup(ctx, isLossless); err != nil {
		return 0, err
	}
	return coordinator.InitIn(ctx, c.Store())
}

// Setup creates the tables and the log's head row if they are missing, so a log can be created or
// moved here. The role needs permission to create the schema gavel, or tables in it. isLossless
// declares that no failover of the server loses an acknowledged commit; an existing log keeps its
// declaration. The changes are durable when Setup returns nil, and nothing is changed if Setup
// rejects the server.
func (c *Client) Setup(ctx context.Context, isLossless bool) error {
	if c.prefix != c.cfg.Name {
		return fmt.Errorf("pglog: the name of a new log must have no slash (got %q)", c.prefix)
	}
	if _, err := withSession(ctx, c.durable, func(ctx context.Context, s *session) (any, error) {
		return nil, s.createHead(ctx, c.cfg.Name, isLossless)
	}); err != nil {
		return err
	}
	h, err := c.readHead(ctx)
	if err != nil && !errors.Is(err, ErrNoTimeline) {
		return err
	}
	if h.isLossless == isLossless {
		return err
	}
	// Change the declaration only if the row's log was moved away or was never completed.
	if _, err := c.uncheckedStore().Tip(ctx); !errors.Is(err, txlog.ErrNotALog) {
		return err
	}
	return c.SetLossless(ctx, isLossless)
}

// insertHeadSQL leaves tables of a newer format alone.
const insertHeadSQL = `INSERT INTO gavel.log_head
		(name, system, database, timeline, relation, cluster, lossless)
	SELECT $1, $2::bigint, $3::oid, $4::bigint, 'gavel.log_head'::regclass, $5::bigint, $6::boolean
	FROM gavel.log_format WHERE version = $7::int ON CONFLICT (name) DO NOTHING`

// createHead creates the tables and the row in one transaction. It cannot use commitBatch, which
// prepares all statements before the tables exist.
func (s *session) createHead(ctx context.Context, name string, isLossless bool) error {
	if s.server.timeline == 0 && !isLossless {
		return ErrNoTimeline
	}
	var args [][]byte
	for _, arg := range []any{name, s.server.system, s.server.database, s.server.timeline,
		newClusterID(), isLossless, formatVersion} {
		args = append(args, fmt.Append(nil, arg))
	}
	var b pgconn.Batch
	b.ExecParams(schemaSQL, nil, nil, nil, nil)
	b.ExecParams(insertHeadSQL, args, nil, nil, nil)
	b.ExecParams(housekeepingSQL, nil, nil, nil, nil)
	return s.PgConn().ExecBatch(ctx, &b).Close()
}

// newClusterID returns a positive id. A stopped log reports the complement of its id.
func newClusterID() int64 { return 1 + rand.Int64N(1<<62) }

// setLosslessSQL sets the lossless flag, which never applies to a past failover.
const setLosslessSQL = `UPDATE gavel.log_head h SET lossless = $5
	WHERE h.name = $1 AND CASE WHEN $5
		THEN ` + isSameDatabaseSQL + ` AND $4::bigint IN (0, h.timeline) ELSE $4 <> 0 END`

// SetLossless declares that no future failover of the server loses an acknowledged commit, or
// withdraws the declaration. It may be called while the log is open, and is durable when it returns
// nil.
//
// A stopped log rejects the declaration with a [*StoppedError] until [Client.Accept] is called. A
// server that hides its timeline rejects the withdrawal with [ErrNoTimeline]. Neither changes data.
func (c *Client) SetLossless(ctx context.Context, isLossless bool) error {
	for {
		h, err := c.readHead(ctx)
		if err != nil && (!isLossless || !errors.Is(err, ErrNoTimeline)) {
			return err
		}
		switch isHidden := h.actual.timeline == 0; {
		case h.isLossless == isLossless:
			return nil
		case !isLossless && isHidden:
			return ErrNoTimeline
		case isLossless && !h.isCurrent && (!isHidden || !h.isSameDatabase):
			reason, _ := h.describeChange()
			return &StoppedError{Name: c.cfg.Name, Reason: reason}
		}
		if isSet, err := c.execDurable(ctx, setLosslessSQL, isLossless); isSet || err != nil {
			return err
		}
	}
}
