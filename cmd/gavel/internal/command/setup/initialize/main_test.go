//go:build integration || soak

package initialize_test

import (
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// The tests of init's subcommands share these servers, because the subcommands create no roles.
var (
	srv   *pghost.Server
	maria *mariahost.Server
)

func TestMain(m *testing.M) {
	testmain.Run(m, testdb.LongConnectTimeout(), clitest.NoDefaultCoordinator(),
		testdb.Postgres(&srv, pghost.Config{}, `CREATE ROLE gavel LOGIN;
			CREATE ROLE "the app" LOGIN; CREATE ROLE keeper LOGIN`),
		testdb.MariaDB(&maria, mariahost.Config{}, "CREATE DATABASE my_stock",
			"CREATE USER gavel@localhost", "CREATE USER `the app`@localhost",
			"CREATE USER guest@localhost", "GRANT ALL ON my_stock.* TO `the app`@localhost"))
}

// trialPassed is in the line about a trial that has committed.
const trialPassed = " is COMMITTED at "

// site is a PostgreSQL server with the databases orders and billing and the role app, and a
// directory for what the command writes. Roles belong to a server, so each test has its own.
type site struct {
	*testing.T
	srv *pghost.Server
	// config is the settings file, in dir, which does not exist at first.
	dir, config string
}

// newSite takes the server's max_prepared_transactions.
func newSite(t *testing.T, slots string) *site {
	t.Helper()
	t.Parallel()
	return newSiteOn(t, testdb.StartPostgres(t, pghost.Config{
		Settings: map[string]string{"max_prepared_transactions": slots}}))
}

func newSiteOn(t *testing.T, srv *pghost.Server) *site {
	t.Helper()
	s := &site{T: t, srv: srv, dir: filepath.Join(t.TempDir(), "my gavel")}
	s.config = filepath.Join(s.dir, "coordinator.yaml")
	s.exec("postgres", "CREATE ROLE app LOGIN PASSWORD 'of-app'", "CREATE DATABASE orders",
		"CREATE DATABASE billing")
	return s
}

func (s *site) exec(database string, statements ...string) {
	s.Helper()
	testdb.Exec(s.T, s.srv, database, statements...)
}

func (s *site) query(database, sql string) (text string) {
	s.Helper()
	conn, err := pgx.Connect(s.Context(), s.srv.DSN(database))
	if err != nil {
		s.Fatal(err)
	}
	defer conn.Close(s.Context())
	if err := conn.QueryRow(s.Context(), "SELECT ("+sql+")::text").Scan(&text); err != nil {
		s.Fatalf("%s: %v", sql, err)
	}
	return text
}

// resource is the flag for a database, as the superuser. Over TCP the server checks passwords.
func (s *site) resource(database string) string {
	return "--resource=" + database + "=" + s.srv.TCPDSN(database)
}

func (s *site) urlAs(role, password, database string) string {
	u, err := url.Parse(s.srv.TCPDSN(database))
	if err != nil {
		s.Fatal(err)
	}
	u.User = url.UserPassword(role, password)
	return u.String()
}

// init runs the command with the site's settings file, and checks that it prints no password.
func (s *site) init(args ...string) clitest.Result {
	s.Helper()
	r := clitest.Run(s.T, append([]string{"init", "--config", s.config, "--timeout=1m"},
		args...)...)
	s.Logf("%s%s", r.Out, r.Err)
	u, _ := url.Parse(s.srv.TCPDSN(""))
	admin, _ := u.User.Password()
	for _, secret := range []string{admin, "Gv1-", "of-gavel", "of-admin", "SCRAM"} {
		if strings.Contains(r.Out+r.Err, secret) {
			s.Errorf("the output has %q", secret)
		}
	}
	for path, text := range s.files() {
		if strings.Contains(text, admin) || strings.Contains(text, "of-admin") {
			s.Errorf("%s has the administrator's password", path)
		}
	}
	return r
}

// initBoth is init for both databases and the role app.
func (s *site) initBoth(args ...string) clitest.Result {
	s.Helper()
	return s.init(append(args, s.resource("orders"), s.resource("billing"), "--application=app")...)
}

// files returns the texts of all files outside the log, and checks that they are private.
func (s *site) files() map[string]string {
	all := map[string]string{}
	err := filepath.WalkDir(s.dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || path == filepath.Join(s.dir, "log") {
			return filepath.SkipDir
		}
		if e.IsDir() {
			return nil
		}
		if info, err := e.Info(); err != nil || info.Mode().Perm() != 0o600 {
			s.Errorf("%s is not private: %v", path, err)
		}
		text, err := os.ReadFile(path)
		all[path] = string(text)
		return err
	})
	if err != nil {
		s.Fatal(err)
	}
	return all
}

// passwordFile returns the one file with the password of a role.
func (s *site) passwordFile(role string) string {
	s.Helper()
	found, err := filepath.Glob(filepath.Join(s.dir, "secrets", role+"@*.password"))
	if err != nil || len(found) != 1 {
		s.Fatalf("role %s has the password files %v: %v", role, found, err)
	}
	return found[0]
}

func (s *site) write(path, text string) {
	s.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		s.Fatal(err)
	}
}

func (s *site) remove(path string) {
	s.Helper()
	if err := os.RemoveAll(path); err != nil {
		s.Fatal(err)
	}
}

func (s *site) restart() {
	s.Helper()
	if err := s.srv.Restart(s.Context()); err != nil {
		s.Fatal(err)
	}
}

// wantUntouched fails if the command has made a role or a file.
func (s *site) wantUntouched() {
	s.Helper()
	n := s.query("postgres", "SELECT count(*) FROM pg_roles WHERE rolname ~ '^gavel'")
	if n != "0" {
		s.Errorf("%s roles were made", n)
	}
	if _, err := os.Stat(s.dir); err == nil {
		s.Errorf("%s was made", s.dir)
	}
}
