package turns

import (
	"bytes"
	"context"
	"runtime"
	"sync"
	"time"
)

// Holder is a helper that can hold turns. It is safe for concurrent use.
type Holder struct {
	// outer is the nested block around a nested block, or nil.
	outer *Holder
	ended chan struct{}
	end   sync.Once

	mu struct {
		sync.Mutex
		// running counts the statements that run for the holder. idleSince is the end of the last.
		running   int
		idleSince time.Time
	}
}

// NewHolder returns a holder without turns.
func NewHolder() *Holder { return &Holder{ended: make(chan struct{})} }

// End frees the holder's turns at all databases. Further calls change nothing.
func (h *Holder) End() { h.end.Do(func() { close(h.ended) }) }

// HasEnded reports whether End was called.
func (h *Holder) HasEnded() bool {
	select {
	case <-h.ended:
		return true
	default:
		return false
	}
}

func (h *Holder) addRunning(n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.running += n
	h.mu.idleSince = time.Now()
}

// measureIdleTime returns for how long the holder has sent nothing, counted from start at most.
func (h *Holder) measureIdleTime(start time.Time) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.running > 0 {
		return 0
	}
	return min(time.Since(start), time.Since(h.mu.idleSince))
}

type blockKey struct{}

// Nest returns the context and the holder for a nested InTx. The caller must end the holder.
func Nest(ctx context.Context) (context.Context, *Holder) {
	h := NewHolder()
	h.outer, _ = ctx.Value(blockKey{}).(*Holder)
	return context.WithValue(ctx, blockKey{}, h), h
}

// Detach returns a copy of ctx without its nested blocks.
func Detach(ctx context.Context) context.Context {
	return context.WithValue(ctx, blockKey{}, (*Holder)(nil))
}

// ListBlocks returns the running nested blocks of ctx, the innermost first.
func ListBlocks(ctx context.Context) (blocks []*Holder) {
	for h, _ := ctx.Value(blockKey{}).(*Holder); h != nil; h = h.outer {
		if !h.HasEnded() {
			blocks = append(blocks, h)
		}
	}
	return blocks
}

// findGoroutine returns the number of the calling goroutine. Go shows that number only in the first
// line of a stack trace, "goroutine 7 [running]:". A call formats the whole stack, which takes
// about 2 µs for each frame.
func findGoroutine() string {
	var trace [32]byte
	line := bytes.TrimPrefix(trace[:runtime.Stack(trace[:], false)], []byte("goroutine "))
	number, _, _ := bytes.Cut(line, []byte(" "))
	return string(number)
}
