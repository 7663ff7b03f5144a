//go:build soak

package examples

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// TestReplicasSurviveKillsInTurn does what docs/replicas.md says, in one shell.
func TestReplicasSurviveKillsInTurn(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, "docs", "replicas.md"))
	if err != nil {
		t.Fatal(err)
	}
	clone, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	a := testdb.StartPostgres(t, pghost.Config{Name: "bank_a"})
	b := testdb.StartPostgres(t, pghost.Config{Name: "bank_b"})
	dir := t.TempDir()
	// If a command fails or hangs, the replicas must still end.
	script := "cd " + dir + "\ntrap 'kill -9 $(jobs -p) 2>/dev/null || true' EXIT\n"
	for _, block := range typed.FindAllSubmatch(page, -1) {
		script += string(block[1])
	}
	bin := filepath.Dir(testdb.Gavel(t))
	env := []string{"PATH=" + bin + string(os.PathListSeparator) + os.Getenv("PATH"),
		"CLONE=" + clone, "BANK_A=" + a.DSN("postgres"), "BANK_B=" + b.DSN("postgres"),
		"GAVEL_LOG=" + a.DSN("gavel")}
	s := run(t, env, "timeout", "--foreground", "10m", "bash", "-euc", script)
	said := run(t, nil, "sh", "-c", "cd "+dir+" && cat *.txt").text
	logged := run(t, nil, "sh", "-c", "cd "+dir+" && cat *.log").text
	if s.code != 0 || !strings.Contains(s.text, " = 1000000\n") {
		t.Fatalf("exit %d\n%s\n%s", s.code, s.text, logged)
	}
	for _, s := range samples(string(page)) {
		text, err := os.ReadFile(filepath.Join(root, "examples", "replicas", "main.go"))
		if s.file != "" && (err != nil || !s.partOf(string(text))) {
			t.Errorf("not what %s says: %v\n%s", s.file, err, s.text)
		}
	}
	// The first owner is killed, and later the one that has followed it.
	if n := strings.Count(logged, "coordinator opened"); n < 3 {
		t.Errorf("the log has had %d owners, want at least 3\n%s", n, logged)
	}
	moved := strings.Fields(s.text[strings.LastIndex(s.text, " + "):])[1]
	acknowledged := strings.Count(said, "committed; owner")
	if n, err := strconv.Atoi(moved); err != nil || n < acknowledged {
		t.Errorf("bob has %s after %d acknowledged transfers", moved, acknowledged)
	}
	testmain.Await(t, "a command says that no replica is left", func() bool {
		s := run(t, env, filepath.Join(bin, "gavel"), "tx", "ls", "--replicas", "env:GAVEL_LOG")
		return s.code != 0 && strings.Contains(s.text, "no replica owns the log")
	})
}
