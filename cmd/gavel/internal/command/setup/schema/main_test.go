//go:build integration || soak

package schema_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

// srv is the server of the tests with a database, and onMySQL says that it is a MySQL, as
// integration/system has it.
var (
	srv     *mariahost.Server
	onMySQL bool
)

func TestMain(m *testing.M) {
	testmain.Run(m,
		testdb.MariaDB(&srv, mariahost.Config{Name: "schema"}, "CREATE DATABASE my_stock",
			"CREATE USER gavel@localhost", "CREATE USER `the app`@localhost",
			"CREATE USER guest@localhost", "GRANT ALL ON my_stock.* TO `the app`@localhost"),
		testmain.Setup(func(*testmain.Shared) error { onMySQL = srv.MySQL(); return nil }))
}
