//go:build integration || soak

package system

import (
	"fmt"
	"io"
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gavel-tx/gavel/internal/base/subprocess"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// process is a command of gavel that runs. It ends with the test, if not before.
type process struct {
	*subprocess.Process
	// grpc and http are the addresses of one that serves.
	grpc, http string
	// out and log are what it has printed to standard output and standard error.
	out, log *testmain.Buffer
}

// startProcess starts gavel with more variables, and with terminals or pipes for its output.
func startProcess(t *testing.T, terminal bool, env []string, args ...string) *process {
	t.Helper()
	p := &process{out: &testmain.Buffer{}, log: &testmain.Buffer{}}
	cmd := newCommand(t, args...)
	cmd.Env = append(cmd.Env, env...)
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

// startServer starts a serving command on free ports, and waits for its addresses.
func startServer(t *testing.T, terminal bool, env []string, args ...string) *process {
	t.Helper()
	args = append(args, "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0")
	p := startProcess(t, terminal, env, args...)
	testmain.Await(t, "the process prints its addresses", func() bool {
		if p.Ended() {
			t.Fatalf("%v ended: %s%s", args, p.out, p.log)
		}
		p.grpc, p.http = p.address("gRPC"), p.address("HTTP")
		return p.http != ""
	})
	return p
}

func (p *process) address(title string) string { return testproc.Address(p.out.String(), title) }

// newTerminal opens a pseudo terminal whose screen goes to a writer. end closes it, when no process
// has it open, and waits for the last of it.
func newTerminal(t *testing.T, screen io.Writer) (terminal *os.File, end func()) {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	must(t, err)
	number, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0)
	}
	must(t, err)
	terminal, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	must(t, err)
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
