package pgxtx

import (
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"
)

// rows wraps pgx.Rows. Each call acquires and releases the branch's connection, so the transaction
// can end while a goroutine is still reading.
type rows struct {
	pgx.Rows
	b *branch
	// inBatch is true if the rows belong to batch results, which stay open after them.
	inBatch bool
	// closeBatch, if not nil, reads the pipeline's remaining results after the rows.
	closeBatch func()
	ended      bool
	// err is a failure to acquire the connection. pgx's errors stay in Rows.
	err error
}

// withConn runs f while the rows hold the connection.
func (r *rows) withConn(f func()) bool {
	if r.ended {
		return false
	}
	if err := r.b.Resume(); err != nil {
		r.err = err
		return false
	}
	r.b.useConn(f)
	if r.ended && r.closeBatch != nil {
		r.b.useConn(r.closeBatch)
	}
	if r.ended {
		r.finish()
	} else {
		r.b.Pause()
	}
	return true
}

func (r *rows) finish() {
	// Record only server errors. A Scan error does not count as a failed statement.
	_, fromServer := errors.AsType[*pgconn.PgError](r.Rows.Err())
	var err error
	if fromServer {
		err = r.Rows.Err()
	}
	if r.inBatch {
		r.b.recordResult(r.Rows.CommandTag(), err)
		r.b.Pause()
		return
	}
	r.b.releaseConn(r.Rows.CommandTag(), err)
}

// Next implements pgx.Rows. The rows are closed when it returns false.
func (r *rows) Next() bool {
	more := false
	r.withConn(func() {
		more = r.Rows.Next()
		r.ended = !more
	})
	return more
}

// Scan implements pgx.Rows. An error closes the rows.
func (r *rows) Scan(dest ...any) error {
	var err error
	if !r.withConn(func() {
		err = r.Rows.Scan(dest...)
		r.ended = err != nil
	}) {
		return r.closedError()
	}
	return err
}

// Values implements pgx.Rows. An error closes the rows.
func (r *rows) Values() (values []any, err error) {
	if !r.withConn(func() {
		values, err = r.Rows.Values()
		r.ended = err != nil
	}) {
		return nil, r.closedError()
	}
	return values, err
}

// RawValues implements pgx.Rows. The bytes are valid until the next call, and not after the end of
// the transaction.
func (r *rows) RawValues() (values [][]byte) {
	r.withConn(func() { values = r.Rows.RawValues() })
	return values
}

// Close implements pgx.Rows.
func (r *rows) Close() {
	r.withConn(func() {
		r.Rows.Close()
		r.ended = true
	})
}

// Err implements pgx.Rows. It also reports a failure to acquire the connection.
func (r *rows) Err() error {
	if r.err != nil {
		return r.err
	}
	return r.Rows.Err()
}

func (r *rows) closedError() error {
	if err := r.Err(); err != nil {
		return err
	}
	return errors.New("pgxtx: the rows are closed")
}

// row is the one row of a QueryRow.
type row struct{ pgx.Rows }

// Scan implements pgx.Row.
func (r row) Scan(dest ...any) error {
	if err := r.Err(); err != nil {
		return err
	}
	defer r.Close()
	for _, d := range dest {
		if _, ok := d.(*pgtype.DriverBytes); ok {
			return fmt.Errorf("pgxtx: DriverBytes are gone when the Scan of QueryRow returns")
		}
	}
	if !r.Next() {
		if err := r.Err(); err != nil {
			return err
		}
		return pgx.ErrNoRows
	}
	if err := r.Rows.Scan(dest...); err != nil {
		return err
	}
	r.Close()
	return r.Err()
}

// errRows is the result of a query that was not sent.
type errRows struct{ err error }

func (errRows) Close()                                       {}
func (r errRows) Err() error                                 { return r.err }
func (errRows) CommandTag() pgconn.CommandTag                { return pgconn.CommandTag{} }
func (errRows) FieldDescriptions() []pgconn.FieldDescription { return nil }
func (errRows) Next() bool                                   { return false }
func (r errRows) Scan(...any) error                          { return r.err }
func (r errRows) Values() ([]any, error)                     { return nil, r.err }
func (errRows) RawValues() [][]byte                          { return nil }
func (errRows) Conn() *pgx.Conn                              { return nil }
func (errRows) TypeMap() *pgtype.Map                         { return nil }
