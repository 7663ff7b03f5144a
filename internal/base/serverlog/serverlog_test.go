package serverlog

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// buffer takes lines from the timers of the log, too.
type buffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

// written are the lines of a log since the last call, without their times.
func written(b *buffer) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	var lines []string
	for line := range strings.Lines(b.b.String()) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		lines = append(lines, rest)
	}
	b.b.Reset()
	return lines
}

func newLog() (*buffer, *slog.Logger, func()) {
	b := &buffer{}
	log, end := Sum(slog.New(slog.NewTextHandler(b, nil)))
	return b, log, end
}

// TestFloodIsSummedUp: a flood costs some lines and a sum, and hides no other line.
func TestFloodIsSummedUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, log, end := newLog()
		defer end()
		for i := range 1000 {
			log.Info("over", "resource", "a", "n", i)
		}
		log.Info("over", "resource", "b")
		log.Warn("over", "resource", "a")
		lines := written(b)
		if len(lines) != Burst+2 || lines[Burst] != "level=INFO msg=over resource=b" ||
			lines[Burst+1] != "level=WARN msg=over resource=a" {
			t.Errorf("%d lines: %q", len(lines), lines)
		}
		time.Sleep(Window)
		synctest.Wait()
		want := fmt.Sprintf("level=INFO msg=over resource=a n=999 left_out=%d", 1000-Burst)
		if lines := written(b); len(lines) != 1 || lines[0] != want {
			t.Errorf("after the window: %q", lines)
		}
		time.Sleep(10 * Window)
		synctest.Wait()
		if n := len(log.Handler().(*Handler).shared.kinds); n != 0 || len(written(b)) != 0 {
			t.Errorf("%d kinds are left, or a line was written", n)
		}
	})
}

// TestEndWritesSums: the end of a process loses no count.
func TestEndWritesSums(t *testing.T) {
	b, summed, end := newLog()
	log := summed.With("part", 1)
	for range Burst + 3 {
		log.Error("bad")
	}
	written(b)
	end()
	if lines := written(b); len(lines) != 1 || lines[0] != "level=ERROR msg=bad part=1 left_out=3" {
		t.Errorf("%q", lines)
	}
	for range Burst + 3 {
		log.Error("bad")
	}
	if lines := written(b); len(lines) != Burst+3 {
		t.Errorf("%d lines after the end", len(lines))
	}
	if again, _ := Sum(summed); again != summed {
		t.Error("a log is summed up twice")
	}
}
