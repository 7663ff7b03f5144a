//go:build integration || soak

package faults_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/point"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// traceLength is the number of steps that a failed test shows.
const traceLength = 80

// stepHit is a process that waits in point.Hit until its connection is closed.
type stepHit struct {
	step, id string
	pid      int
	conn     net.Conn
}

func (h stepHit) release() { _ = h.conn.Close() }

// stepServer receives the steps of all processes. It releases them at once, except at the
// breakpoint.
type stepServer struct {
	socket string
	// env makes a process report its steps here.
	env  []string
	hits atomic.Int64

	mu sync.Mutex
	// The breakpoint is set while caught is not nil.
	caught chan stepHit
	step   fmt.Stringer
	skip   int
	// A late report of a killed process must not use up the breakpoint.
	isDead map[int]bool
	trace  []string
}

func startStepServer(t *testing.T) *stepServer {
	// The path of t.TempDir can be too long for a socket.
	dir, err := os.MkdirTemp("", "gavel-steps-")
	rig.Must(t, err)
	s := &stepServer{socket: filepath.Join(dir, "socket"), isDead: map[int]bool{}}
	s.env = []string{"GAVEL_POINTS=" + s.socket}
	listener, err := net.Listen("unix", s.socket)
	rig.Must(t, err)
	var handlers sync.WaitGroup
	handlers.Go(func() {
		conn, err := listener.Accept()
		for ; err == nil; conn, err = listener.Accept() {
			hit := stepHit{conn: conn}
			handlers.Go(func() { s.handleHit(hit) })
		}
		if !errors.Is(err, net.ErrClosed) {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		rig.Must(t, errors.Join(listener.Close(), os.RemoveAll(dir)))
		if handlers.Wait(); t.Failed() {
			t.Logf("the last steps:\n%s", strings.Join(s.trace, ""))
		}
	})
	return s
}

// handleHit ignores the incomplete report of a process that was killed.
func (s *stepServer) handleHit(hit stepHit) {
	line, err := bufio.NewReaderSize(hit.conn, 128).ReadString('\n')
	if err == nil {
		_, err = fmt.Sscan(line, &hit.step, &hit.pid, &hit.id)
	}
	s.hits.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.trace = append(s.trace[max(0, len(s.trace)+1-traceLength):],
		time.Now().Format("15:04:05.000 ")+line)
	if err == nil && s.caught != nil && hit.step == s.step.String() && !s.isDead[hit.pid] {
		if s.skip--; s.skip < 0 {
			s.caught <- hit
			s.caught = nil
			return
		}
	}
	hit.release()
}

// setBreakpoint holds one process at a step, after skip other hits of that step.
func (s *stepServer) setBreakpoint(step fmt.Stringer, skip int) <-chan stepHit {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.caught, s.step, s.skip = make(chan stepHit, 1), step, skip
	return s.caught
}

func (s *stepServer) setDead(pid int, isDead bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isDead[pid] = isDead
}

func TestBreakpointHoldsOneLiveProcess(t *testing.T) {
	s := startStepServer(t)
	report := func(line string) (awaitRelease func()) {
		conn, err := net.Dial("unix", s.socket)
		rig.Must(t, err)
		_, err = fmt.Fprintln(conn, line)
		rig.Must(t, errors.Join(err, conn.SetDeadline(time.Now().Add(testmain.Timeout))))
		return func() {
			_, err := io.ReadAll(conn)
			rig.Must(t, errors.Join(err, conn.Close()))
		}
	}
	s.setDead(7, true)
	caught := s.setBreakpoint(point.BeforeSend, 1)
	report("afterSend 1 other")()
	report("beforeSend 1 skipped")()
	report("beforeSend 7 dead")()
	s.setDead(7, false)
	awaitRelease := report("beforeSend 7 caught")
	hit := <-caught
	for range traceLength {
		report("beforeSend 1 later")()
	}
	// A write fails if the process was released.
	_, err := fmt.Fprintln(hit.conn)
	hit.release()
	awaitRelease()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil || hit.id != "caught" || len(s.trace) != traceLength {
		t.Errorf("caught %+v (%v), and kept %d steps", hit, err, len(s.trace))
	}
}
