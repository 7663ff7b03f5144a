//go:build integration || soak

package initialize_test

import (
	"database/sql"
	"strconv"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

func (s *site) wantReplication(when string, want bool) {
	s.Helper()
	got := s.query("postgres", "SELECT rolreplication FROM pg_roles WHERE rolname = 'gavel'")
	if got != strconv.FormatBool(want) {
		s.Fatalf("%s: REPLICATION is %s", when, got)
	}
}

func TestRevokedReplicationStaysRevoked(t *testing.T) {
	s := newSite(t, "10")
	orders := s.resource("orders")
	saved := s.init(orders, "--application=app", "--sql").Want(t, exit.OK).Out
	s.init(orders, "--application=app", "--apply").Want(t, exit.OK)
	s.wantReplication("after the first run", true)
	s.exec("postgres", "ALTER ROLE gavel NOREPLICATION", "CREATE ROLE shop LOGIN")

	r := s.init(orders, "--application=shop", "--apply").Want(t, exit.OK, trialPassed)
	s.wantReplication("after a new application", false)
	s.exec("orders", saved)
	s.wantReplication("after saved SQL", false)
	// Only the server has the evidence here, as after a set-up with version 0.4.0.
	s.exec("billing", s.elsewhere().init(s.resource("billing"), "--application=app", "--sql").
		Want(t, exit.OK).Out)
	s.wantReplication("after the SQL for a new database", false)
	s.exec("postgres", s.findLine(r, "ALTER ROLE"))
	s.wantReplication("after the printed statement", true)
}

func TestRoleThatNeverHadReplicationGetsItOnce(t *testing.T) {
	s := newSite(t, "10")
	s.exec("postgres", "CREATE ROLE admin LOGIN CREATEROLE PASSWORD 'of-admin'",
		"ALTER DATABASE orders OWNER TO admin")
	s.init("--resource=orders="+s.urlAs("admin", "of-admin", "orders"), "--application=app",
		"--apply").Want(t, exit.OK, "lacks REPLICATION")
	s.init(s.resource("orders"), "--apply").Want(t, exit.OK)
	s.wantReplication("after a superuser's run", true)
	s.exec("postgres", "ALTER ROLE gavel NOREPLICATION")
	s.init(s.resource("orders"), "--apply").Want(t, exit.OK)
	s.wantReplication("after the revocation", false)

	s.removeGavel(s.resource("orders"), "--apply").Want(t, exit.OK)
	s.exec("postgres", "CREATE ROLE gavel LOGIN")
	s.init("--resource=orders="+s.srv.DSN("orders"), "--application=app", "--apply").
		Want(t, exit.OK)
	s.wantReplication("after a removal and a new set-up", true)
}

func queryMariaDB(t *testing.T, srv *mariahost.Server, query string) (text string) {
	t.Helper()
	db, err := sql.Open("mysql", srv.DSN("root", ""))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := db.QueryRowContext(t.Context(), query).Scan(&text); err != nil {
		t.Fatal(err)
	}
	return text
}

func TestMariaDBRevokedConnectionAdminStaysRevoked(t *testing.T) {
	s := newSite(t, "10")
	srv, urlAs := startMariaDB(t)
	const grant = " FROM information_schema.user_privileges " +
		"WHERE grantee LIKE '_gavel%' AND privilege_type LIKE 'CONNECTION_ADMIN'"
	depot := "--resource=depot=" + urlAs("root", "depot")
	s.init(depot, "--application=app", "--apply").Want(t, exit.OK)
	mustExec(t, srv, "CREATE USER shop",
		"REVOKE "+queryMariaDB(t, srv, "SELECT privilege_type"+grant)+" ON *.* FROM gavel")
	r := s.init(depot, "--application=shop", "--apply").Want(t, exit.OK, trialPassed)
	if queryMariaDB(t, srv, "SELECT COUNT(*)"+grant) != "0" {
		t.Fatal("the privilege was granted again")
	}
	mustExec(t, srv, s.findLine(r, "GRANT CONNECTION"))
}
