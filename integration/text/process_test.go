//go:build integration || soak

package text_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gavel-tx/gavel/internal/base/subprocess"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

var await = testmain.Await

// process is a command of gavel that runs. It ends with the test, if not before.
type process struct {
	*subprocess.Process
	// grpc and http are the addresses of one that serves.
	grpc, http string
	// out and log are what it has printed to standard output and standard error.
	out, log *testmain.Buffer
}

// launch starts a command line with more variables, and a terminal or a pipe for what it prints.
func launch(t *testing.T, terminal bool, env []string, args ...string) *process {
	t.Helper()
	p := &process{out: &testmain.Buffer{}, log: &testmain.Buffer{}}
	cmd := exec.Command(shared.gavel, args...)
	cmd.Env = append(os.Environ(), env...)
	cmd.Stdout, cmd.Stderr = p.out, p.log
	cmd.SysProcAttr = subprocess.Group(syscall.SIGKILL)
	release := func() {}
	if terminal {
		out, endOut := newTerminal(t, p.out)
		log, endLog := newTerminal(t, p.log)
		cmd.Stdout, cmd.Stderr = out, log
		release = func() { endOut(); endLog() }
	}
	var err error
	if p.Process, err = subprocess.Start(cmd, release); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p
}

// serve starts a serving command on free ports, and returns when it has printed its addresses.
func serve(t *testing.T, terminal bool, env []string, args ...string) *process {
	t.Helper()
	args = append(args, "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0")
	p := launch(t, terminal, env, args...)
	await(t, "the process prints its addresses", func() bool {
		if p.Ended() {
			t.Fatalf("%v ended: %s%s", args, p.out, p.log)
		}
		p.grpc, p.http = p.address("gRPC"), p.address("HTTP")
		return p.http != ""
	})
	return p
}

func (p *process) address(title string) string { return testproc.Address(p.out.String(), title) }

// result is how a command line ended.
type result struct {
	code     int
	out, err string
}

// gavel runs a command line to its end.
func gavel(t *testing.T, env []string, args ...string) result {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), shared.gavel, args...)
	var out, errs bytes.Buffer
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), env...), &out, &errs
	err := cmd.Run()
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
		t.Fatal(err)
	}
	return result{cmd.ProcessState.ExitCode(), out.String(), errs.String()}
}

// newTerminal opens a pseudo terminal whose screen goes to a writer. end closes it, when no process
// has it open, and waits for the last of it.
func newTerminal(t *testing.T, screen io.Writer) (terminal *os.File, end func()) {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	terminal, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		// Reading fails when the last process has closed the terminal.
		_, _ = io.Copy(screen, master)
	}()
	return terminal, func() {
		_ = terminal.Close()
		<-done
		_ = master.Close()
	}
}
