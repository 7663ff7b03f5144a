package child_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestMain(m *testing.M) { testmain.Run(m) }

// script makes a process of an executable that stands in for gavel.
func script(t *testing.T, body string) *child.Process {
	t.Helper()
	path := filepath.Join(t.TempDir(), "gavel")
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+body), 0o700); err != nil {
		t.Fatal(err)
	}
	p := &child.Process{Binary: path, Args: []string{"coordinator"}, Env: []string{"SECRET=s3"},
		Journal: filepath.Join(t.TempDir(), "journal")}
	t.Cleanup(p.Kill)
	return p
}

func start(t *testing.T, body string) *child.Process {
	t.Helper()
	p := script(t, body)
	if err := p.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return p
}

const banner = `echo '  gRPC      127.0.0.1:71  (plaintext)'
echo '  HTTP      http://127.0.0.1:72'
`

const forever = "while :; do sleep 0.01; done\n"

// TestRestartTakesTheSameAddresses also sees that secrets go by the environment.
func TestRestartTakesTheSameAddresses(t *testing.T) {
	p := script(t, "echo \"$SECRET $*\" >&2\n"+banner+"exec sleep 60\n")
	for i, flags := range []string{"--grpc 127.0.0.1:0 --http 127.0.0.1:0",
		"--grpc 127.0.0.1:71 --http 127.0.0.1:72"} {
		if err := p.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		if p.GRPC != "127.0.0.1:71" || p.HTTP != "127.0.0.1:72" {
			t.Errorf("start %d: %s, %s", i, p.GRPC, p.HTTP)
		}
		p.Kill()
		<-p.Ended()
		if got := p.Tail(); !strings.HasSuffix(got, fmt.Sprintf("s3 coordinator %s", flags)) {
			t.Errorf("start %d: %s", i, got)
		}
		if !strings.Contains(p.ExitStatus(), "killed") {
			t.Errorf("start %d ended by %s", i, p.ExitStatus())
		}
	}
}

func TestStopReportsAnExitCode(t *testing.T) {
	p := start(t, "trap 'exit 0' TERM\n"+banner+forever)
	if err := p.Stop(t.Context()); err != nil {
		t.Error(err)
	}
	p = start(t, "trap 'echo it broke >&2; exit 70' TERM\n"+banner+forever)
	err := p.Stop(t.Context())
	if err == nil || !strings.Contains(err.Error(), "code 70") ||
		!strings.Contains(err.Error(), "it broke") {
		t.Error(err)
	}
}

// TestReadyWaitsForAYes, and for no process that has ended.
func TestReadyWaitsForAYes(t *testing.T) {
	var asked atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if asked.Add(1) < 3 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer s.Close()
	at := fmt.Sprintf("echo '  gRPC  127.0.0.1:71'\necho '  HTTP  %s'\n", s.URL)
	p := start(t, at+"exec sleep 60\n")
	if err := p.Ready(t.Context()); err != nil || asked.Load() != 3 {
		t.Errorf("after %d questions: %v", asked.Load(), err)
	}
	asked.Store(-1 << 30)
	p = start(t, at+"echo too bad >&2\nexit 4\n")
	if err := p.Ready(t.Context()); err == nil || !strings.Contains(err.Error(), "too bad") {
		t.Error(err)
	}
}

// TestStartEndsWithItsContext: a process that hangs before it serves is killed.
func TestStartEndsWithItsContext(t *testing.T) {
	p := script(t, "exec sleep 60\n")
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if err := p.Start(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
	<-p.Ended()
}
