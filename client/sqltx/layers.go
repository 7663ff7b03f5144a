package sqltx

import (
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"iter"
	"reflect"
)

// Tracing, logging and metrics packages wrap a driver's connections. The application's statements
// must go through the wrapper, while gavel's own statements use the underlying connection.

// maxLayers bounds the search for the driver's own connection.
const maxLayers = 16

// connLayers yields conn and the connections that it wraps, outermost first.
func connLayers(conn any) iter.Seq[any] {
	return func(yield func(any) bool) {
		for n := 0; conn != nil && n < maxLayers && yield(conn); n++ {
			conn = unwrapConn(conn)
		}
	}
}

// unwrapConn returns the connection that conn wraps, or nil. There is no common method for it:
// otelsql has Raw, Datadog's package WrappedConn, and others, such as sqlhooks, an exported field.
func unwrapConn(conn any) any {
	switch c := conn.(type) {
	case interface{ Raw() driver.Conn }:
		return c.Raw()
	case interface{ WrappedConn() driver.Conn }:
		return c.WrappedConn()
	}
	v := reflect.Indirect(reflect.ValueOf(conn))
	if v.Kind() != reflect.Struct {
		return nil
	}
	field, ok := v.Type().FieldByName("Conn")
	if !ok || !field.IsExported() {
		return nil
	}
	value, err := v.FieldByIndexErr(field.Index)
	if err != nil || !value.CanInterface() {
		return nil
	}
	if c, ok := value.Interface().(driver.Conn); ok {
		return c
	}
	return nil
}

// findLayer returns the outermost layer of conn that has type C.
func findLayer[C any](conn any) (found C, ok bool) {
	for c := range connLayers(conn) {
		if found, ok = c.(C); ok {
			return found, true
		}
	}
	return found, false
}

// fullRows provides all optional methods of go-sql-driver's rows, which a wrapper may omit.
type fullRows struct{ driver.Rows }

// HasNextResultSet implements driver.RowsNextResultSet.
func (r fullRows) HasNextResultSet() bool {
	rows, ok := r.Rows.(driver.RowsNextResultSet)
	return ok && rows.HasNextResultSet()
}

// NextResultSet implements driver.RowsNextResultSet.
func (r fullRows) NextResultSet() error {
	if rows, ok := r.Rows.(driver.RowsNextResultSet); ok {
		return rows.NextResultSet()
	}
	return io.EOF
}

// ColumnTypeDatabaseTypeName implements driver.RowsColumnTypeDatabaseTypeName.
func (r fullRows) ColumnTypeDatabaseTypeName(i int) string {
	if rows, ok := r.Rows.(driver.RowsColumnTypeDatabaseTypeName); ok {
		return rows.ColumnTypeDatabaseTypeName(i)
	}
	return ""
}

// ColumnTypeNullable reports whether a column may be NULL.
func (r fullRows) ColumnTypeNullable(i int) (nullable, ok bool) {
	if rows, ok := r.Rows.(driver.RowsColumnTypeNullable); ok {
		return rows.ColumnTypeNullable(i)
	}
	return false, false
}

// ColumnTypePrecisionScale implements driver.RowsColumnTypePrecisionScale.
func (r fullRows) ColumnTypePrecisionScale(i int) (precision, scale int64, ok bool) {
	if rows, ok := r.Rows.(driver.RowsColumnTypePrecisionScale); ok {
		return rows.ColumnTypePrecisionScale(i)
	}
	return 0, 0, false
}

// ColumnTypeScanType implements driver.RowsColumnTypeScanType.
func (r fullRows) ColumnTypeScanType(i int) reflect.Type {
	if rows, ok := r.Rows.(driver.RowsColumnTypeScanType); ok {
		return rows.ColumnTypeScanType(i)
	}
	return reflect.TypeFor[any]()
}

// innermostType returns the type name and package path of the unwrapped connection.
func innermostType(conn any) (name, pkg string) {
	for c := range connLayers(conn) {
		t := reflect.TypeOf(c)
		for t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		name, pkg = t.String(), t.PkgPath()
	}
	return name, pkg
}

// ErrDriver is wrapped by the error of a call whose pool was opened with a driver that cannot take
// part in a transaction. The error names the driver to use. Nothing was sent.
var ErrDriver = errors.New("sqltx: the driver of this pool cannot take part in a transaction")

const (
	usePgx = `import _ "github.com/jackc/pgx/v5/stdlib" and open the pool by sql.Open("pgx", …), ` +
		"with the connection string that it has"
	useMySQL = `import _ "github.com/go-sql-driver/mysql" and open the pool by ` +
		`sql.Open("mysql", …)`
)

// wrongDriverError returns the error for an unsupported driver, followed by the advice.
func wrongDriverError(conn any, advice string) error {
	name, pkg := innermostType(conn)
	return fmt.Errorf("%w: its connections are %s of %s; %s", ErrDriver, name, pkg, advice)
}
