package pgbranch

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
)

// Work is a statement of a branch that is queued to be sent in a batch.
type Work struct {
	// Statement is the name of a prepared statement on the connection.
	Statement string
	// Parameters are encoded as Formats specifies; nil means NULL. The caller owns the slices, and
	// must not modify them during the call.
	Parameters [][]byte
	Formats    []int16
	// Exactly, if not negative, is the number of rows that the statement must affect.
	Exactly int64
}

// ErrRows is wrapped by the error for a statement that affected an unexpected number of rows.
var ErrRows = errors.New("pgbranch: a statement affected another number of rows than it must")

// Do runs work in the open transaction on conn, in one round trip. A server error aborts the
// transaction. After [ErrRows] the transaction is still active, and the caller must roll it back.
func Do(ctx context.Context, conn *pgconn.PgConn, work []Work) error {
	replies, err := sendMessages(ctx, conn, pipelineMessage(workStatements(work)...))
	switch {
	case err != nil:
		return err
	case replies[0].err != nil:
		return replies[0].err
	case len(replies[0].results) != len(work):
		return fmt.Errorf("%w: %d answers to %d statements", ErrProtocol,
			len(replies[0].results), len(work))
	}
	return checkRowCounts(replies[0].results, work)
}

func workStatements(work []Work) []statement {
	all := make([]statement, len(work))
	for i, w := range work {
		all[i] = statement{name: w.Statement, encoded: w.Parameters, formats: w.Formats}
	}
	return all
}

// checkRowCounts returns an error for the first statement whose number of rows is wrong, or nil.
func checkRowCounts(results []result, work []Work) error {
	for i, w := range work {
		if err := Count(pgconn.NewCommandTag(results[i].tag), w.Exactly); err != nil {
			return err
		}
	}
	return nil
}

// Count checks a command tag against the row count in [Work.Exactly]. The error wraps [ErrRows].
func Count(tag pgconn.CommandTag, exactly int64) error {
	if exactly < 0 || tag.RowsAffected() == exactly {
		return nil
	}
	return rowCountError{fmt.Errorf("%w: %s, and it must be %d", ErrRows, tag, exactly)}
}

type rowCountError struct{ error }

func (e rowCountError) Unwrap() error { return e.error }

// OwnRollback keeps package client from reporting the error as a failure of the database.
func (rowCountError) OwnRollback() {}
