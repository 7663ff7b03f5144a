package commands_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// stubborn starts a child that only SIGKILL ends, and that does not hold the command's output.
const stubborn = `sh -c 'trap "" TERM HUP INT; echo $$ >child; exec sleep 100' >/dev/null 2>&1 &
	until [ -s child ]; do sleep 0.01; done; `

func serveLog(t *testing.T, log string) *clitest.Server {
	t.Helper()
	return clitest.Start(t, "coordinator", "--data", log, "--resource", "a=kv:"+t.TempDir())
}

// lockCommand is gavel lock with a script, as a process in a directory that no other test uses. Its
// lease outlasts the test, unless a flag shortens it.
func lockCommand(t *testing.T, addr, script string, flags ...string) *exec.Cmd {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	args := append([]string{"lock", "--coordinator", addr, "--ttl", "5m"}, flags...)
	cmd := exec.CommandContext(t.Context(), self, append(args, "job", "--", "sh", "-c", script)...)
	cmd.Dir = t.TempDir()
	return cmd
}

// launch starts a process, and returns the id that its script writes into the file child.
func launch(t *testing.T, cmd *exec.Cmd) (child int) {
	t.Helper()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	testmain.Await(t, "the command runs", func() bool {
		text, _ := os.ReadFile(filepath.Join(cmd.Dir, "child"))
		child, _ = strconv.Atoi(strings.TrimSpace(string(text)))
		return child != 0
	})
	if p, err := os.FindProcess(child); err == nil {
		t.Cleanup(func() { _ = p.Kill() })
	}
	return child
}

