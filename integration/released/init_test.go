//go:build integration || soak

package released

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// TestStoredInit: a coordinator commits with the settings, password, certificates, roles and tables
// of a release's gavel init, and a second init keeps the files. The secrets protect nothing.
func TestStoredInit(t *testing.T) {
	stored{file: "init.txt", tell: continueInit,
		make:   func(t *testing.T) string { return makeInit(t, "CREATE ROLE app LOGIN", "") },
		damage: []planted{{"\nGv1-", "\nwrong-", "the trial commits was true"}},
	}.check(t)
}

// TestStoredGrants: a removal revokes the grants that a release's init has recorded, and keeps the
// administrator's grants. Init records only grants on roles and schemas that it has not created.
func TestStoredGrants(t *testing.T) {
	const existing = `CREATE ROLE app LOGIN; CREATE ROLE gavel LOGIN PASSWORD 'secret';
		CREATE ROLE auditor; CREATE SCHEMA gavel; GRANT USAGE ON SCHEMA gavel TO auditor`
	stored{file: "grants.txt", tell: removeInit,
		make:   func(t *testing.T) string { return makeInit(t, existing, "secret\n") },
		damage: []planted{{"/added-by-init --", "/other --", "app can use the schema was false"}},
	}.check(t)
}

// hideGrantSQL gives gavel.watched to a role that cannot grant REPLICATION. The server then has no
// trace of that grant, so init depends on its file.
const hideGrantSQL = "ALTER TABLE gavel.watched OWNER TO migrator"

// TestStoredChoices: init still accepts the comment on a publication that a release has accepted,
// and does not repeat a grant of REPLICATION that the release has recorded.
func TestStoredChoices(t *testing.T) {
	const existing = `CREATE ROLE app LOGIN; CREATE ROLE gavel LOGIN REPLICATION PASSWORD 'secret';
		CREATE PUBLICATION events FOR ALL TABLES;
		COMMENT ON PUBLICATION events IS 'May include the schema gavel.';
		CREATE ROLE migrator; CREATE SCHEMA gavel; CREATE UNLOGGED TABLE gavel.watched ();`
	stored{file: "choices.txt", tell: repeatInitAfterRevocation,
		make:   func(t *testing.T) string { return makeInit(t, existing+hideGrantSQL, "secret\n") },
		damage: []planted{{"has had REPLICATION", "is new", "gavel can replicate was false"}},
	}.check(t)
}

func repeatInitAfterRevocation(t *testing.T, store string) string {
	server, dir := restoreInit(t, store)
	conn := dial(t, server.DSN("postgres"))
	execute(t, conn, hideGrantSQL) // The dump has no owners.
	execute(t, conn, "ALTER ROLE gavel NOREPLICATION")
	out := runInit(t, server, dir, 1)
	t.Log(out)
	rows := execute(t, conn, "SELECT FROM pg_roles WHERE rolname = 'gavel' AND rolreplication")
	return fmt.Sprintf("gavel can replicate = %t\ninit asks for a comment = %t\n", rows == 1,
		strings.Contains(out, "COMMENT ON PUBLICATION"))
}

func removeInit(t *testing.T, store string) (result string) {
	server, dir := restoreInit(t, store)
	t.Setenv("ADMIN", server.TCPDSN("postgres"))
	t.Log(output(t, dir, 0, gavel(t), "init", "--remove", "--resource=bank_a=env:ADMIN",
		"--config", filepath.Join(dir, "coordinator.yaml"), "--timeout=1m", "--apply"))
	conn := dial(t, server.DSN("postgres"))
	for _, fact := range []struct{ name, condition string }{
		{"app can use the schema", "has_schema_privilege('app', 'gavel', 'USAGE')"},
		{"auditor can use the schema", "has_schema_privilege('auditor', 'gavel', 'USAGE')"},
		{"gavel can replicate", "(SELECT rolreplication FROM pg_roles WHERE rolname = 'gavel')"},
		{"tables remain", "EXISTS (SELECT FROM pg_tables WHERE schemaname = 'gavel')"},
	} {
		rows := execute(t, conn, "SELECT WHERE "+fact.condition)
		result += fmt.Sprintf("%s = %t\n", fact.name, rows == 1)
	}
	return result
}

