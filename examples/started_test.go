//go:build integration || soak

package examples

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

// typed is a block of docs/getting-started.md.
var typed = regexp.MustCompile("(?ms)^```sh\n(.*?)^```$")

// TestStarted does what docs/getting-started.md says, in one shell: money moves, everything is
// killed in the middle, and nothing is lost.
func TestStarted(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, "docs", "getting-started.md"))
	if err != nil {
		t.Fatal(err)
	}
	// PostgreSQL does not run as root, and its user must reach the data.
	dir, err := os.MkdirTemp("", "gavel-started-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	bin := filepath.Dir(testdb.Gavel(t))
	// If a command fails, the databases must still end.
	script := "cd " + dir + "\ntrap 'kill -9 $dev 2>/dev/null || true' EXIT\n"
	for _, block := range typed.FindAllSubmatch(page, -1) {
		script += string(block[1])
	}
	// A busy machine may need longer than the page gives it.
	const twoTransfers = `while kill -0 $! && [ "$(grep -c COMMITTED transfers.txt)" -lt 2 ]
		do sleep 0.1; done`
	script = strings.Replace(script, "\nsleep 2\n", "\nsleep 2\n"+twoTransfers+"\n", 1)
	env := []string{"PATH=" + bin + string(os.PathListSeparator) + os.Getenv("PATH")}
	s := run(t, env, "bash", "-euc", script)
	if s.code != 0 || !strings.Contains(s.text, "COMMITTED") ||
		!strings.Contains(s.text, " = 2000\n") {
		t.Errorf("exit %d\n%s", s.code, s.text)
	}
	if moved, err := os.ReadFile(filepath.Join(dir, "transfers.txt")); err != nil ||
		strings.Count(string(moved), "COMMITTED") < 2 {
		t.Errorf("no money moved before the crash: %v\n%s", err, moved)
	}
}
