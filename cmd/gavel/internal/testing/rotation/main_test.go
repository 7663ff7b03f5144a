//go:build integration || soak

package rotation_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// pg asks for a password over TCP, and for none at its socket.
var pg *pghost.Server

func TestMain(m *testing.M) {
	testmain.Run(m, testdb.QuietDriver(), testdb.Postgres(&pg, pghost.Config{Name: "rotation"},
		"CREATE ROLE gavel_owner NOLOGIN; CREATE ROLE app LOGIN IN ROLE gavel_owner"))
}

// planted is in every password, and must be seen nowhere.
const planted = "Pl4nted"

var names atomic.Int64

func newName(prefix string) string { return fmt.Sprint(prefix, names.Add(1)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func execSQL(t *testing.T, database, sql string) {
	t.Helper()
	must(t, pg.Exec(t.Context(), database, sql))
}

func queryInt(t *testing.T, database, sql string) (n int) {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), pg.DSN(database))
	must(t, err)
	defer conn.Close(context.Background())
	must(t, conn.QueryRow(t.Context(), sql).Scan(&n))
	return n
}

// newBank makes a database with a table of transfers.
func newBank(t *testing.T) string {
	t.Helper()
	return testdb.NewDatabase(t, pg,
		"CREATE TABLE transfer (id int PRIMARY KEY); GRANT ALL ON transfer TO app")
}

// role is one whose password is rotated.
type role struct {
	name, password string
	// files has what each file must hold, with %s for the password.
	files map[string]string
}

func newRole(t *testing.T, options string) *role {
	t.Helper()
	r := &role{name: newName("role"), files: map[string]string{}}
	execSQL(t, "postgres", "CREATE ROLE "+r.name+" LOGIN "+options)
	r.changePassword(t)
	return r
}

// url leads to a database over TCP. password is empty or begins with a colon.
func (r *role) url(password, database string) string {
	return fmt.Sprintf("postgres://%s%s@127.0.0.1:%d/%s?sslmode=disable", r.name, password,
		pg.Port(), database)
}

// addFile returns the path of a file that follows the password.
func (r *role) addFile(t *testing.T, format string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret")
	r.files[path] = format
	r.writeFiles(t)
	return path
}

func (r *role) writeFiles(t *testing.T) {
	t.Helper()
	for path, format := range r.files {
		must(t, os.WriteFile(path, fmt.Appendf(nil, format+"\n", r.password), 0o600))
	}
}

// changePassword changes it at the server alone, and ends all sessions of the role.
func (r *role) changePassword(t *testing.T) {
	t.Helper()
	r.password = newName(planted)
	execSQL(t, "postgres", "ALTER ROLE "+r.name+" PASSWORD '"+r.password+"'")
	r.endSessions(t)
}

func (r *role) endSessions(t *testing.T) {
	t.Helper()
	execSQL(t, "postgres", "SELECT pg_terminate_backend(pid) FROM pg_stat_activity "+
		"WHERE usename = '"+r.name+"'")
	testmain.Await(t, "the sessions end", func() bool {
		return queryInt(t, "postgres", "SELECT count(pg_terminate_backend(pid)) FROM "+
			"pg_stat_activity WHERE usename = '"+r.name+"'") == 0
	})
}

func get(t *testing.T, url string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	must(t, err)
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	must(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	must(t, err)
	wantNoSecret(t, string(body))
	return string(body)
}

func wantNoSecret(t *testing.T, text string) {
	t.Helper()
	if strings.Contains(text, planted) {
		t.Errorf("a password is shown: %s", text)
	}
}