// makeInit runs init at a new server, after the administrator's SQL. It needs a password if that
// SQL creates the coordinator's role.
func makeInit(t *testing.T, sql, password string) string {
	server, dir := startServer(t, sql), t.TempDir()
	if password != "" {
		file := fmt.Sprintf("%s/secrets/gavel@127.0.0.1-%d.password", dir, server.Port())
		must(t, os.Mkdir(filepath.Dir(file), 0o700))
		must(t, os.WriteFile(file, []byte(password), 0o600))
	}
	runInit(t, server, dir, 0)
	_, inst := sharedPostgres(t)
	roles := statements(output(t, root, 0, filepath.Join(inst.BinDir, "pg_dumpall"), "--roles-only",
		"--dbname", server.DSN("postgres")))
	text := strings.ReplaceAll(packInit(t, dir), dir, "{dir}")
	return regexp.MustCompile(`(127\.0\.0\.1[:-])\d\d+`).ReplaceAllString(text, "$1{port}") +
		"-- sql --\n" + regexp.MustCompile(`.* ROLE postgres\b.*\n`).ReplaceAllString(roles, "") +
		dumpPostgres(t, server.DSN("postgres"))
}

// restoreInit returns a server and a directory with the contents that makeInit has stored.
func restoreInit(t *testing.T, store string) (*pghost.Server, string) {
	text, sql, _ := strings.Cut(store, "\n-- sql --\n")
	server, dir := startServer(t, sql), t.TempDir()
	text = strings.NewReplacer("{dir}", dir, "{port}", strconv.Itoa(server.Port())).Replace(text)
	for name, body := range files(text) {
		save(t, filepath.Join(dir, name), body)
		must(t, os.Chmod(filepath.Join(dir, name), 0o600))
	}
	must(t, testdb.InitLog(filepath.Join(dir, "log")))
	// The certificates last 90 days. A renewal keeps their keys and names, also after that time.
	output(t, dir, 0, gavel(t), "init", "certs", "secrets/certs", "--renew")
	return server, dir
}

func continueInit(t *testing.T, store string) string {
	server, dir := restoreInit(t, store)
	before, out := packInit(t, dir), runInit(t, server, dir, 1)
	t.Log(out)
	return fmt.Sprintf("the trial commits = %t\nthe files stay = %t\n",
		strings.Contains(out, "Trial commit: "), packInit(t, dir) == before) +
		describeMarkGrants(t, server)
}

// describeMarkGrants lists the roles that can call the functions of serializable transactions.
// Since 0.6.0, a new installation grants them only to their users.
func describeMarkGrants(t *testing.T, server *pghost.Server) (result string) {
	conn := dial(t, server.DSN("postgres"))
	for _, role := range []string{"app", "gavel", "public"} {
		for _, function := range []string{"insert_mark", "validate_marks"} {
			rows := execute(t, conn, fmt.Sprintf("SELECT FROM pg_proc WHERE proname = '%s' AND "+
				"has_function_privilege('%s', oid, 'EXECUTE')", function, role))
			result += fmt.Sprintf("%s can call %s = %t\n", role, function, rows == 1)
		}
	}
	return result
}

// startServer starts a separate PostgreSQL, because all databases of a server share its roles.
func startServer(t *testing.T, sql string) *pghost.Server {
	_, inst := sharedPostgres(t)
	server, err := inst.Start(t.Context(), pghost.Config{Name: "init"})
	must(t, err)
	t.Cleanup(func() { must(t, server.Stop(context.Background())) })
	must(t, server.Exec(t.Context(), "postgres", sql))
	return server
}

func runInit(t *testing.T, server *pghost.Server, dir string, allowedCode int) string {
	t.Setenv("ADMIN", server.TCPDSN("postgres"))
	return output(t, dir, allowedCode, gavel(t), "init", "--resource=bank_a=env:ADMIN",
		"--application=app", "--config", filepath.Join(dir, "coordinator.yaml"), "--timeout=1m",
		"--grpc=127.0.0.1:0", "--http=127.0.0.1:0", "--host=gavel.example.org", "--apply")
}

// packInit returns the files of a directory as text. It omits the log, which is bound to its inode
// and its database server; TestStoredLog covers that format.
func packInit(t *testing.T, dir string) (text string) {
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && !strings.HasPrefix(name, "log/") {
			text += "-- " + name + " --\n" + load(t, filepath.Join(dir, name))
		}
		return err
	}))
	return text
}
