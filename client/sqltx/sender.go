package sqltx

import (
	"context"
	"database/sql"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/adapter/pglocal"
)

// sender runs the statements of one Tx, or of the outer transaction, on their common branch.
type sender struct {
	*branch
	// tx is nil for the outer transaction.
	tx *pglocal.Tx
}

// ExecContext runs a statement.
func (s sender) ExecContext(
	ctx context.Context, query string, args ...any,
) (result sql.Result, err error) {
	err = s.run(ctx, query, args, false, func() (err error) {
		result, err = s.session.ExecContext(ctx, query, args...)
		return err
	})
	return result, err
}

// QueryContext runs a statement with rows.
func (s sender) QueryContext(
	ctx context.Context, query string, args ...any,
) (rows *sql.Rows, err error) {
	err = s.run(ctx, query, args, true, func() (err error) {
		rows, err = s.session.QueryContext(s.rowsContext(ctx), query, args...)
		return err
	})
	if err != nil {
		return nil, err
	}
	return rows, rows.Err()
}

// QueryRowContext runs a statement with at most one row.
func (s sender) QueryRowContext(ctx context.Context, query string, args ...any) (row *sql.Row) {
	err := s.run(ctx, query, args, true, func() error {
		row = s.session.QueryRowContext(s.rowsContext(ctx), query, args...)
		return row.Err()
	})
	if row == nil {
		return failedRow(ctx, err)
	}
	return row
}

func (s sender) run(
	ctx context.Context, query string, args []any, hasRows bool, send func() error,
) error {
	return s.runStatement(ctx, query, hasRows, func() error {
		return s.sendWithSettings(ctx, query, args, send)
	})
}

// sendWithSettings calls send while the session has the sender's local settings. The caller holds
// the connection.
func (s sender) sendWithSettings(
	ctx context.Context, query string, args []any, send func() error,
) error {
	pg, ok := s.session.(*postgresSession)
	if !ok || s.tx == nil && !pg.Settings.IsTracking() {
		return send()
	}
	var assignments []pglocal.Assignment
	if text := pg.ResolveNames(query)[0]; pglocal.MaySet(text) {
		text, parameters, err := bindParameters(ctx, pg.Pgx, text, args)
		if err != nil {
			return err
		}
		assignments = pglocal.FindAssignments(text, parameters)
	}
	if len(assignments) == 0 && !pg.Settings.IsTracking() {
		return send()
	}
	err := pg.Use(func(conn *pgconn.PgConn) error {
		return pg.Settings.Before(ctx, conn, s.tx, assignments)
	})
	if err != nil {
		return err
	}
	if err := send(); err != nil {
		return err
	}
	pg.Settings.After(s.tx, assignments)
	return nil
}

// bindParameters returns the text and the parameters that pgx sends. pgx takes its options, such as
// pgx.NamedArgs, from the first arguments.
func bindParameters(
	ctx context.Context, conn *pgx.Conn, text string, args []any,
) (string, []any, error) {
	var rewriter pgx.QueryRewriter
	for ; len(args) > 0; args = args[1:] {
		switch option := args[0].(type) {
		case pgx.QueryRewriter:
			rewriter = option
			continue
		case pgx.QueryExecMode, pgx.QueryResultFormats, pgx.QueryResultFormatsByOID:
			continue
		}
		break
	}
	parameters := make([]any, len(args))
	for i, arg := range args {
		parameters[i] = arg
		if named, ok := arg.(sql.NamedArg); ok {
			parameters[i] = named.Value // pgx ignores the name.
		}
	}
	if rewriter == nil {
		return text, parameters, nil
	}
	return rewriter.RewriteQuery(ctx, conn, text, parameters)
}
