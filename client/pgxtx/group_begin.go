package pgxtx

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

const (
	// turnLocks is the class of the advisory locks (class, turnKey) that serialize the groups with
	// one name. Holding this lock is called having the turn. The class is negative to differ from
	// tags.
	turnLocks = -0x67727073

	// turnSQL acquires the turn and restores lock_timeout. Arguments: milliseconds, the lock's
	// keys.
	turnSQL = `SELECT pg_catalog.set_config('lock_timeout', was, true) FROM (
		SELECT pg_catalog.current_setting('lock_timeout') AS was,
			pg_catalog.set_config('lock_timeout', '%s', true),
			pg_catalog.pg_advisory_xact_lock(%d, %d) OFFSET 0) AS turn`
	// holderSQL finds the transaction that has the turn. Arguments: the lock's keys.
	holderSQL = `SELECT virtualtransaction FROM pg_catalog.pg_locks WHERE locktype = 'advisory'
		AND granted AND classid = (%d)::oid AND objid = %d AND objsubid = 2 AND database =
		(SELECT oid FROM pg_catalog.pg_database WHERE datname = pg_catalog.current_database())`
	// limitSQL takes the marker lock and sets a default statement_timeout. Arguments: the lock's
	// keys, milliseconds.
	limitSQL = `SELECT pg_catalog.pg_advisory_xact_lock_shared(%d, %d),
		CASE WHEN pg_catalog.current_setting('statement_timeout') = '0'
		THEN pg_catalog.set_config('statement_timeout', '%s', true) END`
)

// turnKey includes the resource, because two resources can be the same database.
func (c GroupConfig) turnKey(db *DB) uint32 {
	return crc32.ChecksumIEEE([]byte(c.Name+"\x00"+db.resource)) >> 1
}

// joinBranches takes a connection of each database.
func (r *groupRun) joinBranches(ctx context.Context, dbs []*DB, needsID bool) (err error) {
	for i, db := range dbs {
		b, err := joinGroupBranch(ctx, db, i)
		if err != nil {
			return err
		}
		b.catalog = r.catalogs[db]
		r.branches = append(r.branches, b)
	}
	// If the coordinator refuses, or is down, no lock is taken and members can leave the queue.
	if needsID {
		_, err = client.IDFrom(ctx)
	}
	return err
}

// hasBarriers reports whether the client has a client.GlobalIsolation.
func (r *groupRun) hasBarriers() bool { return r.branches[0].Barrier != nil }

// hasOldCatalog reports whether even a transaction of one member must read the catalog again.
func (r *groupRun) hasOldCatalog() bool {
	return slices.ContainsFunc(r.branches, func(b *groupBranch) bool {
		return time.Since(b.catalog.readAt) > r.cfg.statementLimit()
	})
}

// beginBranches begins the branches, and takes the turn at each database. All groups do that in
// resource name order, so their turns cannot deadlock. A turn lasts until its branch has ended,
// even past PREPARE.
func (r *groupRun) beginBranches(ctx context.Context) error {
	if !r.isSolo || r.hasOldCatalog() {
		// Meanwhile, the callers of the previous transaction can queue their next members.
		err := r.inParallel(func(b *groupBranch) error { return b.refreshCatalog(ctx) })
		if err != nil {
			return err
		}
	}
	r.cutoff = time.Now()
	takesTurn := r.cutoff.After(r.noTurnsUntil)
	for _, b := range r.branches {
		if err := b.begin(ctx, r.cfg, takesTurn); errors.Is(err, errNoTurn) {
			return errors.Join(err, r.checkTurnHolder(ctx, b))
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (b *groupBranch) begin(ctx context.Context, cfg GroupConfig, takesTurn bool) error {
	limit := formatMillis(cfg.statementLimit())
	sql := pgbranch.BeginSQL(b.beginOpts)
	if takesTurn {
		sql += "; " + fmt.Sprintf(turnSQL, limit, turnLocks, cfg.turnKey(b.db))
	}
	b.marker, b.needsSavepoint = rand.Int32(), true
	// Setup may end in a comment.
	sql += "; " + cfg.Setup[b.db.resource] + "\n; " +
		fmt.Sprintf(limitSQL, markerLocks, b.marker, limit)
	err := b.withConn(func() error { return b.beginWithSQL(ctx, sql) })
	if takesTurn && (isLockWait(err) || pgbranch.SQLState(err) == codeCancelled) {
		return fmt.Errorf("%w: %w", errNoTurn, err)
	}
	return err
}

// checkTurnHolder is called after a failed wait for a turn. It suspends the turns if one
// transaction has held this turn since the previous failure, because its process may be dead. A
// turn that passes from one busy group to the next is not suspended.
func (r *groupRun) checkTurnHolder(ctx context.Context, b *groupBranch) error {
	return b.db.withSpareConn(ctx, func(conn *pgconn.PgConn) error {
		sql := fmt.Sprintf(holderSQL, turnLocks, r.cfg.turnKey(b.db))
		results, err := conn.Exec(ctx, sql).ReadAll()
		if err != nil || len(results[0].Rows) == 0 {
			return err
		}
		holder := b.db.resource + " " + string(results[0].Rows[0][0])
		if holder == r.lastTurnHolder && !r.hasBarriers() {
			r.noTurnsUntil = time.Now().Add(turnPause)
			slog.Warn("gavel: a stalled transaction has the group's turn, so members are not "+
				"ordered across processes for a while", "group", r.cfg.Name,
				"resource", b.db.resource, "duration", turnPause)
		}
		r.lastTurnHolder = holder
		return nil
	})
}
