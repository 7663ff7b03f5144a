package pgxtx

import (
	"context"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
)

const (
	// turnLocks is the class of the advisory locks (class, hash of a group's name). It is negative,
	// and the classes of tags are not.
	turnLocks = -0x67727073

	// turnSQL takes milliseconds and the lock's keys. It leaves lock_timeout as it was.
	turnSQL = `SELECT pg_catalog.set_config('lock_timeout', was, true) FROM (
		SELECT pg_catalog.current_setting('lock_timeout') AS was,
			pg_catalog.set_config('lock_timeout', '%s', true),
			pg_catalog.pg_advisory_xact_lock(%d, %d) OFFSET 0) AS turn`
	// limitSQL takes the marker's keys, and the milliseconds of a statement.
	limitSQL = `SELECT pg_catalog.pg_advisory_xact_lock_shared(%d, %d),
		CASE WHEN pg_catalog.current_setting('statement_timeout') = '0'
		THEN pg_catalog.set_config('statement_timeout', '%s', true) END`
)

func (c GroupConfig) turnKey() uint32 { return crc32.ChecksumIEEE([]byte(c.Name)) >> 1 }

// join takes a connection of each database.
func (r *groupRun) join(ctx context.Context, dbs []*DB, needsID bool) (err error) {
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

// begin begins the branches, and takes the turn at each database. All groups do that in the order
// of the names, so their turns cannot deadlock. A turn lasts until its branch has ended, also over
// PREPARE.
func (r *groupRun) begin(ctx context.Context) error {
	if !r.isSolo || r.hasOldCatalog() {
		// Callers that the last transaction has answered come back meanwhile.
		err := r.inParallel(func(b *groupBranch) error { return b.refreshCatalog(ctx) })
		if err != nil {
			return err
		}
	}
	r.cutoff = time.Now()
	takesTurn := r.hasBarriers() || r.cutoff.After(r.noTurnsUntil)
	for _, b := range r.branches {
		if err := b.begin(ctx, r.cfg, takesTurn); err != nil {
			return err
		}
	}
	return nil
}

func (b *groupBranch) begin(ctx context.Context, cfg GroupConfig, takesTurn bool) error {
	limit := formatMillis(cfg.statementLimit())
	sql := pgbranch.BeginSQL(b.beginOpts)
	if takesTurn {
		sql += "; " + fmt.Sprintf(turnSQL, limit, turnLocks, cfg.turnKey())
	}
	b.marker, b.needsSavepoint = rand.Int32(), true
	// Setup may end in a comment.
	sql += "; " + cfg.Setup[b.db.resource] + "\n; " +
		fmt.Sprintf(limitSQL, markerLocks, b.marker, limit)
	err := b.use(func() error { return b.beginBy(ctx, sql) })
	if takesTurn && (isLockWait(err) || pgbranch.SQLState(err) == codeCancelled) {
		return fmt.Errorf("%w: %w", errNoTurn, err)
	}
	return err
}
