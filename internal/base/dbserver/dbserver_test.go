package dbserver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) { testmain.Run(m) }

// shell is a kind of server that a shell script stands in for.
func shell() Kind {
	return Kind{Prefix: "gavel-shell-", Users: []string{"nobody"}, PIDFile: "pid",
		Stop: syscall.SIGTERM, Orphan: syscall.SIGKILL}
}

const serving = `trap "echo ended >>end; exit" TERM; echo $$ >pid; while :; do sleep 0.01; done`

// launch starts a script, and returns when it has written its process id.
func launch(ctx context.Context, s *Server, script string) error {
	_ = os.Remove(filepath.Join(s.Dir(), "pid")) // it may be that of a killed one
	return s.Launch(ctx, "/bin/sh", []string{"-c", script}, func(context.Context) error {
		_, err := os.Stat(filepath.Join(s.Dir(), "pid"))
		return err
	})
}

func start(t *testing.T, script string) (*Server, error) {
	t.Helper()
	s := &Server{}
	err := s.Start(t.Context(), shell(), "", false, func() error {
		return launch(t.Context(), s, script)
	})
	t.Cleanup(func() {
		if err := s.Stop(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return s, err
}

func TestServerIsKilledLaunchedAgainAndStopped(t *testing.T) {
	s, err := start(t, serving)
	if err != nil {
		t.Fatal(err)
	}
	first := s.PID()
	s.Kill()
	if <-s.Ended(); s.PID() != 0 {
		t.Errorf("process %d runs after Kill", s.PID())
	}
	again := func() error { return launch(t.Context(), s, serving) }
	if err := s.Update(again); err != nil || s.PID() == 0 || s.PID() == first {
		t.Errorf("process %d, was %d: %v", s.PID(), first, err)
	}
	// A server that runs is stopped in order before it is launched again.
	err = s.Update(again)
	end, readErr := os.ReadFile(filepath.Join(s.Dir(), "end"))
	if err != nil || readErr != nil || string(end) != "ended\n" {
		t.Errorf("%v; it ended in order %q times, %v", err, end, readErr)
	}
	if err := s.Stop(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(s.Dir()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("its directory is left: %v", err)
	}
	if err := s.Update(again); !errors.Is(err, ErrStopped) {
		t.Errorf("launched after Stop: %v", err)
	}
}

func TestServerThatEndsAtOnceLeavesItsLogInTheError(t *testing.T) {
	s, err := start(t, "echo no such option; exit 3")
	const says = "exit status 3\nno such option"
	if !errors.Is(err, ErrEnded) || !strings.Contains(err.Error(), says) {
		t.Error(err)
	}
	if _, err := os.Stat(s.Dir()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("its directory is left: %v", err)
	}
}

func TestSweepRemovesWhatAnEndedProcessHasLeft(t *testing.T) {
	parent := t.TempDir()
	dir := func(name string, files ...string) {
		for _, f := range files {
			path := filepath.Join(parent, shell().Prefix+name, f)
			if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, fmt.Appendln(nil, os.Getpid()), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	dir("left", "lock", "s/socket")
	dir("making", "lock")
	dir("kept", "s/socket")
	dir("used", "lock", "s/socket")
	dir("serving", "lock", "s/socket", "pid") // this process runs
	lock, err := lockFile(filepath.Join(parent, shell().Prefix+"used", "lock"))
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	Sweep(parent, shell())
	left, err := filepath.Glob(filepath.Join(parent, "*"))
	var names []string
	for _, d := range left {
		names = append(names, strings.TrimPrefix(filepath.Base(d), shell().Prefix))
	}
	if got := strings.Join(names, " "); err != nil || got != "kept making serving used" {
		t.Errorf("left are %s, %v", got, err)
	}
}
