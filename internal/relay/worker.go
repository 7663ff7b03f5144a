package relay

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/relay/broker"
)

const (
	// maxBatchTime is for how long a lane is sent before what was sent is removed.
	maxBatchTime = time.Second
	// maxBytes is how much is in memory at one time, apart from one more message.
	maxBytes = 32 << 20
)

// worker sends messages while the process has the lease. The goroutine of run owns all but the
// fields after mu.
type worker struct {
	cfg     Config
	table   *table
	queue   *queue
	scanner scanner
	// bytes is the size of the messages that are being sent.
	bytes int
	wg    sync.WaitGroup

	mu sync.Mutex
	// ended are the batches that were sent since the last dispatch.
	ended []batch
	// wake ends the wait for them.
	wake context.CancelFunc
}

// batch is the first messages of a lane.
type batch struct {
	lane  *lane
	bytes int
	// results are in the order of the messages, and end with the first failure.
	results []result
}

func newWorker(c Config, t *table) *worker {
	q := newQueue()
	return &worker{cfg: c, table: t, queue: q,
		scanner: scanner{table: t, queue: q, brokers: c.Brokers}}
}

// run sends until ctx ends or the connection is lost, and returns when nothing is being sent.
func (w *worker) run(ctx context.Context) error {
	working, stop := context.WithCancel(ctx)
	defer func() {
		stop()
		w.wg.Wait()
		// What cannot be removed now is sent again.
		_ = w.finishBatches(context.WithoutCancel(ctx), w.takeEnded())
	}()
	for {
		next, err := w.dispatch(working)
		if err != nil {
			return err
		}
		if !pause.For(ctx, minPollInterval) {
			return nil
		}
		if err := w.waitForWork(ctx, next); err != nil {
			return err
		}
	}
}

// dispatch writes down what was sent, and begins to send what may follow. It returns the latest
// time for the next dispatch.
func (w *worker) dispatch(ctx context.Context) (next time.Time, err error) {
	if err := w.finishBatches(ctx, w.takeEnded()); err != nil {
		return next, err
	}
	hasScanned, err := w.scanner.scan(ctx)
	if err != nil {
		return next, err
	}
	next = time.Now().Add(pollInterval)
	if !hasScanned && w.scanner.nextScan.Before(next) {
		next = w.scanner.nextScan
	}
	if w.bytes >= maxBytes {
		return next, nil
	}
	hasFreeSlots, err := w.startLanes(ctx, w.queue.pickLanes(time.Now()))
	if err != nil || hasFreeSlots {
		return time.Now(), err
	}
	if timers := w.queue.timers; len(timers) > 0 && timers[0].at.Before(next) {
		next = timers[0].at
	}
	return next, nil
}

// startLanes fetches the first messages of lanes and sends them. It reports whether a lane has
// given its slot back because its messages were gone, or had no room.
func (w *worker) startLanes(ctx context.Context, lanes []*lane) (hasFreeSlots bool, err error) {
	if len(lanes) == 0 {
		return false, nil
	}
	// The first messages of all lanes come first, so each lane gets its share of the bytes.
	var ids []int64
	for i := range maxBatch {
		for _, l := range lanes {
			if i < min(l.batch, len(l.ids)) {
				ids = append(ids, l.ids[i])
			}
		}
	}
	fetched, err := w.table.fetch(ctx, ids, (maxBytes-w.bytes+1)/2)
	if err != nil {
		return false, err
	}
	for _, l := range lanes {
		rows := w.collectRows(l, fetched)
		switch {
		case len(rows) == 0:
			hasFreeSlots = true
			l.batch = min(2*l.batch, maxBatch)
			w.queue.release(l)
		case rows[0].wait > 0:
			w.pauseLane(l, rows[0].attempts >= quickAttempts, rows[0].wait, 0)
		default:
			w.startBatch(ctx, l, rows)
		}
	}
	return hasFreeSlots, nil
}

// collectRows returns the fetched messages of a lane, and forgets those that no longer wait.
func (w *worker) collectRows(l *lane, fetched map[int64]row) (rows []row) {
	var gone []int64
	for _, id := range l.ids[:min(l.batch, len(l.ids))] {
		r, isWaiting := fetched[id]
		if !isWaiting || r.lane != l.hash || r.Topic != l.topic.name {
			gone = append(gone, id)
		} else if r.isLoaded {
			rows = append(rows, r)
		} else {
			break
		}
	}
	for _, id := range gone {
		w.queue.remove(l, id)
	}
	return rows
}

func (w *worker) startBatch(ctx context.Context, l *lane, rows []row) {
	b := batch{lane: l}
	for _, r := range rows {
		b.bytes += r.bytes
	}
	w.bytes += b.bytes
	l.topic.bytes += b.bytes
	w.wg.Go(func() {
		b.results = w.publishRows(ctx, rows)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.ended = append(w.ended, b)
		if w.wake != nil {
			w.wake()
		}
	})
}

// publishRows publishes one message after the other. The rest is fetched again after a failure, and
// when the time is up.
func (w *worker) publishRows(ctx context.Context, rows []row) (results []result) {
	began := time.Now()
	for _, r := range rows {
		if ctx.Err() != nil {
			break
		}
		sent := time.Now()
		err := w.cfg.Brokers.For(r.Topic).Publish(ctx, r.Message)
		if err != nil && ctx.Err() != nil {
			break // the end of this relay is no failure of the message
		}
		_, refused := errors.AsType[*broker.RefusedError](err)
		results = append(results, result{row: r, err: err, refused: refused,
			isSlow: time.Since(sent) > maxBatchTime})
		if err != nil || time.Since(began) > maxBatchTime {
			break
		}
	}
	return results
}

func (w *worker) takeEnded() []batch {
	w.mu.Lock()
	defer w.mu.Unlock()
	ended := w.ended
	w.ended = nil
	return ended
}

// waitForWork returns when something was sent, when there may be new messages, or at a time.
func (w *worker) waitForWork(ctx context.Context, until time.Time) error {
	waiting, wake := context.WithDeadline(ctx, until)
	defer wake()
	w.mu.Lock()
	w.wake = wake
	if len(w.ended) > 0 {
		wake()
	}
	w.mu.Unlock()
	// After the first notification, only those are taken that the connection has read already.
	for {
		n, err := w.table.conn.WaitForNotification(waiting)
		if n == nil {
			if waiting.Err() != nil && !w.table.conn.IsClosed() {
				return ctx.Err()
			}
			return err
		}
		if n.Payload == changedByOperator {
			w.scanner.nextFullScan = time.Time{}
			w.queue.endPauses()
		}
		wake()
	}
}
