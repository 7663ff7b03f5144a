//go:build integration || soak

package guides

import (
	"context"
	"os"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// transferred is the effect of the guides' usual transfer.
const transferred = "alice -30; bob +30"

// addBank connects as the superuser, and runs the SQL and testdata/schema.sql.
func (r *reader) addBank(dsn, sql string) {
	r.Helper()
	bank, err := pgx.Connect(r.Context(), dsn)
	r.must(err)
	r.Cleanup(func() { r.must(bank.Close(context.Background())) })
	r.banks = append(r.banks, bank)
	r.exec(bank, sql+";"+readFile(r.T, os.DirFS("testdata"), "schema.sql"))
}

func (r *reader) exec(bank *pgx.Conn, sql string) {
	r.Helper()
	_, err := bank.Exec(r.Context(), sql)
	r.must(err)
}

// query returns the rows of one text column, separated by commas.
func (r *reader) query(bank *pgx.Conn, sql string) string {
	r.Helper()
	rows, err := bank.Query(r.Context(), sql)
	r.must(err)
	texts, err := pgx.CollectRows(rows, pgx.RowTo[string])
	r.must(err)
	return strings.Join(texts, ", ")
}

func (r *reader) awaitNoRows(bank *pgx.Conn, sql string) {
	r.Helper()
	testmain.Await(r, "no rows of "+sql, func() bool { return r.query(bank, sql) == "" })
}

// expectChanges compares the view "changes" once all branches have ended, and restores the data. In
// want, a semicolon precedes the changes of bank_b.
func (r *reader) expectChanges(want string) {
	r.Helper()
	var changes []string
	for _, bank := range r.banks {
		r.awaitNoRows(bank, "SELECT gid FROM pg_prepared_xacts")
		changes = append(changes, r.query(bank, "TABLE changes ORDER BY 1"))
		r.exec(bank, "CALL undo_changes()")
	}
	if got := strings.TrimSuffix(strings.Join(changes, "; "), "; "); got != want {
		r.Errorf("the changes are %q, want %q", got, want)
	}
}

// expect runs a script, and checks its changes and its output.
func (r *reader) expect(script, changes string, prints ...string) {
	r.Helper()
	r.run(script, prints...)
	r.expectChanges(changes)
}

// expectAtomic is expect for a script that changes every bank. First, each bank in turn rejects the
// commit. The script must then fail and change nothing.
func (r *reader) expectAtomic(script, changes string, prints ...string) {
	r.Helper()
	for _, bank := range r.banks {
		r.exec(bank, "INSERT INTO veto DEFAULT VALUES")
		if code, output := testproc.Run(r, r.newCommand(script)); code == 0 {
			r.Errorf("%s succeeded although a bank rejects the commit:\n%s", script, output)
		}
		r.expectChanges("")
	}
	r.expect(script, changes, prints...)
}

// expectRowLock runs a script that must lock alice's row and change nothing.
func (r *reader) expectRowLock(script string) {
	r.Helper()
	r.run(script)
	if r.query(r.banks[0], "SELECT id FROM acct WHERE xmax <> 0") != "alice" {
		r.Errorf("%s has not locked the row", script)
	}
	r.expectChanges("")
}

// formatPSQL returns a script that runs SQL as the application at the URL in a variable.
func formatPSQL(variable, sql string) string {
	return `psql "$` + variable + `" -XAt -v ON_ERROR_STOP=1 <<'SQL'` + "\n" + sql + "\nSQL"
}
