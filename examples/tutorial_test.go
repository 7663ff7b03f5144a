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
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// typed matches a block of commands in a tutorial.
var typed = regexp.MustCompile("(?ms)^```sh\n(.*?)^```$")

// terminal runs the commands of tutorials in an empty directory.
type terminal struct {
	*testing.T
	dir string
	env []string
}

func newTerminal(t *testing.T) *terminal {
	t.Helper()
	clone, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	return &terminal{T: t, dir: t.TempDir(), env: []string{"CLONE=" + clone,
		"PATH=" + filepath.Dir(testdb.Gavel(t)) + string(os.PathListSeparator) + os.Getenv("PATH")}}
}

// readBlocks returns the commands of a page, after the replacements. Checking their number keeps a
// new block from going untested.
func (t *terminal) readBlocks(page string, want int, replacements ...string) (blocks []string) {
	t.Helper()
	text := strings.NewReplacer(replacements...).Replace(readFile(t.T, "docs/"+page))
	for _, m := range typed.FindAllStringSubmatch(text, -1) {
		blocks = append(blocks, m[1])
	}
	if len(blocks) != want {
		t.Fatalf("%s has %d blocks of commands, want %d", page, len(blocks), want)
	}
	return blocks
}

// runScript runs a script, whose jobs end with it.
func (t *terminal) runScript(script string) said {
	t.Helper()
	return run(t.T, t.env, "timeout", "--foreground", "10m", "bash", "-euc", "cd "+t.dir+
		"\ntrap 'kill -9 $(jobs -p) 2>/dev/null || true' EXIT\n"+script)
}

// shell runs a script, checks its exit code and a part of its output, and returns the output.
func (t *terminal) shell(script string, code int, says string) string {
	t.Helper()
	s := t.runScript(script)
	t.Logf("$ %s\n%s", script, s.text)
	if s.code != code || !strings.Contains(s.text, says) {
		t.Fatalf("exit %d, want %d and %q", s.code, code, says)
	}
	return s.text
}

// awaitOutput reruns a script until it prints the text.
func (t *terminal) awaitOutput(script, says string) {
	t.Helper()
	testmain.Await(t.T, script+" prints "+says, func() bool {
		return strings.Contains(t.runScript(script).text, says)
	})
}

// startCommand runs one command that the reader leaves running in another terminal.
func (t *terminal) startCommand(command string) *testproc.Process {
	t.Helper()
	return testproc.Start(t.T,
		testproc.Command(t.env, "bash", "-euc", "cd "+t.dir+"\nexec env "+command))
}

// awaitPrinted waits until the process has printed the text n times.
func (t *terminal) awaitPrinted(p *testproc.Process, text string, n int) {
	t.Helper()
	isPrinted := func() bool { return strings.Count(p.Output(), text) >= n }
	if err := p.Await(text, isPrinted); err != nil {
		t.Fatal(err)
	}
}
