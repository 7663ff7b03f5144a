//go:build integration || soak

package examples

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// setupReader follows docs/setup.md in an empty directory, with free ports for the default ones.
type setupReader struct {
	*testing.T
	dir, clone string
	env        []string
	// servers are those of PostgreSQL.
	servers []*pghost.Server
	// The blocks of the page.
	apply, trial, start, transfer string
}

func newSetupReader(t *testing.T, flags string) *setupReader {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(root, "docs", "setup.md"))
	if err != nil {
		t.Fatal(err)
	}
	r := &setupReader{T: t, dir: t.TempDir()}
	if r.clone, err = filepath.Abs(root); err != nil {
		t.Fatal(err)
	}
	grpc := testmain.ReservedAddr(t)
	blocks := typed.FindAllStringSubmatch(strings.NewReplacer("127.0.0.1:7440", grpc,
		"--application app --apply", "--application app --apply --timeout 1m --grpc "+grpc+
			" --http "+testmain.ReservedAddr(t)+" "+flags).Replace(string(page)), -1)
	if len(blocks) != 4 || !strings.Contains(blocks[0][1], grpc) {
		t.Fatalf("the page has other blocks than the test knows: %q", blocks)
	}
	r.apply, r.trial, r.start, r.transfer = blocks[0][1], blocks[1][1], blocks[2][1], blocks[3][1]
	r.env = []string{"CLONE=" + r.clone,
		"PATH=" + filepath.Dir(testdb.Gavel(t)) + string(os.PathListSeparator) + os.Getenv("PATH")}
	return r
}

// addPostgres starts a server with PostgreSQL's default for prepared transactions.
func (r *setupReader) addPostgres(letter string) {
	r.Helper()
	s := testdb.StartPostgres(r, pghost.Config{
		Settings: map[string]string{"max_prepared_transactions": "0"}})
	if err := s.Exec(r.Context(), "postgres", "CREATE ROLE app LOGIN PASSWORD 'pw'"); err != nil {
		r.Fatal(err)
	}
	app, err := url.Parse(s.TCPDSN("postgres"))
	if err != nil {
		r.Fatal(err)
	}
	app.User = url.UserPassword("app", "pw")
	r.servers = append(r.servers, s)
	r.env = append(r.env, "ADMIN_"+letter+"="+s.TCPDSN("postgres"), "BANK_"+letter+"="+app.String())
}

// shell runs a script, whose jobs end with it.
func (r *setupReader) shell(script string, code int, says string) string {
	r.Helper()
	s := run(r.T, r.env, "timeout", "--foreground", "10m", "bash", "-euc", "cd "+r.dir+
		"\ntrap 'kill -9 $(jobs -p) 2>/dev/null || true' EXIT\n"+script)
	if s.code != code || !strings.Contains(s.text, says) {
		r.Fatalf("%s\nexit %d, want %d and %q:\n%s", script, s.code, code, says, s.text)
	}
	return s.text
}

// applyAndRestart returns what the first command has printed.
func (r *setupReader) applyAndRestart() string {
	r.Helper()
	said := r.shell(r.apply, 1, "Restart the server of bank_a")
	if n := strings.Count(said, "Restart the server"); n != len(r.servers) {
		r.Fatalf("%d servers are to be restarted, want %d:\n%s", n, len(r.servers), said)
	}
	for _, s := range r.servers {
		if err := s.Restart(r.Context()); err != nil {
			r.Fatal(err)
		}
	}
	return said
}

// The second run of the command is optional, so this test makes it last.
func TestSetUpPage(t *testing.T) {
	r := newSetupReader(t, "")
	r.addPostgres("A")
	r.addPostgres("B")
	r.applyAndRestart()
	r.shell(r.start+r.transfer+r.trial+`psql "$BANK_A" -Atc 'TABLE acct' | grep -x 'alice|70'
		psql "$BANK_B" -Atc 'TABLE acct' | grep -x 'bob|30'`, 0, "is COMMITTED at bank_a, bank_b.")
}

// pastedProgram takes imports, the pool of bank_b, and the lines of gavel init.
const pastedProgram = `package main

import (
	"context"
	"database/sql"
	"os"

	_ "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgxpool"
)

%s

var _ *sql.DB

func run(ctx context.Context) error {
	bankAPool, _ := pgxpool.New(ctx, os.Getenv("BANK_A"))
	bankBPool, _ := %s
	%s
}

func main() {
	if err := run(context.Background()); err != nil {
		panic(err)
	}
}
`

// paste writes a program around the printed lines, and returns the command that runs it.
func (r *setupReader) paste(said, poolB string) string {
	r.Helper()
	_, code, _ := strings.Cut(said, "with its own pools:\n")
	code, _, _ = strings.Cut(code, "\nFor Python")
	imports, body, _ := strings.Cut(code, ")\n")
	body = strings.Replace(body, "UPDATE …", "UPDATE acct SET bal = bal - 30", 1)
	body = strings.Replace(body, "UPDATE …", "UPDATE acct SET bal = bal + 30", 1)
	program := fmt.Sprintf(pastedProgram, imports+")", poolB, body)
	if err := os.WriteFile(filepath.Join(r.dir, "main.go"), []byte(program), 0o600); err != nil {
		r.Fatal(err)
	}
	return `go run -C "$CLONE" "$PWD/main.go"` + "\n"
}
