package pgxtx

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/postgres"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// Replicas names pools of hot standbys of the same database. The caller still owns the pools. A
// client.ReadTx at the level client.Eventual reads at one of them. It waits up to a second for a
// standby that has applied what the client.Session of its context has seen, and otherwise reads at
// the primary. Defaults to none.
func Replicas(pools ...*pgxpool.Pool) Option {
	return func(db *DB) {
		for _, p := range pools {
			db.replicas = append(db.replicas, New(db.resource, p, ReadOnly()))
		}
	}
}

// How long and how often a read polls for a replica that has caught up.
const (
	replicaTimeout      = time.Second
	replicaPollInterval = 5 * time.Millisecond
)

// AddToRead implements client.ReadOption.
func (db *DB) AddToRead(p *client.ReadPlan) { p.Database(db.resource, db.openRead) }

func (db *DB) openRead(ctx context.Context, o client.ReadOptions) (client.ReadBranch, error) {
	var replicaErr error
	if o.Replica && len(db.replicas) > 0 {
		b, err := db.openAtReplica(ctx, o)
		if err == nil {
			return b, nil
		}
		replicaErr = err
	}
	b, err := db.openWithSnapshot(ctx, o)
	if err != nil {
		return nil, errors.Join(err, replicaErr)
	}
	return b, nil
}

// openAtReplica opens a branch at the first replica that has replayed o.Seen. It waits only if a
// replica can still catch up. The error describes the last replica tried.
func (db *DB) openAtReplica(ctx context.Context, o client.ReadOptions) (b *branch, err error) {
	ctx, cancel := context.WithTimeout(ctx, db.replicaTimeout)
	defer cancel()
	first := db.nextReplica.Add(1)
	seen := o.Seen
	o.Seen = txn.Position{} // The loop checks the position, so it can wait for a replica.
	for {
		lagging := false
		for i := range uint32(len(db.replicas)) {
			r := db.replicas[(first+i)%uint32(len(db.replicas))]
			if b, err = r.openWithSnapshot(ctx, o); err != nil {
				continue
			}
			if err = b.reading.Applied(ctx, seen, b.Reopen); err == nil {
				return b, nil
			}
			lagging = lagging || b.reading.Sight.Position.Before(seen)
			b.Finish(ctx, false)
		}
		if !lagging || !pause.For(ctx, replicaPollInterval) {
			return nil, fmt.Errorf("pgxtx: %s: no replica can serve the read: %w", db.resource, err)
		}
	}
}

func (db *DB) openWithSnapshot(ctx context.Context, o client.ReadOptions) (*branch, error) {
	opened, err := db.openBranch(ctx, o.OpenOptions)
	if err != nil {
		return nil, err
	}
	b := opened.(*branch)
	b.reading = &postgres.Reading{Lend: db.withSpareConn}
	if o.Imports {
		return b, nil
	}
	if err = b.takeSnapshot(ctx); err == nil {
		err = b.reading.CheckPlace(ctx, o, b.Reopen)
	}
	if err != nil {
		b.Finish(context.WithoutCancel(ctx), false)
		return nil, fmt.Errorf("pgxtx: %s: open a snapshot: %w", db.resource, err)
	}
	return b, nil
}

// takeSnapshot takes the snapshot and stores it in b.reading. It begins the branch if needed.
func (b *branch) takeSnapshot(ctx context.Context) error {
	row := make([]string, pgbranch.SightColumns)
	dest := make([]any, len(row))
	for i := range row {
		dest[i] = &row[i]
	}
	err := (&tx{b: b}).QueryRow(ctx, pgbranch.SightSQL).Scan(dest...)
	if err != nil {
		return err
	}
	b.reading.Sight, err = pgbranch.ReadSight(row)
	return err
}

var (
	_ client.ReadBranch       = (*branch)(nil)
	_ client.PositionedBranch = (*branch)(nil)
)

// Snapshot implements client.ReadBranch.
func (b *branch) Snapshot() txn.Snapshot { return b.reading.Snapshot() }

// Changed implements client.ReadBranch.
func (b *branch) Changed(ctx context.Context) (bool, error) { return b.reading.Changed(ctx) }

// Reopen implements client.ReadBranch.
func (b *branch) Reopen(ctx context.Context) error {
	if err := b.pgxTx().Rollback(ctx); err != nil {
		return fmt.Errorf("pgxtx: %s: open another snapshot: %w", b.db.resource, err)
	}
	b.setTx(nil)
	return b.takeSnapshot(ctx)
}

// ImportSnapshot begins a branch that was opened with client.OpenOptions.Imports.
func (b *branch) ImportSnapshot(ctx context.Context, s txn.ExportedSnapshot) error {
	if err := b.acquireConn(); err != nil {
		return err
	}
	defer b.Leave()
	o := b.beginOpts
	o.Snapshot = &s
	return b.beginWithSQL(ctx, pgbranch.BeginSQL(o))
}

// Position implements client.PositionedBranch.
func (b *branch) Position(ctx context.Context) (txn.Position, error) {
	return postgres.Position(ctx, b.db.withPoolConn, b.reading)
}

// ExportSnapshot returns the name of the snapshot that a client.ReadTx has at this database. Until
// the function of ReadTx returns, other sessions of the same server can import the snapshot with
// SET TRANSACTION SNAPSHOT at the start of a REPEATABLE READ transaction, or pg_dump --snapshot.
func (db *DB) ExportSnapshot(ctx context.Context) (name string, err error) {
	b, err := db.joinBranch(ctx)
	if err != nil {
		return "", err
	}
	if b.reading == nil || b.beginOpts.Isolation != pgbranch.RepeatableRead {
		return "", fmt.Errorf("%w: pgxtx: %s has no snapshot to export; use a ReadTx with "+
			"client.RepeatableRead or client.Strict", client.ErrNoSnapshot, db.resource)
	}
	err = db.QueryRow(ctx, "SELECT pg_catalog.pg_export_snapshot()").Scan(&name)
	return name, err
}
