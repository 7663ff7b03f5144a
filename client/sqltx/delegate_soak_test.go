//go:build soak

package sqltx_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

func TestDelegateAtMySQL(t *testing.T) {
	t.Setenv(testdb.MySQLEnv, "mysql-8.4")
	testDelegate(t)
}
