package commands_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// useCoordinator starts a coordinator, which later commands find by the environment.
func useCoordinator(t *testing.T) *clitest.Server {
	t.Helper()
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--resource",
		"a=kv:"+t.TempDir())
	t.Setenv("GAVEL_ADDR", s.GRPC)
	return s
}

// lockedJob is a command under a lock that goes on until its test makes the file end.
type lockedJob struct {
	t    *testing.T
	dir  string
	done chan clitest.Result
}

// hold runs a command under the lock. It is a shell that waits for a child, as many jobs are.
func hold(t *testing.T, flags ...string) lockedJob {
	t.Helper()
	r := lockedJob{t, t.TempDir(), make(chan clitest.Result, 1)}
	script := "cd " + r.dir + "; echo $$ >began; while [ ! -e end ]; do sleep 0.05; done; exit 7"
	args := append(append([]string{"lock"}, flags...), "nightly", "--", "sh", "-c", script)
	go func() { r.done <- clitest.Run(t, args...) }()
	testmain.Await(t, "the command runs", func() bool { return r.has("began") })
	return r
}

func (r lockedJob) has(file string) bool {
	text, _ := os.ReadFile(filepath.Join(r.dir, file))
	return len(text) > 0
}

func (r lockedJob) end() clitest.Result {
	r.t.Helper()
	if err := os.WriteFile(filepath.Join(r.dir, "end"), nil, 0o600); err != nil {
		r.t.Fatal(err)
	}
	return <-r.done
}

// TestLockRunsOneAtATime: who comes second is refused, or waits and gets a higher token.
func TestLockRunsOneAtATime(t *testing.T) {
	useCoordinator(t)
	clitest.Run(t, "lock", "ls").Want(t, exit.OK, "no lock is held")
	r := hold(t, "--label", "the first")
	clitest.Run(t, "lock", "nightly", "--", "echo", "ran").Want(t, exit.Refused,
		"nightly", "The command was not run")
	clitest.Run(t, "lock", "ls").Want(t, exit.OK, "nightly", "the first")
	clitest.Run(t, "lock", "ls", "night", "-o", "json").Want(t, exit.OK, `"label"`, `"token"`)
	clitest.Run(t, "lock", "ls", "daily").Want(t, exit.OK, "no lock is held")
	next := make(chan clitest.Result, 1)
	go func() {
		next <- clitest.Run(t, "lock", "--wait", "1m", "nightly", "--", "sh", "-c",
			"echo $GAVEL_LOCK_NAME has token $GAVEL_LOCK_TOKEN")
	}()
	testmain.Await(t, "the next one waits", func() bool {
		return strings.Contains(clitest.Run(t, "lock", "ls", "-o", "json").Out, `"waiting"`)
	})
	r.end().Want(t, 7)
	out := (<-next).Want(t, exit.OK, "nightly has token ").Out
	if strings.Contains(out, "token \n") {
		t.Error(out)
	}
	clitest.Run(t, "lock", "ls").Want(t, exit.OK, "no lock is held")
}

// TestLostLockEndsCommand and what it has started.
func TestLostLockEndsCommand(t *testing.T) {
	s := useCoordinator(t)
	r := hold(t, "--ttl", "3s")
	s.Stop(t)
	(<-r.done).Want(t, exit.Refused, "the lock was lost", "was ended before it was done")
}

// TestOutputIsUnchanged, also that of a process which outlives the command's first one.
func TestOutputIsUnchanged(t *testing.T) {
	useCoordinator(t)
	got := clitest.Run(t, "lock", "nightly", "--", "sh", "-c",
		`(sleep 0.2; printf '\037\213\000\033\303') & exit 7`).Want(t, 7)
	if want := "\x1f\x8b\x00\x1b\xc3"; got.Out != want || got.Err != "" {
		t.Errorf("output %q, want %q; errors: %s", got.Out, want, got.Err)
	}
}

// TestLockWithoutCommand: 2 for what cannot be meant, 3 without a coordinator.
func TestLockWithoutCommand(t *testing.T) {
	for _, line := range []string{"lock", "lock nightly", "lock nightly echo", "lock -- echo hi",
		"lock a b -- echo"} {
		clitest.Run(t, strings.Fields(line)...).Want(t, exit.Usage, "NAME -- COMMAND")
	}
	clitest.Run(t, "lock", "ls", "--limit", "0").Want(t, exit.Usage, "--limit must be between")
	clitest.Run(t, "lock", "--coordinator", testmain.RefusingAddr(t), "--timeout", "1s", "nightly",
		"--", "echo", "ran").Want(t, exit.Unreachable, "does not answer")
	clitest.Run(t, "lock", "--at-least", "61m", "nightly", "--", "true").Want(t, exit.Usage,
		"--at-least must be between 0s and 1h0m0s (got 1h1m0s)")
	useCoordinator(t)
	clitest.Run(t, "lock", "--ttl", "1ms", "--at-least", "1m", "nightly", "--", "true").Want(t,
		exit.Usage, "ttl")
	clitest.Run(t, "lock", "nightly", "--", "/nope").Want(t, exit.Usage, "/nope", "was not run")
	clitest.Run(t, "lock", "--ttl", "1ms", "nightly", "--", "true").Want(t, exit.Usage, "ttl")
	clitest.Run(t, "lock", "nightly", "--", "sh", "-c", "kill -9 $$").Want(t, 137)
	clitest.Run(t, "lock", "ls").Want(t, exit.OK, "no lock is held")
}
