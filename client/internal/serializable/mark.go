package serializable

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
)

// markSQL takes whether the branch commits without PREPARE. It calls the function as the login
// role, so roles that the application switches to need no grants.
const markSQL = `SELECT pg_catalog.set_config('gavel.role', pg_catalog.current_setting('role'),
	true); SET LOCAL role TO DEFAULT; SELECT gavel.insert_mark(%t),
	pg_catalog.set_config('role', pg_catalog.current_setting('gavel.role'), true)`

// SetValidation is called before Protect. isLocal means that the branch will not be prepared. The
// branch uses a mark unless validate is nil. Only a local branch calls validate, and it uses a
// watcher if that call fails.
func (b *Branch) SetValidation(isLocal bool, validate func(context.Context, string) error) {
	b.isLocal, b.validate = isLocal, validate
}

func (b *Branch) usesMark() bool { return b.validate != nil }

// Mark returns the mark for the branch's vote, or "".
func (b *Branch) Mark() string { return b.mark }

// insertMark runs the statements of prelude first.
func (b *Branch) insertMark(ctx context.Context, conn *pgconn.PgConn, prelude string) error {
	row, err := b.write(ctx, conn, prelude+fmt.Sprintf(markSQL, b.isLocal))
	switch pgbranch.SQLState(err) {
	case "42501", "42883", "3F000": // A permission, the function or its schema is missing.
		return fmt.Errorf("%w; GlobalIsolation(Serializable) needs gavel init to have set up this "+
			"database and role", err)
	}
	if err == nil {
		b.mark = string(row[0])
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
