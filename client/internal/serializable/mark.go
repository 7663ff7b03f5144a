package serializable

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// SetValidation is called before Protect. isLocal means that the branch will not be prepared. The
// branch uses a mark unless validate is nil. Only a local branch calls validate, and it uses a
// watcher if that call fails.
func (b *Branch) SetValidation(isLocal bool, validate func(context.Context, string) error) {
	b.isLocal, b.validate = isLocal, validate
}

func (b *Branch) usesMark() bool { return b.validate != nil }

// Mark returns the mark for the branch's vote, or "".
func (b *Branch) Mark() string { return b.mark }

// insertMark is for a local branch. It runs the statements of prelude first.
func (b *Branch) insertMark(ctx context.Context, conn *pgconn.PgConn, prelude string) error {
	row, err := b.write(ctx, conn, prelude+pgbranch.LocalMarkSQL())
	if err == nil {
		b.mark = string(row[0])
	}
	return explainMissingSetup(err)
}

// Prepare calls send. A branch that uses a mark inserts the mark in the same round trip.
func (b *Branch) Prepare(
	o pgbranch.PrepareOptions, send func(pgbranch.PrepareOptions) pgbranch.Verdict,
) pgbranch.Verdict {
	o.NeedsValidation = b.usesMark()
	v := send(o)
	if b.mark = v.ValidationMark; b.usesMark() && b.mark == "" {
		if err := explainMissingSetup(explainReadOnly(v.Err)); !errors.Is(v.Err, err) {
			v.Err, v.Reason = err, err.Error()
		}
	}
	return v
}

func explainMissingSetup(err error) error {
	switch pgbranch.SQLState(err) {
	case "42501", "42883", "3F000": // A permission, the function or its schema is missing.
		return fmt.Errorf("%w; GlobalIsolation(Serializable) needs gavel init to have set up this "+
			"database and role", err)
	}
	return err
}

// CheckReads replaces Protect in a branch that will roll back. It fails with SQLSTATE 40001 if the
// data that the branch has read is no longer current.
func (b *Branch) CheckReads(ctx context.Context, conn *pgconn.PgConn) error {
	err := b.protect(ctx, conn, "")
	if errors.Is(err, errLost) {
		return errors.New(err.Error()) // Its SQLSTATE would claim a conflict.
	}
	if err != nil || !b.usesMark() {
		return err
	}
	return b.insertMark(ctx, conn, "") // A failed validation shows at the next write.
}
