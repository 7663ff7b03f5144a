package postgres

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/internal/postgres/branchsql"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// maxExporters limits the snapshots of one database that are importable at a time.
	maxExporters = 4
	// exporterCloseTimeout limits the ROLLBACK of an exporter.
	exporterCloseTimeout = time.Second
)

// exportSQL takes the isolation level. A serializable writer can import only the snapshot of a
// SERIALIZABLE READ WRITE transaction. The timeout exceeds the longest lease, and ends the session
// of a paused coordinator.
const exportSQL = `BEGIN ISOLATION LEVEL %s READ WRITE;
	SET LOCAL idle_in_transaction_session_timeout = '1min';
	SELECT pg_export_snapshot(), pg_current_snapshot()`

// exportPrefixSQL takes the snapshot while no branch is between its validation and its plain
// COMMIT. Later transactions of the serial order could otherwise be visible without that branch.
// The lock needs its own transaction, because the statement that waits already has a snapshot.
const exportPrefixSQL = `BEGIN; SELECT pg_advisory_lock(` + branchsql.LocalCommitLock + `); COMMIT;
	` + exportSQL + `, pg_advisory_unlock(` + branchsql.LocalCommitLock + `);
	SELECT gid FROM pg_prepared_xacts WHERE database = current_database()`

// exporter implements participant.Exporter.
type exporter struct {
	r     *Resource
	level txn.SnapshotLevel
	s     *session
	sight pgbranch.Sight
	// hasFailed means that the session may still hold the advisory lock.
	hasFailed bool
}

// OpenExporter implements participant.Isolator.
func (r *Resource) OpenExporter(
	ctx context.Context, level txn.SnapshotLevel,
) (participant.Exporter, error) {
	s, err := r.exporters.Acquire(ctx)
	if err != nil {
		return nil, err
	}
	return &exporter{r: r, level: level, s: s}, nil
}

// Export implements participant.Exporter.
func (e *exporter) Export(ctx context.Context) (participant.Export, error) {
	export, err := e.takeSnapshot(ctx)
	if e.hasFailed = err != nil; e.hasFailed {
		return export, fmt.Errorf("postgres: export a snapshot: %w", err)
	}
	return export, nil
}

func (e *exporter) takeSnapshot(ctx context.Context) (export participant.Export, err error) {
	sql, level := exportSQL, pgbranch.RepeatableRead
	switch e.level {
	case txn.SnapshotSerializable:
		level = pgbranch.Serializable
	case txn.SnapshotSerializableReadOnly:
		sql = exportPrefixSQL
	}
	if !e.s.Idle() {
		sql = "ROLLBACK; " + sql
	} else if level == pgbranch.Serializable && !e.s.hasMarkSeed {
		// Importers must see the seed. A database without marks can still use watchers.
		if err := e.s.createMarkSeed(ctx); err != nil && !errors.Is(err, errNoMarks) {
			return export, err
		}
	}
	results, err := queryAll(ctx, e.s.PgConn, fmt.Sprintf(sql, level))
	if err != nil {
		return export, err
	}
	last := len(results) - 1
	if e.level == txn.SnapshotSerializableReadOnly {
		for _, row := range results[last] {
			if name, err := txn.ParseName(row[0]); err == nil { // Other names are not gavel's.
				export.Prepared = append(export.Prepared, name)
			}
		}
		last--
	}
	export.Name, export.Text = results[last][0][0], results[last][0][1]
	export.Snapshot, err = pgbranch.ParseSnapshot(export.Text)
	export.Snapshot.Identity, export.Snapshot.Timeline = e.s.identity, e.s.timeline
	e.sight = pgbranch.Sight{Snapshot: export.Snapshot, Text: export.Text}
	return export, err
}

// Changed implements participant.Exporter.
func (e *exporter) Changed(ctx context.Context) (changed bool, err error) {
	err = e.r.validators.Use(ctx, func(s *session) (err error) {
		changed, err = pgbranch.CommittedSince(ctx, s.PgConn, e.sight)
		return err
	})
	return changed, err
}

// Close implements participant.Exporter.
func (e *exporter) Close() {
	if !e.hasFailed && !e.s.Idle() {
		ctx, cancel := context.WithTimeout(context.Background(), exporterCloseTimeout)
		defer cancel()
		e.hasFailed = e.s.Exec(ctx, "ROLLBACK").Close() != nil
	}
	e.r.exporters.Release(e.s, e.hasFailed || e.r.isAtOldPrimary(e.s))
}
