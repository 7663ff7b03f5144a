//go:build soak

package guides

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

// TestKyselyKeepsBalances runs the guide's module under load. It migrates the table at MariaDB,
// and then kills the application and the coordinator.
func TestKyselyKeepsBalances(t *testing.T) {
	t.Parallel()
	r := newReader(t)
	mariaDB, err := testdb.FindMariaDB()
	r.must(err)
	mySQL := mariahost.Installation{Server: testmain.Tool(t, "mysql-8.4") + "/bin/mysqld"}
	a, b := r.startMySQLBank(mySQL, "A"), r.startMySQLBank(mariaDB, "B")
	r.run("gavel init --resource bank_a=env:ADMIN_A --resource bank_b=env:ADMIN_B " +
		"--application app --apply --timeout 1m " + listenFlags)
	languages.TypeScriptClient(t, root)
	r.env["LIBRARIES"] = languages.NodeModules(t, root, "driver")
	r.run(`mkdir -p node_modules/@gavel-tx/client
		cp -r "$CLONE"/clients/typescript/{dist,package.json} node_modules/@gavel-tx/client
		ln -s "$LIBRARIES"/{kysely,mysql2} node_modules`)
	r.write("bank.mjs", "{{typescript.md: MysqlDialect}}")
	r.copyProgram("kysely")
	r.runLoadWithKills("node load.mjs", b, func(id int) int { return r.readMySQLBalance(a, id) })
}

// TestDjangoKeepsBalances does the same with PostgreSQL, and with each of the other products.
func TestDjangoKeepsBalances(t *testing.T) {
	t.Parallel()
	mariaDB, err := testdb.FindMariaDB()
	if err != nil {
		t.Fatal(err)
	}
	for name, programs := range map[string]mariahost.Installation{"mariadb": mariaDB,
		"mysql": {Server: testmain.Tool(t, "mysql-8.4") + "/bin/mysqld"}} {
		t.Run(name, func(t *testing.T) {
			r, python := newReader(t), languages.PythonEnvironment(t, root)
			a, b := r.startPostgres("A", nil), r.startMySQLBank(programs, "B")
			testdb.Exec(t, a, "postgres", `CREATE TABLE acct AS
				SELECT generate_series(1, 4) AS id, 0 AS bal; GRANT ALL ON acct TO app`)
			r.run("gavel init --resource bank_a=env:ADMIN_A --resource bank_b=env:ADMIN_B " +
				"--application app --apply --timeout 1m " + listenFlags)
			r.env["PYTHON"], r.env["PYTHONPATH"] = python, languages.PythonClient(t, root, python)
			r.copyProgram("django-mysql")
			conn, err := pgx.Connect(t.Context(), r.env["BANK_A"])
			r.must(err)
			defer conn.Close(t.Context())
			r.runLoadWithKills(`"$PYTHON" load.py`, b, func(id int) (balance int) {
				const query = "SELECT bal FROM acct WHERE id = $1 FOR UPDATE"
				r.must(conn.QueryRow(t.Context(), query, id).Scan(&balance))
				return balance
			})
		})
	}
}

// runLoadWithKills takes the second bank, and a function that reads a balance of the first bank.
func (r *reader) runLoadWithKills(command string, b *mariahost.Server, readDebit func(int) int) {
	t := r.T
	coordinator, output := r.startCoordinator("bank_a", "bank_b"), ""
	for round := range 6 {
		app := r.start(command)
		for i := 0; round == 0 && i < 10; i++ {
			r.awaitCommits(app)
			columnType := []string{"int", "bigint"}[i%2]
			r.must(b.Exec(t.Context(), "ALTER TABLE bank.acct MODIFY bal "+columnType))
		}
		r.awaitCommits(app)
		coordinator.Stop(t.Context(), syscall.SIGKILL)
		if round%2 == 0 {
			coordinator = r.startCoordinator("bank_a", "bank_b")
			r.awaitCommits(app)
		}
		app.Stop(t.Context(), syscall.SIGKILL)
		if output += app.Output(); round%2 == 1 {
			coordinator = r.startCoordinator("bank_a", "bank_b")
		}
	}

	moved := 0
	for id := 1; id <= 4; id++ {
		debit, credit := readDebit(id), r.readMySQLBalance(b, id)
		if moved += credit; debit != -credit {
			t.Errorf("account %d has %d and %d", id, debit, credit)
		}
	}
	least := strings.Count(output, "<committed>")
	most := strings.Count(output, "<begun>") - strings.Count(output, "<rolled back>")
	if t.Logf("%d transfers, %d acknowledged", moved, least); moved < least || moved > most {
		t.Errorf("%d transfers have committed, want between %d and %d", moved, least, most)
	}
}

// startMySQLBank sets the variables ADMIN_ and BANK_ with a suffix.
func (r *reader) startMySQLBank(programs mariahost.Installation, suffix string) *mariahost.Server {
	r.Helper()
	port := fmt.Sprint(testmain.ReservedPort(r))
	s, err := programs.Start(r.Context(), mariahost.Config{
		Settings: []string{"skip-networking=0", "bind-address=127.0.0.1", "port=" + port}})
	r.must(err)
	r.Cleanup(func() {
		s.Kill()
		r.must(s.Stop(context.Background()))
	})
	r.must(s.Exec(r.Context(), "CREATE DATABASE bank", "CREATE USER admin, app",
		"GRANT ALL ON *.* TO admin WITH GRANT OPTION", "GRANT SELECT, UPDATE ON bank.* TO app",
		"CREATE TABLE bank.acct (id int PRIMARY KEY, bal bigint)",
		"INSERT INTO bank.acct VALUES (1, 0), (2, 0), (3, 0), (4, 0)"))
	r.env["ADMIN_"+suffix] = "mysql://admin@127.0.0.1:" + port + "/bank"
	r.env["BANK_"+suffix] = "mysql://app@127.0.0.1:" + port + "/bank"
	return s
}

func (r *reader) awaitCommits(app *testproc.Process) {
	r.Helper()
	count := func() int { return strings.Count(app.Output(), "<committed>") }
	want := count() + 40
	r.must(app.Await("more commits", func() bool { return count() >= want }))
}

// readMySQLBalance waits for a prepared branch that holds the account.
func (r *reader) readMySQLBalance(s *mariahost.Server, id int) (balance int) {
	r.Helper()
	db, err := sql.Open("mysql", s.DSN("admin", "bank"))
	r.must(err)
	defer db.Close()
	const query = "SELECT bal FROM acct WHERE id = ? FOR UPDATE"
	r.must(db.QueryRowContext(r.Context(), query, id).Scan(&balance))
	return balance
}
