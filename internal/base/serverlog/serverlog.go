// Package serverlog keeps a server log short when one thing happens thousands of times.
//
// [Sum] stands before a logger of log/slog. Lines with the same level, message and resource are one
// kind. Of each kind the first [Burst] lines of a [Window] are written as they
// come. The others are counted, and the last of them is written when the window ends, with their
// number as left_out:
//
//	level=INFO msg="transaction is over" resource=bank_a … left_out=1712
//
// So a message is written for everything that happens, soon, and no flood hides the other lines.
// Lines that nobody repeats are never held back.
package serverlog

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

const (
	// Burst is how many lines of one kind are written in one window.
	Burst = 10
	// Window is the time after which the lines that were left out are summed up.
	Window = 10 * time.Second
	// maxKinds bounds the kinds that are counted at one time. Lines of further kinds are written.
	maxKinds = 10_000
)

// Handler is a handler that sums up. It is safe for concurrent use, as far as its inner handler is.
type Handler struct {
	next   slog.Handler
	shared *shared
}

// shared is the state of a handler and of those that were made from it.
type shared struct {
	mu     sync.Mutex
	kinds  map[kind]*window
	closed bool
}

// kind is what lines must have in common to be summed up.
type kind struct {
	level             slog.Level
	message, resource string
}

// window counts the lines of one kind.
type window struct {
	timer         *time.Timer
	written, left int
	// last is the newest line that was left out, and next is the handler that it was for.
	last slog.Record
	next slog.Handler
}

// Sum returns a logger that sums up what log is given, and what ends it: end writes the sums that
// are due, and later lines are written as they come. A logger that sums up already is returned as
// it is, with an end that does nothing.
func Sum(log *slog.Logger) (summed *slog.Logger, end func()) {
	if _, ok := log.Handler().(*Handler); ok {
		return log, func() {}
	}
	h := &Handler{log.Handler(), &shared{kinds: map[kind]*window{}}}
	return slog.New(h), h.end
}

// Enabled implements slog.Handler.
func (h *Handler) Enabled(ctx context.Context, l slog.Level) bool { return h.next.Enabled(ctx, l) }

// WithAttrs implements slog.Handler.
func (h *Handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &Handler{h.next.WithAttrs(attrs), h.shared}
}

// WithGroup implements slog.Handler.
func (h *Handler) WithGroup(name string) slog.Handler {
	return &Handler{h.next.WithGroup(name), h.shared}
}

// Handle implements slog.Handler.
func (h *Handler) Handle(ctx context.Context, r slog.Record) error {
	if h.shared.take(h.next, r) {
		return nil
	}
	return h.next.Handle(ctx, r)
}

// end writes what was left out until now.
func (h *Handler) end() {
	s := h.shared
	s.mu.Lock()
	s.closed = true
	var sums []*window
	for k, w := range s.kinds {
		w.timer.Stop()
		delete(s.kinds, k)
		sums = append(sums, w)
	}
	s.mu.Unlock()
	for _, w := range sums {
		w.write()
	}
}

// take reports whether a line is left out.
func (s *shared) take(next slog.Handler, r slog.Record) bool {
	k := kind{level: r.Level, message: r.Message}
	r.Attrs(func(a slog.Attr) bool {
		if a.Key == "resource" {
			k.resource = a.Value.String()
		}
		return k.resource == ""
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.kinds[k]
	switch {
	case s.closed, w == nil && len(s.kinds) >= maxKinds:
		return false
	case w == nil:
		w = &window{}
		w.timer = time.AfterFunc(Window, func() { s.end(k, w) })
		s.kinds[k] = w
	}
	if w.written < Burst {
		w.written++
		return false
	}
	w.left++
	w.last, w.next = r.Clone(), next
	return true
}

// end ends a window. Where lines were left out another one follows, because they probably go on.
func (s *shared) end(k kind, w *window) {
	s.mu.Lock()
	if s.kinds[k] != w {
		s.mu.Unlock()
		return
	}
	sum := *w
	w.written, w.left, w.last, w.next = 0, 0, slog.Record{}, nil
	if sum.left > 0 {
		w.timer.Reset(Window)
	} else {
		delete(s.kinds, k)
	}
	s.mu.Unlock()
	sum.write()
}

// write writes the sum of a window, if there is one. Nobody waits for its error.
func (w *window) write() {
	if w.left == 0 {
		return
	}
	w.last.AddAttrs(slog.Int("left_out", w.left))
	_ = w.next.Handle(context.Background(), w.last)
}
