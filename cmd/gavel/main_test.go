package main

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// playGavel makes the test's binary play the program.
const playGavel = "GAVEL_TEST_PLAY"

func TestMain(m *testing.M) {
	if os.Getenv(playGavel) != "" {
		limitFiles(os.Getenv(playFiles))
		main()
		return
	}
	testmain.Run(m)
}

func gavel(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0], args...)
	cmd.Env = append(os.Environ(), playGavel+"=1")
	return cmd
}

// code is how a process ended.
func code(t *testing.T, err error) int {
	t.Helper()
	if err == nil {
		return 0
	}
	ended, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		t.Fatal(err)
	}
	return ended.ExitCode()
}

// TestExitCodes reach the shell.
func TestExitCodes(t *testing.T) {
	for line, want := range map[string]int{"version": 0, "lgo": 2, "log stat /nope": 4,
		"tx ls --coordinator " + testmain.RefusingAddr(t) + " --timeout 20ms": 3} {
		out, err := gavel(t, strings.Fields(line)...).CombinedOutput()
		if got := code(t, err); got != want {
			t.Errorf("%s: %d, want %d: %s", line, got, want, out)
		}
	}
}

// serving starts a coordinator with a transaction under way that keeps its drain waiting, and
// returns when it has told its addresses.
func serving(t *testing.T, more ...string) *testproc.Process {
	t.Helper()
	args := append([]string{"coordinator", "--data", clitest.MakeCrash(t).Log}, more...)
	return testproc.Serve(t, gavel(t, args...))
}

// TestSigterm: the first signal ends in order, whichever it is.
func TestSigterm(t *testing.T) {
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT} {
		serving(t, "--drain", "10ms").Terminate(t, sig)
	}
}

// TestSecondSignal: a coordinator whose drain takes its time is gone at once with the second one,
// as by a crash.
func TestSecondSignal(t *testing.T) {
	p := serving(t, "--drain", "10m")
	// Signals that come before the first one is noticed are one signal, so they are repeated.
	clitest.Eventually(t, "the process ends", func() bool {
		return errors.Is(p.Signal(syscall.SIGTERM), os.ErrProcessDone)
	})
	if <-p.Done(); p.State().Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
		t.Errorf("it ended with %v", p.Err())
	}
}
