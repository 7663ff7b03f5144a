package postgres

import (
	"reflect"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

func TestPgxWithoutItsPrivateFieldIsRefused(t *testing.T) {
	if err := new(Session).SetUp(pgbranch.BeginOptions{}, nil); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { errUnsupportedPgx = nil })
	for change, conn := range map[string]any{
		"renamed": struct{ statements statementsByName }{nil},
		"retyped": struct{ preparedStatements map[string]string }{nil},
	} {
		_, errUnsupportedPgx = findStatements(reflect.TypeOf(conn))
		err := new(Session).SetUp(pgbranch.BeginOptions{}, nil)
		if err == nil || !strings.Contains(err.Error(), "no field preparedStatements") {
			t.Errorf("%s field: got %v, want a refusal that names the field", change, err)
		}
	}
}
