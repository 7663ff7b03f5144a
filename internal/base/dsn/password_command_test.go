package dsn

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) { testmain.Run(m) }

func newCommand(t *testing.T, text string) *passwordCommand {
	t.Helper()
	c, err := parsePasswordCommand(text)
	if err != nil {
		t.Fatal(err)
	}
	c.timeout = time.Hour
	t.Cleanup(c.stop)
	return c
}

func TestCommandIsSplitWithoutAShell(t *testing.T) {
	got := newCommand(t, ` vault  read -field="a b" '$x | "y"' '' *`).args
	want := []string{"vault", "read", "-field=a b", `$x | "y"`, "", "*"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	for _, text := range []string{"", "''", "a hunter2 | b", "a $hunter2", "a 'hunter2",
		"TOKEN=hunter2 a", "a > hunter2", "a `hunter2`"} {
		if _, err := parsePasswordCommand(text); err == nil ||
			strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestCommandOutputMustBeOnePassword(t *testing.T) {
	for _, c := range []struct{ text, password, says string }{
		{text: `printf hunter2`, password: "hunter2"},
		{text: `printf ' "a b" \r\n\n'`, password: ` "a b" `},
		{text: `sh -c 'echo noise >&2; echo hunter2'`, password: "hunter2"},
		{text: `cat`, says: "command cat is empty"},
		{text: `printf 'Welcome\nhunter2\n'`, says: "must be one line"},
		{text: `yes hunter2`, says: "longer than 16384 bytes"},
		{text: `sh -c 'echo hunter2; echo hunter2 >&2; exit 3'`, says: "exit status 3"},
		{text: `/nonexistent/program hunter2`, says: "no such file"},
	} {
		password, err := newCommand(t, c.text).get(t.Context())
		if password != c.password || (err == nil) != (c.says == "") || err != nil &&
			(!strings.Contains(err.Error(), c.says) || strings.Contains(err.Error(), "hunter2")) {
			t.Errorf("%s: %q, %v", c.text, password, err)
		}
	}
}

func TestHangingCommandIsKilled(t *testing.T) {
	c := newCommand(t, `sh -c 'sleep 3600; echo late'`)
	c.timeout = 10 * time.Millisecond
	if _, err := c.get(t.Context()); err == nil || !strings.Contains(err.Error(), "was killed") {
		t.Error(err)
	}
}

// withClock returns the function that moves the clock of a command forward.
func withClock(c *passwordCommand) func(time.Duration) {
	var nanos atomic.Int64
	c.now = func() time.Time { return time.Unix(0, nanos.Load()) }
	return func(d time.Duration) { nanos.Add(int64(d)) }
}

func TestConnectionsShareOneRun(t *testing.T) {
	runs := filepath.Join(t.TempDir(), "runs")
	c := newCommand(t, `sh -c 'printf x >> "$0"; cat "$0"' '`+runs+`'`)
	advance := withClock(c)
	for _, want := range []string{"x", "xx"} {
		var all sync.WaitGroup
		for range 16 {
			all.Go(func() {
				if got, err := c.get(t.Context()); got != want || err != nil {
					t.Errorf("got the result of run %d, want %d: %v", len(got), len(want), err)
				}
			})
		}
		all.Wait()
		advance(reuseTime)
	}
}

func TestSlowCommandServesTheNextAttempt(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	c := newCommand(t, "cat '"+pipe+"'")
	advance := withClock(c)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := c.get(ended); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	run := c.last
	if err := os.WriteFile(pipe, []byte("late\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	<-run.done
	advance(maxResultAge - 1)
	if c.joinRun() != run {
		t.Fatal("a result that was never used is dropped")
	}
	if got, err := c.get(t.Context()); got != "late" || err != nil {
		t.Error(got, err)
	}
	// The next run waits at the pipe until the test stops it.
	if advance(reuseTime); c.joinRun() == run {
		t.Error("a result is used indefinitely")
	}
}
