package pgxtx

import (
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// batchResults wraps pgx.BatchResults and keeps the branch's connection busy until Close.
type batchResults struct {
	pgx.BatchResults
	b     *branch
	ended bool
}

// Exec implements pgx.BatchResults.
func (r *batchResults) Exec() (tag pgconn.CommandTag, err error) {
	if err = r.b.Resume(); err != nil {
		return tag, err
	}
	r.b.useConn(func() { tag, err = r.BatchResults.Exec() })
	r.b.recordResult(tag, err)
	r.b.Pause()
	return tag, err
}

// Query implements pgx.BatchResults.
func (r *batchResults) Query() (pgx.Rows, error) {
	if err := r.b.Resume(); err != nil {
		return errRows{err}, err
	}
	var inner pgx.Rows
	var err error
	r.b.useConn(func() { inner, err = r.BatchResults.Query() })
	if err != nil {
		r.b.recordResult(pgconn.CommandTag{}, err)
	}
	r.b.Pause()
	if err != nil {
		return inner, err
	}
	return &rows{Rows: inner, b: r.b, inBatch: true}, nil
}

// QueryRow implements pgx.BatchResults.
func (r *batchResults) QueryRow() pgx.Row {
	inner, _ := r.Query()
	return row{inner}
}

// Close implements pgx.BatchResults. It must be called.
func (r *batchResults) Close() error {
	if r.ended {
		return r.BatchResults.Close()
	}
	if err := r.b.Resume(); err != nil {
		return err
	}
	var err, cause error
	r.b.useConn(func() {
		err = r.BatchResults.Close()
		if cause = err; err != nil && !r.b.pgConn().IsClosed() {
			// Unless the error has a SQLSTATE, it comes from the callback of a queued query.
			cause = rollbackError{err}
		}
	})
	r.ended = true
	if r.b.pgConn().TxStatus() == 'T' {
		r.b.finishStatement(nil) // An error of a callback has not stopped the statements.
	}
	r.b.releaseConn(pgconn.CommandTag{}, cause)
	return err
}
