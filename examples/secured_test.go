//go:build integration || soak

package examples

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// setting is a line of a block that gives a value of the reader's own.
var setting = regexp.MustCompile(`^export ([A-Z_]+)=\S+\n$`)

// TestSecured does what docs/security.md says, in one shell. Only its first block is replaced,
// which has the reader's databases and addresses.
func TestSecured(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, "docs", "security.md"))
	if err != nil {
		t.Fatal(err)
	}
	bin := filepath.Dir(testdb.Gavel(t))
	a, b := newBank(t, "bank_a"), newBank(t, "bank_b")
	a.exec(t, `INSERT INTO acct VALUES ('alice', 100)`)
	b.exec(t, `INSERT INTO acct VALUES ('bob', 100)`)
	values := map[string]string{"BANK_A": a.finisher, "BANK_B": b.finisher, "APP_A": a.dsn,
		"APP_B": b.dsn}
	env := []string{"PATH=" + bin + string(os.PathListSeparator) + os.Getenv("PATH")}
	blocks := typed.FindAllSubmatch(page, -1)
	for line := range strings.Lines(string(blocks[0][1])) {
		m := setting.FindStringSubmatch(line)
		if m == nil {
			t.Fatalf("the first block must only have settings, and has %q", line)
		}
		value := values[m[1]]
		if value == "" {
			value = strings.Replace(testmain.ReservedAddr(t), "127.0.0.1", "localhost", 1)
		}
		env = append(env, m[1]+"="+value)
	}
	// If a command fails, the processes must still end.
	script := "cd " + t.TempDir() + "\ntrap 'kill $(jobs -p) 2>/dev/null || true' EXIT\n"
	for _, block := range blocks[1:] {
		script += string(block[1])
	}
	s := run(t, env, "bash", "-euc", script)
	for _, want := range []string{"COMMITTED", `no rule allows "billing" anything`,
		"billing is refused", `"app" may not call`, "app is no operator", `no rule allows "app"`} {
		if !strings.Contains(s.text, want) {
			t.Errorf("nothing has printed %q", want)
		}
	}
	const sum = `SELECT sum(bal)::int FROM acct`
	if alice, bob := a.number(t, sum), b.number(t, sum); s.code != 0 || alice != 70 || bob != 130 {
		t.Errorf("alice has %d, bob %d; exit %d", alice, bob, s.code)
	}
	if t.Failed() {
		t.Log(s.text)
	}
}
