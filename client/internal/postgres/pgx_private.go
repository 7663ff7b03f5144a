package postgres

import (
	"fmt"
	"reflect"
	"runtime/debug"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// statementsField is the only private name of pgx that gavel uses. pgx has no accessor for its
// prepared statements, and a query of pg_prepared_statements would take the snapshot.
const statementsField = "preparedStatements"

type statementsByName = map[string]*pgconn.StatementDescription

var statementsIndex, errUnsupportedPgx = findStatements(reflect.TypeFor[pgx.Conn]())

// findStatements returns the index of statementsField in the type of pgx's connections. Without the
// field, a prepared LOCK TABLE would count as a query, and the branch would read stale rows.
func findStatements(conn reflect.Type) ([]int, error) {
	field, ok := conn.FieldByName(statementsField)
	if want := reflect.TypeFor[statementsByName](); !ok || field.Type != want {
		return nil, fmt.Errorf("pgx %s is not supported, because Conn has no field %s of type %s; "+
			"the statement was not sent: upgrade gavel, or use the pgx version in gavel's go.mod",
			readPgxVersion(), statementsField, want)
	}
	return field.Index, nil
}

func readPgxVersion() string {
	if build, ok := debug.ReadBuildInfo(); ok {
		for _, module := range build.Deps {
			if module.Path == reflect.TypeFor[pgx.Conn]().PkgPath() {
				return module.Version
			}
		}
	}
	return "(unknown version)"
}

// ResolveNames returns the SQL that pgx runs for texts. A text can be the name of a prepared
// statement. The caller holds the connection, and [Session.SetUp] must have succeeded.
func (s *Session) ResolveNames(texts ...string) []string {
	prepared := reflect.ValueOf(s.Pgx).Elem().FieldByIndex(statementsIndex)
	resolved := slices.Clone(texts)
	for i, text := range texts {
		if d := prepared.MapIndex(reflect.ValueOf(text)); d.IsValid() {
			resolved[i] = (*pgconn.StatementDescription)(d.UnsafePointer()).SQL
		}
	}
	return resolved
}
