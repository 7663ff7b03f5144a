//go:build soak

package guides

import (
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

func TestSetUpPageWithTLS(t *testing.T) {
	t.Parallel()
	r := newSetupReader(t, "--host localhost")
	r.addPostgres("A")
	r.addPostgres("B")
	said := r.applyAndRestart()
	program := r.pasteGo(said, false) + r.pastePython(said) + r.pasteNode(said) + r.pasteJava(said)
	r.shell(r.trial, 0, "is COMMITTED at bank_a, bank_b.")
	r.awaitPrinted(r.startCoordinator(r.start), "mutual TLS", 1)
	r.shell(r.tables+program, 0, "")
	r.wantBalances("60", "40")
}

func TestSetUpPageWithMariaDB(t *testing.T) {
	t.Parallel()
	r := newSetupReader(t, "")
	r.addPostgres("A")
	maria := testdb.StartMariaDB(t, mariahost.Config{})
	err := maria.Exec(t.Context(), "CREATE DATABASE bank", "CREATE USER app@localhost",
		"CREATE TABLE bank.acct (id varchar(9) PRIMARY KEY, bal bigint)",
		"INSERT INTO bank.acct VALUES ('bob', 0)",
		"GRANT SELECT, UPDATE ON bank.* TO app@localhost")
	if err != nil {
		t.Fatal(err)
	}
	app, _ := mysql.ParseDSN(maria.DSN("app", "bank"))
	r.env["ADMIN_B"] = "mysql://root@localhost/bank?socket=" + app.Addr
	r.env["BANK_B"] = app.FormatDSN()
	program := r.pasteGo(r.applyAndRestart(), true)
	r.shell(r.trial, 0, "is COMMITTED at bank_a, bank_b.")
	table, _, _ := strings.Cut(r.transfer, `psql "$ADMIN_B"`)
	r.startCoordinator(r.start)
	r.shell(table+program+`psql "$BANK_A" -Atc 'TABLE acct'`, 0, "alice|90")
	// The constraint is refused unless Bob has the money.
	if err := maria.Exec(t.Context(), "ALTER TABLE bank.acct ADD CHECK (bal = 10)"); err != nil {
		t.Error(err)
	}
}
