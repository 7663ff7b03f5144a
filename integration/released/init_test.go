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
	stored{file: "init.txt", make: makeInit, tell: continueInit,
		damage: []planted{{"\nGv1-", "\nwrong-", "the trial commits was true"}},
	}.check(t)
}

func makeInit(t *testing.T) string {
	server, dir := startServer(t, "CREATE ROLE app LOGIN"), t.TempDir()
	runInit(t, server, dir, 0)
	_, inst := sharedPostgres(t)
	roles := statements(output(t, root, 0, filepath.Join(inst.BinDir, "pg_dumpall"), "--roles-only",
		"--dbname", server.DSN("postgres")))
	text := strings.ReplaceAll(packInit(t, dir), dir, "{dir}")
	return regexp.MustCompile(`(127\.0\.0\.1[:-])\d\d+`).ReplaceAllString(text, "$1{port}") +
		"-- sql --\n" + regexp.MustCompile(`.* ROLE postgres\b.*\n`).ReplaceAllString(roles, "") +
		dumpPostgres(t, server.DSN("postgres"))
}

func continueInit(t *testing.T, store string) string {
	text, sql, _ := strings.Cut(store, "\n-- sql --\n")
	server, dir := startServer(t, sql), t.TempDir()
	text = strings.NewReplacer("{dir}", dir, "{port}", strconv.Itoa(server.Port())).Replace(text)
	for name, body := range files(text) {
		save(t, filepath.Join(dir, name), body)
		must(t, os.Chmod(filepath.Join(dir, name), 0o600))
	}
	must(t, testdb.InitLog(filepath.Join(dir, "log")))
	// The certificates last 90 days. A renewal keeps their keys and names, also after that time.
	output(t, dir, 0, gavel(t), "certs", "dev", "secrets/certs", "--renew")
	before, out := packInit(t, dir), runInit(t, server, dir, 1)
	t.Log(out)
	return fmt.Sprintf("the trial commits = %t\nthe files stay = %t\n",
		strings.Contains(out, "Trial commit: "), packInit(t, dir) == before)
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
