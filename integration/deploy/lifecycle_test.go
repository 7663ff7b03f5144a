//go:build soak

package deploy

import (
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// testRun is a program of testdata/hold. It starts a coordinator, and stops it after a line of
// input.
type testRun struct {
	*testproc.Process
	input io.Writer
	// dev is the process ID of gavel dev.
	dev int
}

// checkLifecycle ends a client's coordinator in each way. Each start also shows that the previous
// run has left the databases usable.
func (l language) checkLifecycle(t *testing.T, p *project, urls [2]string) {
	must(t, os.CopyFS(p.dir, os.DirFS("testdata/hold")))
	t.Run("a killed test run stops gavel", func(t *testing.T) {
		r := l.startRun(t, p)
		must(t, r.Signal(syscall.SIGKILL))
		testmain.Await(t, "the end of gavel dev", func() bool { return commandLine(r.dev) == "" })
	})
	t.Run("a crash of gavel is reported", func(t *testing.T) {
		r := l.startRun(t, p)
		must(t, syscall.Kill(r.dev, syscall.SIGKILL))
		r.stop(t, "gavel dev exited with status")
	})
	t.Run("stopping waits for gavel", func(t *testing.T) {
		r := l.startRun(t, p)
		admin, err := url.Parse(urls[0])
		must(t, err)
		if password, _ := admin.User.Password(); strings.Contains(commandLine(r.dev), password) {
			t.Error("the command line of gavel contains the password")
		}
		r.stop(t, "run has stopped")
		if line := commandLine(r.dev); line != "" {
			t.Errorf("still running: %q", line)
		}
	})
	t.Run("the application role is set up", func(t *testing.T) {
		conn, err := pgx.Connect(t.Context(), urls[0])
		must(t, err)
		defer conn.Close(t.Context())
		var isMember bool
		const query = `SELECT EXISTS (SELECT FROM pg_auth_members WHERE member = 'app'::regrole)`
		if err := conn.QueryRow(t.Context(), query).Scan(&isMember); err != nil || !isMember {
			t.Errorf("app was granted no role (%v)", err)
		}
	})
	t.Run("a failure has the explanation", func(t *testing.T) {
		absent := strings.Replace(urls[1], "/postgres?", "/absent?", 1)
		p.useBanks(t, [2]string{urls[0], absent}, l.isJDBC)
		_, output := testproc.Run(t, p.command(l.hold))
		wantText(t, output, "gavel dev exited with status", "bank_b", `"absent"`)
	})
	t.Run("a missing binary is explained", func(t *testing.T) {
		p.run(t, l.uninstall)
		_, output := testproc.Run(t, p.command(l.hold))
		wantText(t, output, "or put gavel on the PATH")
	})
}

func (l language) startRun(t *testing.T, p *project) testRun {
	t.Helper()
	// Unlike StdinPipe, this pipe stays open for a forked child after the program is killed.
	reader, writer, err := os.Pipe()
	must(t, err)
	defer reader.Close()
	t.Cleanup(func() { writer.Close() })
	cmd := p.command(l.hold)
	cmd.Stdin = reader
	r := testRun{Process: testproc.Start(t, cmd), input: writer}
	r.awaitOutput(t, "run has started")
	statuses, err := filepath.Glob("/proc/[0-9]*/status")
	must(t, err)
	isChild := regexp.MustCompile(fmt.Sprintf(`(?s)^Name:\tgavel\n.*\nPid:\t(\d+)\nPPid:\t%d\n`,
		cmd.Process.Pid))
	for _, file := range statuses {
		status, _ := os.ReadFile(file) // Other processes end during the search.
		if match := isChild.FindSubmatch(status); match != nil {
			r.dev, err = strconv.Atoi(string(match[1]))
			must(t, err)
			return r
		}
	}
	t.Fatal("the program has no child named gavel")
	return r
}

func (r testRun) stop(t *testing.T, wantOutput string) {
	t.Helper()
	_, err := fmt.Fprintln(r.input)
	must(t, err)
	r.awaitOutput(t, wantOutput)
}

func (r testRun) awaitOutput(t *testing.T, text string) {
	t.Helper()
	hasText := func() bool { return strings.Contains(r.Output(), text) }
	// The program may print the text as it exits.
	if err := r.Await(text, hasText); err != nil && !hasText() {
		t.Fatal(err)
	}
}

// commandLine returns "" if the process has ended, even if it is still a zombie.
func commandLine(pid int) string {
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil {
		return ""
	}
	return string(line)
}
