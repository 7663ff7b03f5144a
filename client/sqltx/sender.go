package sqltx

import (
	"context"
	"database/sql"
	"database/sql/driver"

	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/client/internal/helpers"
)

// sender runs the statements of one helper, or of the outer transaction, on their common branch.
type sender struct {
	*branch
	from helpers.Sender
}

// ExecContext runs a statement.
func (s sender) ExecContext(
	ctx context.Context, query string, args ...any,
) (result sql.Result, err error) {
	result = driver.RowsAffected(0) // for a statement that need not be sent
	err = s.run(ctx, query, args, false, func() (err error) {
		result, err = s.session.ExecContext(ctx, query, args...)
		return err
	})
	if err != nil {
		return nil, err
	}
	return result, nil
}

// QueryContext runs a statement with rows.
func (s sender) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	return s.query(ctx, query, args, func(*sql.Rows) error { return nil })
}

// query calls inspect with the new rows, while it holds the connection.
func (s sender) query(
	ctx context.Context, query string, args []any, inspect func(*sql.Rows) error,
) (rows *sql.Rows, err error) {
	err = s.run(ctx, query, args, true, func() (err error) {
		if rows, err = s.session.QueryContext(s.rowsContext(ctx), query, args...); err != nil {
			return err
		}
		return inspect(rows)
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

// run calls send while it holds the connection. send may run application code, such as a
// driver.Valuer.
func (s sender) run(
	ctx context.Context, query string, args []any, hasRows bool, send func() error,
) (err error) {
	st := &helpers.Statement{Sender: s.from, Texts: []string{query}, Args: [][]any{args},
		HasRows: hasRows}
	if err := s.helpers.Enter(ctx, st); err != nil {
		return err
	}
	if !isReadStatement(query) {
		s.MarkWritten() // The statement counts as a write even while it waits for a lock.
	}
	s.querying = hasRows
	if !st.IsRedundant {
		s.helpers.Use(func() { err = s.sendIfAdmitted(ctx, query, send) })
	}
	s.querying = false
	s.helpers.Finish(st, err)
	s.RecordStatement(err, false)
	if hasRows {
		s.MarkUnwatched(branches.UntilNextStatement)
	}
	s.Leave()
	return err
}
