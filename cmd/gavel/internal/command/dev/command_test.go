//go:build integration || soak

package dev_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
)

// hang is how long anything is waited for before it counts as never.
const hang = 2 * time.Minute

// devProcess is a `gavel dev` that runs as a process, with its output in a pipe or at a terminal.
type devProcess struct {
	t     *testing.T
	cmd   *exec.Cmd
	lines *bufio.Scanner
	// text is what it has printed until it was ready.
	text string
}

// newDev is one that is yet to be started.
func newDev(t *testing.T, args ...string) *devProcess {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), hang)
	t.Cleanup(cancel)
	args = append([]string{"dev", "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0"}, args...)
	d := &devProcess{t: t, cmd: exec.CommandContext(ctx, os.Args[0], args...)}
	d.cmd.Stderr = t.Output()
	return d
}

// start returns when it has printed its last line.
func start(t *testing.T, args ...string) *devProcess {
	t.Helper()
	d := newDev(t, args...)
	out, err := d.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	d.run(out)
	return d
}

func (d *devProcess) run(out io.Reader) {
	d.t.Helper()
	if err := d.cmd.Start(); err != nil {
		d.t.Fatal(err)
	}
	d.t.Cleanup(func() { _ = d.cmd.Process.Kill(); _ = d.cmd.Wait() })
	d.lines = bufio.NewScanner(out)
	d.text = d.until("ready in")
}

// until reads up to the line that begins like this, and returns what it has read.
func (d *devProcess) until(begin string) string {
	d.t.Helper()
	var text strings.Builder
	for d.lines.Scan() {
		text.WriteString(d.lines.Text() + "\n")
		// A terminal shows what follows the last erased text.
		shown := strings.Split(d.lines.Text(), "\r\x1b[K")
		if strings.HasPrefix(shown[len(shown)-1], begin) {
			return text.String()
		}
	}
	d.t.Fatalf("it ended without a line %q:\n%s", begin, &text)
	return ""
}

// end signals it, waits for its end and returns its exit code.
func (d *devProcess) end(sig os.Signal) int {
	d.t.Helper()
	if err := d.cmd.Process.Signal(sig); err != nil {
		d.t.Fatal(err)
	}
	for d.lines.Scan() {
		d.t.Log(d.lines.Text())
	}
	_ = d.cmd.Wait()
	return d.cmd.ProcessState.ExitCode()
}

// pasted are the commands that it has printed.
func (d *devProcess) pasted() string { return d.block("Paste this into another terminal:") }

// pastedGo is the command that runs the Go program.
func (d *devProcess) pastedGo() string { return d.block("Then this, to run the Go program:") }

// block returns the paragraph below a line.
func (d *devProcess) block(title string) string {
	d.t.Helper()
	_, block, ok := strings.Cut(d.text, "\n"+title+"\n\n")
	if !ok {
		d.t.Fatalf("it does not say what to paste:\n%s", d.text)
	}
	block, _, _ = strings.Cut(block, "\n\n")
	return block + "\n"
}

// sh runs commands as a user's shell would that has pasted them.
func sh(t *testing.T, script string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "sh", "-euc", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s\n%s", err, script, out)
	}
	return string(out)
}

func want(t *testing.T, text string, all ...string) {
	t.Helper()
	for _, s := range all {
		if !strings.Contains(text, s) {
			t.Errorf("%q is missing in:\n%s", s, text)
		}
	}
}

// private gives the commands a directory for their temporary files, which a server of PostgreSQL
// may enter too: it runs as another user where this is root.
func private(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "dev-")
	if err == nil {
		err = os.Chmod(dir, 0o711)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	t.Setenv("TMPDIR", dir)
	return dir
}

// TestPastedCommandsMoveMoney also kills the coordinator between two transfers, and then the
// command itself, whose remains are for the next one to remove.
func TestPastedCommandsMoveMoney(t *testing.T) {
	enterClone(t)
	dir := private(t)
	d := start(t)
	want(t, d.text, "bank_b       PostgreSQL", "(970 + 1030 = 2000)", "docs/guides/go.md")
	paste := d.pasted()
	want(t, sh(t, paste), "COMMITTED", "alice | 940", "bob | 1060")

	for _, p := range below(t, d.cmd.Process.Pid) {
		if strings.Contains(p.args, "\x00coordinator\x00") {
			_ = syscall.Kill(p.pid, syscall.SIGKILL)
		}
	}
	d.until("the coordinator was killed")
	want(t, sh(t, paste+d.pastedGo()), "COMMITTED", "alice has 880, bob has 1120")

	started := below(t, d.cmd.Process.Pid)
	d.end(syscall.SIGKILL)
	awaitEnd(t, started)
	if left, err := os.ReadDir(dir); err != nil || len(left) == 0 {
		t.Errorf("nothing is left to remove: %v", err)
	}

	d = start(t)
	started = below(t, d.cmd.Process.Pid)
	if code := d.end(os.Interrupt); code != 0 {
		t.Errorf("exit code %d", code)
	}
	for _, p := range started {
		if runs(p) {
			t.Errorf("process %d still runs: %q", p.pid, p.args)
		}
	}
	if len(started) < 3 {
		t.Errorf("it had only these processes: %+v", started)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("files are left: %v, %v", left, err)
	}
}

// TestDataIsKept, and the addresses that a user may have written down.
func TestDataIsKept(t *testing.T) {
	t.Setenv("HOME", private(t))
	data := filepath.Join(os.Getenv("HOME"), "my data")
	d := start(t, "--data=~/my data") // which a shell leaves alone
	addresses := regexp.MustCompile(`export BANK.*`).FindAllString(d.text, -1)
	want(t, sh(t, d.pasted()), "alice | 940", "bob | 1060")
	clitest.Run(t, "dev", "--data", data, "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0").
		Want(t, exit.Refused, "another gavel dev uses "+data)
	if code := d.end(syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d", code)
	}
	clitest.Run(t, "dev", "--kv", "--data", data, "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0").
		Want(t, exit.Refused, "is that of PostgreSQL", "Run it without --kv")
	d = start(t, "--data", data)
	want(t, d.text, addresses...)
	want(t, sh(t, d.pasted()), "alice | 910", "bob | 1090")
	hangUp := syscall.SIGHUP
	if signal.Ignored(hangUp) {
		hangUp = syscall.SIGTERM // these tests were started with nohup
	}
	if code := d.end(hangUp); code != 0 || len(addresses) != 2 {
		t.Errorf("exit code %d, addresses %q", code, addresses)
	}
}

// TestDataOfStoresIsRefusedWithPostgres: the log of that data knows other databases.
func TestDataOfStoresIsRefusedWithPostgres(t *testing.T) {
	data := t.TempDir()
	start(t, "--kv", "--data", data).end(syscall.SIGTERM)
	clitest.Run(t, "dev", "--data", data, "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0").
		Want(t, exit.Refused, "is that of embedded stores", "Run it with --kv")
}

// TestAddressThatCannotBeUsed is refused before anything is started.
func TestAddressThatCannotBeUsed(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for _, c := range []struct {
		addr string
		code exit.Code
		says string
	}{
		{l.Addr().String(), exit.Refused, "another process already listens at " +
			"" + l.Addr().String()},
		{"0.0.0.0:0", exit.Usage, "must be a loopback address"},
		{"127.0.0.1", exit.Usage, "as in HOST:PORT"},
	} {
		clitest.Run(t, "dev", "--grpc", "127.0.0.1:0", "--http", c.addr).
			Want(t, c.code, "--http", c.says)
	}
}