// awaitKillOnExit waits until gavel lock has armed both ends of its pipe. On a busy machine the
// command can fork before that, which is a documented limit.
func awaitKillOnExit(t *testing.T, pid int) {
	t.Helper()
	testmain.Await(t, "the group is tied to gavel lock", func() bool {
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fdinfo/*", pid))
		armed := 0
		for _, file := range files {
			var position, flags int
			text, _ := os.ReadFile(file)
			_, _ = fmt.Sscanf(string(text), "pos: %d\nflags: %o", &position, &flags)
			if flags&unix.O_ASYNC != 0 {
				armed++
			}
		}
		return armed == 2
	})
}

// wantEnded takes the lock next, and wants the child to have ended by then.
func wantEnded(t *testing.T, addr string, child int) {
	t.Helper()
	state := clitest.Run(t, "lock", "--coordinator", addr, "--wait", "50s", "job", "--", "sh", "-c",
		fmt.Sprintf("grep -s '^State:.[^ZX]' /proc/%d/status; true", child)).Want(t, exit.OK).Out
	if state != "" {
		t.Errorf("the command goes on under the next holder: %s", state)
	}
}

func wantCode(t *testing.T, cmd *exec.Cmd, want int) {
	t.Helper()
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != want {
		t.Errorf("gavel lock has ended with %v, want exit code %d", err, want)
	}
}

// TestSignalEndsGroup before the next holder begins. SIGABRT is a crash of Go's runtime.
func TestSignalEndsGroup(t *testing.T) {
	t.Parallel()
	// Under nohup, children ignore SIGHUP too, unless this process handles it.
	if signal.Ignored(syscall.SIGHUP) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	for sig, code := range map[syscall.Signal]int{syscall.SIGTERM: 143, syscall.SIGHUP: 143,
		syscall.SIGQUIT: 143, syscall.SIGABRT: 2, syscall.SIGKILL: -1} {
		t.Run(unix.SignalName(sig), func(t *testing.T) {
			t.Parallel()
			addr := serveLog(t, clitest.Log(t)).GRPC
			flags := []string{"--kill-after", "200ms"}
			if sig == syscall.SIGABRT || sig == syscall.SIGKILL {
				flags = append(flags, "--ttl", "3s") // The next holder waits for its end.
			}
			cmd := lockCommand(t, addr, stubborn+"wait", flags...)
			child := launch(t, cmd)
			awaitKillOnExit(t, cmd.Process.Pid)
			if err := cmd.Process.Signal(sig); err != nil {
				t.Fatal(err)
			}
			wantEnded(t, addr, child)
			wantCode(t, cmd, code)
		})
	}
}

// TestExitEndsGroup: the exit code stays that of the command.
func TestExitEndsGroup(t *testing.T) {
	t.Parallel()
	addr := serveLog(t, clitest.Log(t)).GRPC
	cmd := lockCommand(t, addr, stubborn+"exit 7", "--kill-after", "200ms")
	wantEnded(t, addr, launch(t, cmd))
	wantCode(t, cmd, 7)
}

// TestIgnoredHangupStaysIgnored, as under nohup.
func TestIgnoredHangupStaysIgnored(t *testing.T) {
	t.Parallel()
	cmd := lockCommand(t, serveLog(t, clitest.Log(t)).GRPC, "kill -HUP $PPID $$; sleep 0.3; exit 7")
	cmd.Path, cmd.Args = "/bin/sh", append([]string{"sh", "-c", `trap "" HUP; exec "$@"`, "sh"},
		cmd.Args...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	wantCode(t, cmd, 7)
}

// forward passes connections on to an address until cut is called.
func forward(t *testing.T, to string) (addr string, cut func()) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cut := context.WithCancel(t.Context())
	var all sync.WaitGroup
	t.Cleanup(func() { _ = l.Close(); all.Wait() })
	all.Go(func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			context.AfterFunc(ctx, func() { _ = in.Close() })
			if out, err := new(net.Dialer).DialContext(ctx, "tcp", to); err == nil {
				all.Go(func() { _, _ = io.Copy(out, in); _ = out.Close() })
				all.Go(func() { _, _ = io.Copy(in, out) })
			}
		}
	})
	return l.Addr().String(), cut
}

// TestGroupEndsBeforeLease if the holder is cut off, however long --kill-after is.
func TestGroupEndsBeforeLease(t *testing.T) {
	t.Parallel()
	addr := serveLog(t, clitest.Log(t)).GRPC
	line, cut := forward(t, addr)
	// SIGKILL comes a twentieth of the lease before its end, which must cover a busy moment.
	cmd := lockCommand(t, line, `trap "echo >warned" TERM; `+stubborn+"wait; wait",
		"--ttl", "10s", "--kill-after", "1m")
	child := launch(t, cmd)
	cut()
	wantEnded(t, addr, child)
	wantCode(t, cmd, int(exit.Refused))
	if _, err := os.Stat(filepath.Join(cmd.Dir, "warned")); err != nil {
		t.Errorf("no SIGTERM came first: %v", err)
	}
}

// TestCommandHasTerminal: it reads a line, and Ctrl-C ends it.
func TestCommandHasTerminal(t *testing.T) {
	t.Parallel()
	keys, tty := clitest.OpenTerminal(t)
	addr := serveLog(t, clitest.Log(t)).GRPC
	cmd := lockCommand(t, addr, `trap "exit 7" INT; read line; [ $line = go ] || exit; `+stubborn+
		"wait", "--kill-after", "200ms")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	fmt.Fprint(keys, "go\n")
	child := launch(t, cmd)
	fmt.Fprint(keys, "\x03")
	wantEnded(t, addr, child)
	wantCode(t, cmd, 7)
}

// TestAtLeastOutlivesProcess, whether that exits or is killed, and a restart of the coordinator.
func TestAtLeastOutlivesProcess(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{"exit": "true", "kill": "kill -9 $PPID"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			log, began := clitest.Log(t), time.Now()
			s := serveLog(t, log)
			out, _ := lockCommand(t, s.GRPC, script, "--ttl", "3s", "--at-least",
				"6s").CombinedOutput()
			s.Stop(t)
			clitest.Run(t, "lock", "--coordinator", serveLog(t, log).GRPC, "--wait", "50s", "job",
				"--", "true").Want(t, exit.OK)
			if took := time.Since(began); took < 6*time.Second {
				t.Errorf("the next holder began after %v: %s", took, out)
			}
		})
	}
}
