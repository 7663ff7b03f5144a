// Package testdb starts database servers for tests. [Postgres] and [MariaDB] are shared by the
// tests of a package (see package testmain), and [NewDatabase] gives a test its own database there.
// A test that stops or reconfigures its server uses [StartPostgres] or [StartMariaDB].
package testdb

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// Postgres starts a PostgreSQL server, puts it at a variable of the package, and runs SQL as
// superuser in its database postgres.
func Postgres(at **pghost.Server, conf pghost.Config, sql ...string) testmain.Need {
	return testmain.Setup(func(s *testmain.Shared) error {
		srv, err := startPostgres(s.Context(), conf)
		if err != nil {
			return err
		}
		*at = srv
		s.Cleanup(func() error { return srv.Stop(s.Context()) })
		s.Cleanup(func() error { return KeepLog(s, srv.LogFile()) })
		for _, text := range sql {
			if err := srv.Exec(s.Context(), "postgres", text); err != nil {
				return err
			}
		}
		return nil
	})
}

// Databases makes databases at a server that an earlier need has started, and runs SQL in each.
func Databases(at **pghost.Server, names []string, sql ...string) testmain.Need {
	return testmain.Setup(func(s *testmain.Shared) error {
		for _, name := range names {
			if err := (*at).CreateDatabase(s.Context(), name); err != nil {
				return err
			}
			for _, text := range sql {
				if err := (*at).Exec(s.Context(), name, text); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// MariaDB starts a server of [FindMariaDB], puts it at a variable of the package, and runs
// statements as root. In the quick tier it starts none: that needs only PostgreSQL.
func MariaDB(at **mariahost.Server, conf mariahost.Config, statements ...string) testmain.Need {
	return testmain.Setup(func(s *testmain.Shared) error {
		if testmain.Quick {
			return nil
		}
		inst, err := FindMariaDB()
		if err != nil {
			return err
		}
		// The driver writes a line for each connection that a killed server has cut.
		if err := mysql.SetLogger(&mysql.NopLogger{}); err != nil {
			return err
		}
		srv, err := inst.Start(s.Context(), conf)
		if err != nil {
			return err
		}
		*at = srv
		s.Cleanup(func() error { return srv.Stop(s.Context()) })
		s.Cleanup(func() error { return KeepLog(s, srv.LogFile()) })
		return srv.Exec(s.Context(), statements...)
	})
}

// QuietDriver keeps the driver of MariaDB and MySQL from writing a line for each connection that a
// killed server has cut.
func QuietDriver() testmain.Need {
	return testmain.Setup(func(*testmain.Shared) error {
		return mysql.SetLogger(&mysql.NopLogger{})
	})
}

// LongConnectTimeout gives pgx a minute to connect, also in child processes. Some calls of package
// pglog make one attempt, which a busy machine must not fail.
func LongConnectTimeout() testmain.Need {
	return testmain.Setup(func(*testmain.Shared) error {
		return os.Setenv("PGCONNECT_TIMEOUT", "60")
	})
}

// KeepLog copies the log of a server whose tests have failed: Stop removes the server's directory.
func KeepLog(s *testmain.Shared, name string) error {
	if !s.Failed() {
		return nil
	}
	log, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // a test has stopped the server
	}
	if err != nil {
		return err
	}
	defer log.Close()
	kept, err := os.CreateTemp("", "gavel-server-*.log")
	if err != nil {
		return err
	}
	defer kept.Close()
	fmt.Fprintln(os.Stderr, "log of the tests' server:", kept.Name())
	_, err = io.Copy(kept, log)
	return err
}
