//go:build integration || soak

package guides

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// gavel is the path of the program.
var gavel string

func TestMain(m *testing.M) {
	testmain.Run(m, rig.Share(), testdb.SharedGavel(&gavel), languages.Bytecode())
}

// reader follows guides in a terminal, in an empty directory.
type reader struct {
	*testing.T
	dir string
	env map[string]string
	// replacements has pairs of a guide's text and the text for this set-up.
	replacements []string
	// banks are the superuser's connections to bank_a and bank_b.
	banks []*pgx.Conn
}

func newReader(t *testing.T) *reader {
	t.Helper()
	clone, err := filepath.Abs(root)
	r := &reader{T: t, dir: t.TempDir(), env: map[string]string{"CLONE": clone,
		"GAVEL_ADDR": testmain.ReservedAddr(t), "GAVEL_URL": "http://" + testmain.ReservedAddr(t),
		"PATH": filepath.Dir(gavel) + ":" + os.Getenv("PATH")}}
	r.must(err)
	r.replace("http://127.0.0.1:7441", r.env["GAVEL_URL"])
	return r
}

func (r *reader) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *reader) replace(pairs ...string) { r.replacements = append(r.replacements, pairs...) }

var (
	address     = regexp.MustCompile(`://[\w.:-]+|[\w.]+:74[45][01]\b`)
	testAddress = regexp.MustCompile(`^://127\.0\.0\.1:\d{5}$`)
)

// expand replaces the quotations in a text by the guides' code.
func (r *reader) expand(text string) string {
	r.Helper()
	return quotation.ReplaceAllStringFunc(text, func(quoted string) string {
		match := quotation.FindStringSubmatch(quoted)
		code := strings.NewReplacer(r.replacements...).Replace(findCode(r.T, match))
		for _, found := range address.FindAllString(code, -1) {
			if !testAddress.MatchString(found) {
				r.Fatalf("%s: replace %s by the address of a test server", quoted, found)
			}
		}
		return match[1] + strings.ReplaceAll(code, "\n", "\n"+match[1])
	})
}

// write creates an executable file with the expanded text.
func (r *reader) write(name, text string) {
	r.Helper()
	path := filepath.Join(r.dir, name)
	r.must(os.MkdirAll(filepath.Dir(path), 0o755))
	r.must(os.WriteFile(path, []byte(r.expand(text)), 0o700))
}

// copyProgram writes the files of a folder in testdata.
func (r *reader) copyProgram(folder string) {
	r.Helper()
	files := os.DirFS(filepath.Join("testdata", folder))
	r.must(fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			r.write(name, readFile(r.T, files, name))
		}
		return err
	}))
}

func (r *reader) newCommand(script string) *exec.Cmd {
	r.Helper()
	cmd := testproc.Command(r.listEnv(), "bash", "-euo", "pipefail", "-c", r.expand(script))
	cmd.Dir = r.dir
	return cmd
}

func (r *reader) listEnv() (env []string) {
	for name, value := range r.env {
		env = append(env, name+"="+value)
	}
	return env
}

// run returns the output of a script, which must succeed and print all the texts.
func (r *reader) run(script string, prints ...string) string {
	r.Helper()
	start := time.Now()
	output := testproc.MustRun(r, r.newCommand(script))
	r.Logf("%.1fs: %s", time.Since(start).Seconds(), script)
	for _, want := range prints {
		if !strings.Contains(output, r.expand(want)) {
			r.Errorf("%s must print %q, but printed:\n%s", script, want, output)
		}
	}
	return output
}

// start leaves a command running, and returns when it has printed all the texts.
func (r *reader) start(command string, prints ...string) *testproc.Process {
	r.Helper()
	p := testproc.Start(r, r.newCommand("exec env "+command))
	for _, want := range prints {
		r.must(p.Await(want, func() bool { return strings.Contains(p.Output(), want) }))
	}
	return p
}

// runTranscript runs the "$ command" of a block in dir. The command must print the block's other
// lines, in any order and with any spacing.
func (r *reader) runTranscript(dir, block string) {
	r.Helper()
	command, lines, _ := strings.Cut(strings.TrimPrefix(r.expand(block), "$ "), "\n")
	output := r.run(`cd "` + dir + `"; ` + command)
	for line := range strings.Lines(strings.TrimSuffix(lines, "…")) {
		if !strings.Contains(collapseSpaces(output), collapseSpaces(line)) {
			r.Errorf("%s must print %q, but printed:\n%s", command, line, output)
		}
	}
}

// expectExcerpts checks that the blocks are parts of an example that the test runs.
func (r *reader) expectExcerpts(file string, blocks ...string) {
	r.Helper()
	source := collapseSpaces(readSource(r.T, file))
	for _, block := range blocks {
		if !strings.Contains(source, collapseSpaces(r.expand(block))) {
			r.Errorf("%s is not a part of %s", block, file)
		}
	}
}

func collapseSpaces(text string) string { return strings.Join(strings.Fields(text), " ") }
