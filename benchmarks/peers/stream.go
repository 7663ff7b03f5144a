package main

import (
	"context"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
)

// pace is the pause between two transfers of a stream.
const pace = 100 * time.Millisecond

// stream is a steady load. Each transfer has its own rows.
type stream struct {
	history
	app       *application
	databases int
	// overlaps starts each transfer without waiting for the previous transfer.
	overlaps bool
}

func (s *stream) run(ctx context.Context) {
	for pause.For(ctx, pace) {
		t := s.app.start(s.app.ledger.newAccount(), s.databases)
		s.add(t)
		if !s.overlaps {
			t.await(ctx)
		}
	}
}

// findEnd returns the earliest end of the transfers that started after a time and have the
// outcome. The result is zero if there is no such transfer.
func (h *history) findEnd(after time.Time, o outcome) (end time.Time) {
	for _, t := range h.list() {
		if t.started.After(after) && t.has(o) && (end.IsZero() || t.ended.Before(end)) {
			end = t.ended
		}
	}
	return end
}

// findStandstill returns the longest wait from the start of a transfer to the next commit. It
// ignores the time before the fault. If the wait lasted until the stream stopped, to is zero.
func (h *history) findStandstill(fault, stopped time.Time) (from, to time.Time) {
	var since time.Time
	for _, t := range h.list() {
		if since.IsZero() {
			since = slices.MaxFunc([]time.Time{t.started, fault}, time.Time.Compare)
		}
		if t.has(committed) {
			if t.ended.Sub(since) > to.Sub(from) {
				from, to = since, t.ended
			}
			since = time.Time{}
		}
	}
	if !since.IsZero() && stopped.Sub(since) > to.Sub(from) {
		return since, time.Time{}
	}
	return from, to
}

// findSlowest returns the longest time of a transfer. All transfers must have ended.
func (h *history) findSlowest() (slowest time.Duration) {
	for _, t := range h.list() {
		slowest = max(slowest, t.ended.Sub(t.started))
	}
	return slowest
}

// listFailures returns the transfers that have ended without a commit.
func (h *history) listFailures() []*transfer {
	return slices.DeleteFunc(h.list(),
		func(t *transfer) bool { return !isClosed(t.done) || t.has(committed) })
}
