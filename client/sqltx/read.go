package sqltx

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/postgres"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgopening"
	"github.com/gavel-tx/gavel/txn"
)

// AddToRead implements client.ReadOption, for PostgreSQL.
func (db *DB) AddToRead(p *client.ReadPlan) { p.Database(db.resource, db.openRead) }

func (db *DB) openRead(ctx context.Context, o client.ReadOptions) (client.ReadBranch, error) {
	if db.dialect != PostgreSQL {
		return nil, fmt.Errorf("%w: sqltx: %s: MariaDB and MySQL have no snapshots that can be "+
			"compared with those of other databases; read in an InTx with SELECT … LOCK IN SHARE "+
			"MODE", client.ErrNoSnapshot, db.resource)
	}
	opened, err := db.openBranch(ctx, o.OpenOptions, pgopening.Query)
	if err != nil {
		return nil, err
	}
	b := opened.(*branch)
	b.reading = &postgres.Reading{}
	if o.Imports {
		return b, nil
	}
	err = withStdlibConn(b.conn, func(c *stdlib.Conn) error {
		b.reading.Lend = db.spareConnLender(c.Conn())
		return nil
	})
	if err == nil {
		err = b.takeSnapshot(ctx)
	}
	if err == nil {
		err = b.reading.CheckPlace(ctx, o, b.Reopen)
	}
	if err != nil {
		b.Finish(context.WithoutCancel(ctx), false)
		return nil, fmt.Errorf("sqltx: %s: open a snapshot: %w", db.resource, err)
	}
	return b, nil
}

// takeSnapshot takes the snapshot of a branch that has begun, and stores it in b.reading.
func (b *branch) takeSnapshot(ctx context.Context) error {
	return withPgConn(b.conn, func(pg *pgconn.PgConn) (err error) {
		b.reading.Sight, err = pgbranch.See(ctx, pg)
		return err
	})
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
	err := withPgConn(b.conn, func(pg *pgconn.PgConn) error {
		if _, err := pg.Exec(ctx, "ROLLBACK").ReadAll(); err != nil {
			return err
		}
		return pgbranch.Begin(ctx, pg, b.beginOpts.postgresOptions())
	})
	if err != nil {
		return fmt.Errorf("sqltx: %s: open another snapshot: %w", b.db.resource, err)
	}
	return b.takeSnapshot(ctx)
}

// ImportSnapshot begins a branch that was opened with client.OpenOptions.Imports.
func (b *branch) ImportSnapshot(ctx context.Context, s txn.ExportedSnapshot) error {
	o := b.beginOpts.postgresOptions()
	o.Snapshot = &s
	err := withPgConn(b.conn, func(pg *pgconn.PgConn) error { return pgbranch.Begin(ctx, pg, o) })
	if err != nil {
		return b.db.fences.Explain(err, o)
	}
	return nil
}

// Position implements client.PositionedBranch.
func (b *branch) Position(ctx context.Context) (txn.Position, error) {
	if b.db.dialect != PostgreSQL {
		return txn.Position{}, fmt.Errorf("sqltx: %s: only PostgreSQL has positions",
			b.db.resource)
	}
	return postgres.Position(ctx, b.db.withPoolConn, b.reading)
}
