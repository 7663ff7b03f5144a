package relay

import (
	"context"
	"errors"
	"time"

	"github.com/gavel-tx/gavel/internal/relay/broker"
)

const (
	// maxRefusals is how often a broker refuses a message before it is a dead letter. With the
	// pauses in between that takes a minute and a half, in which an operator's mistake, such as a
	// limit that is too low, may end.
	maxRefusals = 8
	// quickAttempts is how often a message may fail before its lane is stuck.
	quickAttempts = 3
)

// result is what came of an attempt to send a message. A nil error: the broker has stored it.
type result struct {
	row
	err     error
	refused bool
	// isSlow: the attempt has taken more than maxBatchTime.
	isSlow bool
}

// isDead reports whether the message is not sent again.
func (r result) isDead() bool { return r.refused && r.refusals+1 >= maxRefusals }

// isStuck reports whether a failure leaves its lane stuck.
func (r result) isStuck() bool { return r.isSlow || r.attempts+1 >= quickAttempts }

func (r result) metricLabel() string {
	switch {
	case r.err == nil:
		return "sent"
	case r.isDead():
		return "dead"
	}
	return "failed"
}

// retryDelay is the time to the next attempt.
func (c Config) retryDelay(r result) time.Duration {
	backoff := min(c.FirstPause<<min(r.attempts, 16), c.LastPause)
	if busy, ok := errors.AsType[*broker.BusyError](r.err); ok {
		return max(backoff, busy.RetryAfter)
	}
	return backoff
}

// slotCooldown is for how long a failure keeps its slot. That bounds the attempts at a broker that
// is down: each message gets a few quick ones, and the stuck lanes of a topic together about 8 a
// second.
func (c Config) slotCooldown(r result, wasStuck bool) time.Duration {
	cooldown := c.FirstPause / 4
	if wasStuck && !r.refused {
		cooldown = c.LastPause / 8
	}
	if busy, ok := errors.AsType[*broker.BusyError](r.err); ok && busy.IsRateLimit {
		cooldown = max(cooldown, min(busy.RetryAfter, c.LastPause))
	}
	return cooldown
}

// finishBatches frees lanes only after their results are written down: a dead letter must be one
// before its successor is sent.
func (w *worker) finishBatches(ctx context.Context, ended []batch) error {
	var results []result
	for _, b := range ended {
		results = append(results, b.results...)
	}
	for _, r := range results {
		w.cfg.Attempts.WithLabelValues(w.cfg.Resource, r.metricLabel()).Inc()
	}
	if len(results) > 0 {
		if err := w.table.saveResults(ctx, results, w.cfg.retryDelay); err != nil {
			return err
		}
	}
	for _, b := range ended {
		w.endBatch(b)
	}
	return nil
}

// endBatch gives a lane back to the queue.
func (w *worker) endBatch(b batch) {
	l, stored := b.lane, 0
	var last result
	for _, last = range b.results {
		if last.err == nil {
			stored++
		}
		if last.err == nil || last.isDead() {
			w.queue.remove(l, last.id)
		}
	}
	w.bytes -= b.bytes
	l.topic.bytes -= b.bytes
	l.batch = min(max(2*stored, 1), maxBatch)
	if last.err == nil {
		w.queue.release(l)
		return
	}
	log := w.cfg.Logger.With("topic", last.Topic, "id", last.id, "err", last.err)
	if last.isDead() {
		log.Error("a broker refused a message, which is no longer sent: see gavel outbox ls")
		w.queue.release(l)
		return
	}
	log.Warn("a message was not sent", "attempts", last.attempts+1,
		"retry_in", w.cfg.retryDelay(last))
	w.pauseLane(l, last.isStuck(), w.cfg.retryDelay(last), w.cfg.slotCooldown(last, l.isStuck))
}

// pauseLane looks at the lane's message again within LastPause: an operator may have changed it.
func (w *worker) pauseLane(l *lane, isStuck bool, pause, cooldown time.Duration) {
	now := time.Now()
	w.queue.fail(l, isStuck, now.Add(min(pause, w.cfg.LastPause)), now.Add(cooldown))
}
