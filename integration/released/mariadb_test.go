//go:build integration || soak

package released

import (
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/txn"
)

// TestStoredMariaDB: a server that a release has set up goes on working, and the rows in it prove
// how branches ended. Prepared branches are no tables, and stay behind.
func TestStoredMariaDB(t *testing.T) {
	server := startMariaDB(t)
	stored{
		file: "mariadb.sql",
		make: func(t *testing.T) string {
			// The branches that stay prepared here would keep the databases from being dropped.
			server := startMariaDB(t)
			resetMariaDB(t, server, append(xabranch.Schema(), "CREATE DATABASE bank",
				"CREATE TABLE bank.votes (votes TEXT) ENGINE = InnoDB"))
			db := openMariaDB(t, server)
			for _, no := range []txn.BranchNo{committed, rolledBack, toCommit, toRollBack} {
				prepareXA(t, db, branch(no).Name)
			}
			r := speakFor(t, server)
			votes := leave(t, r)
			forget(t, db, r)
			must(t, r.Close())
			ask(t, db, "INSERT INTO bank.votes VALUES (HEX(?))", votes)
			return dumpMariaDB(t, db)
		},
		tell: func(t *testing.T, store string) string {
			resetMariaDB(t, server, strings.Split(strings.TrimSuffix(store, ";\n"), ";\n"))
			db := openMariaDB(t, server)
			votes := []byte(ask(t, db, "SELECT UNHEX(votes) FROM bank.votes")[0])
			r := speakFor(t, server)
			defer r.Close()
			d, err := r.Describe(t.Context())
			must(t, err)
			told := fmt.Sprintf("identity = %s\n", d.Identity) + finish(t, r, votes)
			return told + fmt.Sprintf("a new branch = %s\n", commitXA(t, db, r, branch(afterwards)))
		},
	}.check(t)
}

// startMariaDB starts a server that ends with the test. Its id is a part of its identity.
func startMariaDB(t *testing.T) *mariahost.Server {
	t.Helper()
	return testdb.StartMariaDB(t, mariahost.Config{Name: "released",
		Settings: []string{"server_id=7"}})
}

// resetMariaDB removes the databases of the previous release, and runs some statements.
func resetMariaDB(t *testing.T, s *mariahost.Server, statements []string) {
	t.Helper()
	must(t, s.Exec(t.Context(), "DROP DATABASE IF EXISTS gavel", "DROP DATABASE IF EXISTS bank"))
	must(t, s.Exec(t.Context(), statements...))
}

func openMariaDB(t *testing.T, s *mariahost.Server) *sql.DB {
	t.Helper()
	db, err := sql.Open("mysql", s.DSN("root", "bank"))
	must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

func speakFor(t *testing.T, s *mariahost.Server) *mysql.Resource {
	t.Helper()
	r, err := mysql.Open(t.Context(), mysql.Config{Name: "bank_a", DSN: s.DSN("root", "bank")})
	must(t, err)
	return r
}

// prepareXA is what an application does. Its session ends.
func prepareXA(t *testing.T, db *sql.DB, name txn.Name) {
	t.Helper()
	c, err := db.Conn(t.Context())
	must(t, err)
	defer xabranch.Discard(c)
	b, err := xabranch.Begin(t.Context(), c, name, xabranch.BeginOptions{})
	must(t, err)
	if v := b.Prepare(t.Context(), xabranch.PrepareOptions{}); v.Vote != txn.VoteYes {
		t.Fatalf("%+v", v)
	}
}

func commitXA(
	t *testing.T, db *sql.DB, r *mysql.Resource, b participant.Branch,
) txn.Standing {
	t.Helper()
	prepareXA(t, db, b.Name)
	found, err := r.Commit(t.Context(), fence(), []participant.Branch{b})
	must(t, err)
	return found[0].Standing
}

// forget has the row go of a branch that is older than what the log may ask about. The server then
// remembers how far rows may be missing.
func forget(t *testing.T, db *sql.DB, r *mysql.Resource) {
	t.Helper()
	old := participant.Branch{Name: txn.NameOf(id(fence().Low-1), 1)}
	if s := commitXA(t, db, r, old); s != txn.StandingCommitted {
		t.Fatal(s)
	}
	greet(t, r)
	if n := len(ask(t, db, "SELECT low FROM gavel.horizon")); n != 1 {
		t.Fatalf("%d logs have a horizon, want 1", n)
	}
}

// ask is the first column of each row of an answer.
func ask(t *testing.T, db *sql.DB, query string, args ...any) (all []string) {
	t.Helper()
	rows, err := db.QueryContext(t.Context(), query, args...)
	if err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	defer rows.Close()
	for rows.Next() {
		var text string
		must(t, rows.Scan(&text))
		all = append(all, text)
	}
	must(t, rows.Err())
	return all
}

// dumpMariaDB is the SQL that makes the databases gavel and bank again.
func dumpMariaDB(t *testing.T, db *sql.DB) string {
	t.Helper()
	var b strings.Builder
	for _, schema := range []string{"gavel", "bank"} {
		fmt.Fprintf(&b, "CREATE DATABASE %s;\nUSE %s;\n", schema, schema)
		tables := ask(t, db, `SELECT table_name FROM information_schema.tables
			WHERE table_schema = ?`, schema)
		slices.Sort(tables)
		for _, table := range tables {
			var name, create string
			table = schema + "." + table
			if err := db.QueryRowContext(t.Context(), "SHOW CREATE TABLE "+table).Scan(&name,
				&create); err != nil {
				t.Fatal(err)
			}
			b.WriteString(create + ";\n")
			columns := ask(t, db, `SELECT CONCAT('QUOTE(', column_name, ')')
				FROM information_schema.columns WHERE CONCAT(table_schema, '.', table_name) = ?
				ORDER BY ordinal_position`, table)
			for _, row := range ask(t, db, "SELECT CONCAT_WS(', ', "+strings.Join(columns, ", ")+
				") FROM "+table) {
				fmt.Fprintf(&b, "INSERT INTO %s VALUES (%s);\n", name, row)
			}
		}
	}
	return b.String()
}
