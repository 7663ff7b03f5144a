// Package clitest runs command lines of gavel inside a test's process, and makes the directories
// and the states of databases that they are tried on.
package clitest

import (
	"context"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// Result is what a command line came to.
type Result struct {
	Code     exit.Code
	Out, Err string
}

// Run runs a command line to its end.
func Run(t *testing.T, args ...string) Result {
	t.Helper()
	// A command such as init has many steps, and each step has its own limit.
	ctx, cancel := context.WithTimeout(t.Context(), 5*testmain.Timeout)
	defer cancel()
	var out, errs testmain.Buffer
	code := cli.Run(ctx, newIO(&out, &errs), args)
	return Result{code, out.String(), errs.String()}
}

// Want fails the test unless the command line ended with this code and said all of this.
func (r Result) Want(t *testing.T, code exit.Code, said ...string) Result {
	t.Helper()
	if r.Code != code {
		t.Errorf("exit code %d, want %d\nout: %s\nerr: %s", r.Code, code, r.Out, r.Err)
	}
	for _, s := range said {
		if !strings.Contains(r.Out+r.Err, s) {
			t.Errorf("missing %q\nout: %s\nerr: %s", s, r.Out, r.Err)
		}
	}
	return r
}

// WantAtTimeout is for a repeatable command that first gets answers and then runs into its time
// limit. args ends with the flag of that limit. The limit grows until the command gets far enough
// to print everything in said; the exit code must then be code.
func WantAtTimeout(t *testing.T, args []string, code exit.Code, said ...string) (r Result) {
	t.Helper()
	testmain.StageExpiry(t, time.Second/2, func(limit time.Duration) bool {
		r = Run(t, append(slices.Clone(args), limit.String())...)
		t.Logf("with a limit of %v: %+v", limit, r)
		isMissing := func(s string) bool { return !strings.Contains(r.Out+r.Err, s) }
		return !slices.ContainsFunc(said, isMissing)
	})
	return r.Want(t, code)
}

func newIO(out, errs io.Writer) ui.IO {
	return ui.IO{Out: out, Err: errs, Getenv: os.Getenv, Now: time.Now}
}

// Server is a serving command that runs.
type Server struct {
	// GRPC and HTTP are its addresses. With TLS, the HTTP of a coordinator starts with https://.
	// Clients is the address of --client-grpc, or empty.
	GRPC, HTTP, Clients string

	stop   context.CancelFunc
	done   chan Result
	result *Result
	errs   *testmain.Buffer
}

// Start runs a serving command on free ports, and returns when it has told its addresses. It is
// stopped with the test, if not before.
func Start(t *testing.T, args ...string) *Server {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	s := &Server{stop: cancel, done: make(chan Result, 1)}
	out, errs := &testmain.Buffer{}, &testmain.Buffer{}
	s.errs = errs
	args = append(args, "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0")
	go func() {
		code := cli.Run(ctx, newIO(out, errs), args)
		s.done <- Result{code, out.String(), errs.String()}
	}()
	t.Cleanup(func() { s.Stop(t) })
	address := func(title string) string { return testproc.Address(out.String(), title) }
	testmain.Poll(testmain.Timeout, func() bool { return len(s.done) > 0 || address("HTTP") != "" })
	s.GRPC, s.HTTP, s.Clients = address("gRPC"), address("HTTP"), address("clients")
	if s.HTTP == "" {
		t.Fatalf("%v printed no address: %+v", args, s.Stop(t))
	}
	if url := "https://" + s.HTTP; strings.Contains(out.String(), url) {
		s.HTTP = url
	}
	return s
}

// Log returns the server log so far.
func (s *Server) Log() string { return s.errs.String() }

// Stop is what a SIGTERM does, and waits for the end.
func (s *Server) Stop(t *testing.T) Result {
	t.Helper()
	s.stop()
	return s.Wait(t)
}

// Wait waits until the command ends by itself.
func (s *Server) Wait(t *testing.T) Result {
	t.Helper()
	if s.result != nil {
		return *s.result
	}
	select {
	case r := <-s.done:
		s.result = &r
		testproc.CheckUniqueKeys(t, r.Err)
		return r
	case <-time.After(testmain.Timeout):
		t.Fatal("the command does not end")
	}
	return Result{}
}

// Eventually asks until the answer is yes.
func Eventually(t *testing.T, what string, yes func() bool) {
	t.Helper()
	testmain.Await(t, what, yes)
}

// SegmentSize is that of the logs that tests make.
const SegmentSize = testdb.SegmentSize

// Log makes an empty log.
func Log(t *testing.T) string {
	t.Helper()
	return testdb.Log(t)
}

// Copy is a copy of a directory, as cp makes it.
func Copy(t *testing.T, dir string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "copy")
	if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return to
}

// Damage flips one bit at this offset of the first segment of a log, and returns the name of the
// file.
func Damage(t *testing.T, dir string, off int64) string {
	t.Helper()
	name := firstSegment(t, dir)
	path := filepath.Join(dir, name)
	body, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	body[off] ^= 4
	if err := os.WriteFile(path, body, 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func firstSegment(t *testing.T, dir string) string {
	t.Helper()
	var first string
	err := fs.WalkDir(os.DirFS(dir), ".", func(p string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || first != "" {
			return err
		}
		info, err := e.Info()
		if err == nil && info.Size() == SegmentSize {
			first = p
		}
		return err
	})
	if err != nil || first == "" {
		t.Fatalf("no segment in %s: %v", dir, err)
	}
	return first
}
