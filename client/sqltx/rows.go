package sqltx

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"io"
	"reflect"
	"sync/atomic"

	"github.com/gavel-tx/gavel/client"
)

// rows adapts the underlying pool's *sql.Rows to driver.Rows for [Open].
type rows struct {
	*sql.Rows
	// target has run the query.
	target runner
	// isDrained is true if the commit has discarded the remaining rows.
	isDrained atomic.Bool
	// columns and types describe the current result set, and values holds its current row.
	columns  []string
	types    []*sql.ColumnType
	values   []any
	scanDest []any
	// peeked is true if HasNextResultSet has already advanced to the next result set.
	peeked bool
	// peekErr is the error of that result set.
	peekErr error
}

var (
	_ driver.RowsNextResultSet              = (*rows)(nil)
	_ driver.RowsColumnTypeDatabaseTypeName = (*rows)(nil)
	_ driver.RowsColumnTypeLength           = (*rows)(nil)
	_ driver.RowsColumnTypeNullable         = (*rows)(nil)
	_ driver.RowsColumnTypePrecisionScale   = (*rows)(nil)
	_ driver.RowsColumnTypeScanType         = (*rows)(nil)
)

// open runs the query, and reads the columns before another goroutine can use the connection. An
// empty result frees the connection at once, and pgx keeps only the columns of its last query.
func (r *rows) open(ctx context.Context, query string, args []any) (err error) {
	load := func(inner *sql.Rows) error {
		r.Rows = inner
		return r.loadColumns()
	}
	s, isBranch := r.target.(sender)
	if isBranch {
		_, err = s.query(ctx, query, args, load)
	} else if r.Rows, err = r.target.QueryContext(ctx, query, args...); err == nil {
		err = r.loadColumns()
	}
	if err != nil && r.Rows != nil {
		_ = r.Rows.Close()
	} else if err == nil && isBranch {
		s.lastRows.Store(r)
	}
	return err
}

func (r *rows) translate(err error) error { return translateError(r.target, err) }

// Err returns the error that has ended the rows early.
func (r *rows) Err() error {
	if r.isDrained.Load() {
		return client.ErrFinished
	}
	return r.Rows.Err()
}

// loadColumns reads the column metadata of the current result set.
func (r *rows) loadColumns() (err error) {
	if r.types, err = r.Rows.ColumnTypes(); err != nil {
		return err
	}
	n := len(r.types)
	r.columns, r.values, r.scanDest = make([]string, n), make([]any, n), make([]any, n)
	for i, t := range r.types {
		r.columns[i], r.scanDest[i] = t.Name(), &r.values[i]
	}
	return nil
}

// Columns implements driver.Rows.
func (r *rows) Columns() []string { return r.columns }

// Close implements driver.Rows.
func (r *rows) Close() error {
	if b, ok := r.target.(sender); ok {
		defer b.lastRows.CompareAndSwap(r, nil)
	}
	return r.translate(cmp.Or(r.peekErr, r.Rows.Close()))
}

// Next implements driver.Rows. The values are copies: a cancelled context may close the underlying
// rows while the application reads them.
func (r *rows) Next(dest []driver.Value) error {
	if r.peeked {
		return io.EOF
	}
	if !r.Rows.Next() {
		if err := r.Err(); err != nil {
			return r.translate(err)
		}
		return io.EOF
	}
	if err := r.Rows.Scan(r.scanDest...); err != nil {
		return r.translate(err)
	}
	for i, v := range r.values {
		dest[i] = v
	}
	return nil
}

// HasNextResultSet implements driver.RowsNextResultSet. It is called after the last row. It returns
// true for a failed result set too, because after false database/sql would not check for an error.
func (r *rows) HasNextResultSet() bool {
	if !r.peeked {
		hasNext := r.Rows.NextResultSet()
		r.peekErr = r.Err()
		r.peeked = hasNext || r.peekErr != nil
	}
	return r.peeked
}

// NextResultSet implements driver.RowsNextResultSet.
func (r *rows) NextResultSet() error {
	if !r.HasNextResultSet() {
		return io.EOF
	}
	if r.peekErr != nil {
		return r.translate(r.peekErr)
	}
	r.peeked = false
	return r.translate(r.loadColumns())
}

// ColumnTypeDatabaseTypeName implements driver.RowsColumnTypeDatabaseTypeName.
func (r *rows) ColumnTypeDatabaseTypeName(i int) string { return r.types[i].DatabaseTypeName() }

// ColumnTypeLength implements driver.RowsColumnTypeLength.
func (r *rows) ColumnTypeLength(i int) (int64, bool) { return r.types[i].Length() }

// ColumnTypeNullable reports whether a column may be NULL.
func (r *rows) ColumnTypeNullable(i int) (nullable, ok bool) { return r.types[i].Nullable() }

// ColumnTypePrecisionScale implements driver.RowsColumnTypePrecisionScale.
func (r *rows) ColumnTypePrecisionScale(i int) (precision, scale int64, ok bool) {
	return r.types[i].DecimalSize()
}

// ColumnTypeScanType implements driver.RowsColumnTypeScanType.
func (r *rows) ColumnTypeScanType(i int) reflect.Type { return r.types[i].ScanType() }
