package testdb

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

// MySQLEnv is the environment variable that selects the server of the tests. Its value is a name in
// scripts/install-tools, such as mariadb-10.5 or mysql-8.4, or "host" for the installed server.
const MySQLEnv = "GAVEL_TEST_MYSQL"

// FindMariaDB returns the server programs that [MySQLEnv] selects. The default is MariaDB 11.8.
func FindMariaDB() (mariahost.Installation, error) {
	tool := cmp.Or(os.Getenv(MySQLEnv), "mariadb-11.8")
	if tool == "host" {
		return mariahost.Find()
	}
	dir, err := testmain.FindTool(tool)
	if err != nil {
		return mariahost.Installation{}, err
	}
	if strings.HasPrefix(tool, "mysql-") {
		return mariahost.Installation{Server: filepath.Join(dir, "bin", "mysqld")}, nil
	}
	return mariahost.Installation{Server: filepath.Join(dir, "bin", "mariadbd"),
		Install: filepath.Join(dir, "bin", "mariadb-install-db")}, nil
}
