//go:build integration || soak

package guides

import (
	"regexp"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// typed matches a block of commands in a tutorial.
var typed = regexp.MustCompile("(?ms)^```sh\n(.*?)^```$")

// newTutorialReader returns a reader without the addresses of a coordinator, which a tutorial sets.
func newTutorialReader(t *testing.T) *reader {
	t.Helper()
	r := newReader(t)
	delete(r.env, "GAVEL_ADDR")
	delete(r.env, "GAVEL_URL")
	return r
}

// readBlocks returns the commands of a page, after the replacements. Checking their number keeps a
// new block from going untested.
func (r *reader) readBlocks(page string, want int, replacements ...string) (blocks []string) {
	r.Helper()
	text := strings.NewReplacer(replacements...).Replace(readSource(r.T, "docs/"+page))
	for _, m := range typed.FindAllStringSubmatch(text, -1) {
		blocks = append(blocks, m[1])
	}
	if len(blocks) != want {
		r.Fatalf("%s has %d blocks of commands, want %d", page, len(blocks), want)
	}
	return blocks
}

// runScript runs a script, whose jobs end with it.
func (r *reader) runScript(script string) said {
	r.Helper()
	return run(r.T, r.listEnv(), "timeout", "--foreground", "10m", "bash", "-euc", "cd "+r.dir+
		"\ntrap 'kill -9 $(jobs -p) 2>/dev/null || true' EXIT\n"+script)
}

// shell runs a script, checks its exit code and a part of its output, and returns the output.
func (r *reader) shell(script string, code int, says string) string {
	r.Helper()
	s := r.runScript(script)
	r.Logf("$ %s\n%s", script, s.text)
	if s.code != code || !strings.Contains(s.text, says) {
		r.Fatalf("exit %d, want %d and %q", s.code, code, says)
	}
	return s.text
}

// awaitOutput reruns a script until it prints the text.
func (r *reader) awaitOutput(script, says string) {
	r.Helper()
	testmain.Await(r.T, script+" prints "+says, func() bool {
		return strings.Contains(r.runScript(script).text, says)
	})
}

// startCommand runs one command that the reader leaves running in another terminal.
func (r *reader) startCommand(command string) *testproc.Process {
	r.Helper()
	return testproc.Start(r.T,
		testproc.Command(r.listEnv(), "bash", "-euc", "cd "+r.dir+"\nexec env "+command))
}

// awaitPrinted waits until the process has printed the text n times.
func (r *reader) awaitPrinted(p *testproc.Process, text string, n int) {
	r.Helper()
	isPrinted := func() bool { return strings.Count(p.Output(), text) >= n }
	if err := p.Await(text, isPrinted); err != nil {
		r.Fatal(err)
	}
}
