package sqltx

import (
	"cmp"
	"database/sql"
	"database/sql/driver"
	"io"
	"reflect"
)

// rows are those of the pool's driver on their way to a *sql.DB of [Open].
type rows struct {
	*sql.Rows
	told func(error) error
	// columns and types are those of the current result, and values its current row.
	columns []string
	types   []*sql.ColumnType
	values  []any
	into    []any
	// ahead says that the next result was opened to see whether there is one.
	ahead bool
	// aheadErr is the error of that result.
	aheadErr error
}

var (
	_ driver.RowsNextResultSet              = (*rows)(nil)
	_ driver.RowsColumnTypeDatabaseTypeName = (*rows)(nil)
	_ driver.RowsColumnTypeLength           = (*rows)(nil)
	_ driver.RowsColumnTypeNullable         = (*rows)(nil)
	_ driver.RowsColumnTypePrecisionScale   = (*rows)(nil)
	_ driver.RowsColumnTypeScanType         = (*rows)(nil)
)

func newRows(inner *sql.Rows, told func(error) error) (driver.Rows, error) {
	r := &rows{Rows: inner, told: told}
	if err := r.describe(); err != nil {
		_ = inner.Close()
		return nil, told(err)
	}
	return r, nil
}

// describe reads what the current result has for columns.
func (r *rows) describe() (err error) {
	if r.types, err = r.Rows.ColumnTypes(); err != nil {
		return err
	}
	n := len(r.types)
	r.columns, r.values, r.into = make([]string, n), make([]any, n), make([]any, n)
	for i, t := range r.types {
		r.columns[i], r.into[i] = t.Name(), &r.values[i]
	}
	return nil
}

// Columns implements driver.Rows.
func (r *rows) Columns() []string { return r.columns }

// Close implements driver.Rows.
func (r *rows) Close() error { return r.told(cmp.Or(r.aheadErr, r.Rows.Close())) }

// Next implements driver.Rows. The values are copies: the end of a context may close the rows below
// while the application reads them.
func (r *rows) Next(dest []driver.Value) error {
	if r.ahead {
		return io.EOF
	}
	if !r.Rows.Next() {
		if err := r.Rows.Err(); err != nil {
			return r.told(err)
		}
		return io.EOF
	}
	if err := r.Rows.Scan(r.into...); err != nil {
		return r.told(err)
	}
	for i, v := range r.values {
		dest[i] = v
	}
	return nil
}

// HasNextResultSet implements driver.RowsNextResultSet. It is called after the last row. A result
// that has failed counts: after false, database/sql would close the rows and ask for no error.
func (r *rows) HasNextResultSet() bool {
	if !r.ahead {
		hasNext := r.Rows.NextResultSet()
		r.aheadErr = r.Rows.Err()
		r.ahead = hasNext || r.aheadErr != nil
	}
	return r.ahead
}

// NextResultSet implements driver.RowsNextResultSet.
func (r *rows) NextResultSet() error {
	if !r.HasNextResultSet() {
		return io.EOF
	}
	if r.aheadErr != nil {
		return r.told(r.aheadErr)
	}
	r.ahead = false
	return r.told(r.describe())
}

// ColumnTypeDatabaseTypeName implements the interface of driver of that name, as all below do.
func (r *rows) ColumnTypeDatabaseTypeName(i int) string { return r.types[i].DatabaseTypeName() }

// ColumnTypeLength tells the length of a column.
func (r *rows) ColumnTypeLength(i int) (int64, bool) { return r.types[i].Length() }

// ColumnTypeNullable reports whether a column may be NULL.
func (r *rows) ColumnTypeNullable(i int) (nullable, ok bool) { return r.types[i].Nullable() }

// ColumnTypePrecisionScale tells the size of a column of decimal numbers.
func (r *rows) ColumnTypePrecisionScale(i int) (precision, scale int64, ok bool) {
	return r.types[i].DecimalSize()
}

// ColumnTypeScanType is the type that a column is best read into.
func (r *rows) ColumnTypeScanType(i int) reflect.Type { return r.types[i].ScanType() }
