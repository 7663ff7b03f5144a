package etcdlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/txlog"
)

// runWriter sends one request at a time to etcd: an ownership check if one is needed, and then the
// next frame. Work that arrives in the meantime is batched: records share a frame, and
// confirmations share a check.
//
// The check goes first, because a client is waiting for it and etcd responds slowly while its
// members sync a frame.
func (l *Log) runWriter() {
	for l.awaitWork() {
		err := l.checkOwnership()
		if err == nil {
			err = l.flushGroup()
		}
		if err != nil {
			l.fail(err)
			return
		}
	}
}

// awaitWork returns when there is something to do. It returns false when the log is closed and
// everything is written.
func (l *Log) awaitWork() bool {
	for {
		pause, open := l.timeUntilWork()
		if !open || pause <= 0 {
			return open
		}
		select {
		case <-l.wake:
		case <-l.closing:
		case <-time.After(pause):
		}
	}
}

// timeUntilWork returns the time until work is due, assuming that no new work arrives.
func (l *Log) timeUntilWork() (pause time.Duration, open bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.closed {
		return 0, len(l.mu.queue) > 0
	}
	if l.mu.round > l.confirmed {
		return 0, true
	}
	pause = ownerCheckInterval - time.Since(l.lastCheck)
	if len(l.mu.queue) > 0 {
		pause = min(pause, l.timeUntilFlushLocked())
	}
	return pause, true
}

// timeUntilFlushLocked returns the time until the oldest group must be written.
//
// A frame of only lazy records delays later forced records, and costs each etcd member a sync. So
// lazy records wait for three times the append latency, within limits. Under load, a forced record
// arrives in that time and shares the frame.
func (l *Log) timeUntilFlushLocked() time.Duration {
	g := l.mu.queue[0]
	if g.forced || l.mu.closed || len(l.mu.queue) > 1 {
		return 0
	}
	return min(max(lazyDelay, 3*l.appendLatency), maxLazyDelay) - time.Since(g.since)
}

// flushGroup appends the oldest group if it is due.
func (l *Log) flushGroup() error {
	l.mu.Lock()
	if len(l.mu.queue) == 0 || l.timeUntilFlushLocked() > 0 {
		l.mu.Unlock()
		return nil
	}
	g, round := l.mu.queue[0], l.mu.round
	l.mu.queue = l.mu.queue[1:]
	l.mu.Unlock()
	begin := time.Now()
	size, err := l.appendFrame(g)
	if err != nil {
		return err
	}
	l.appendLatency = time.Since(begin)
	l.reportPersisted(g, size, l.appendLatency)
	l.reportConfirmed(round)
	return nil
}

// reportConfirmed calls Confirmed for the Confirm request with the number round. The caller has
// proved ownership after that request, by reading the owner key or by appending a frame.
func (l *Log) reportConfirmed(round uint64) {
	if round <= l.confirmed {
		return
	}
	l.confirmed = round
	l.reportMu.Lock()
	defer l.reportMu.Unlock()
	if l.failure() == nil && l.events.Confirmed != nil {
		l.events.Confirmed(round)
	}
}

// appendFrame makes one frame durable.
func (l *Log) appendFrame(g *group) (size int, err error) {
	lsn := l.LSN()
	b := frame{log: l.id.Log, lsn: lsn, epoch: l.epoch, count: g.count, records: g.records}.encode()
	t := Txn{
		If: []Cond{
			{Key: l.keys.ownerKey(), Value: l.ownerValue},
			{Key: l.keys.frameKey(lsn)},
			{Key: l.lastDurableKey(), Exists: true},
		},
		Then: []Op{{Key: l.keys.frameKey(lsn), Value: b}},
		Else: []string{l.keys.ownerKey(), l.keys.frameKey(lsn)},
	}
	for {
		res, err := l.runTxnUnlessFailed(t)
		l.blocked.Store(errors.Is(err, ErrFull))
		switch {
		case errors.Is(err, ErrFull):
			if err := l.awaitRetry(err); err != nil {
				return 0, err
			}
		case err != nil:
			return 0, err
		case res.OK:
			return len(b), nil
		default:
			return len(b), l.classifyConflict(res, b)
		}
	}
}

// runTxnUnlessFailed starts no attempt after another goroutine has failed the log. Otherwise a
// write could appear much later, when an operator has repaired the server.
func (l *Log) runTxnUnlessFailed(t Txn) (res Result, err error) {
	err = l.c.callWithRetry(l.ctx, func(ctx context.Context) (uint64, error) {
		if err = l.failure(); err == nil {
			res, err = l.c.kv.Txn(ctx, t)
		}
		return res.Cluster, err
	})
	return res, err
}

// awaitRetry waits after etcd has rejected a frame for lack of space. It keeps confirming
// ownership, because rollbacks and outcome queries need no write.
func (l *Log) awaitRetry(full error) error {
	retry := time.After(spacePollInterval)
	for {
		select {
		case <-l.closing:
			return fmt.Errorf("%w: %w", txlog.ErrNoSpace, full)
		case <-retry:
			return l.checkOwnership()
		case <-l.wake:
			if err := l.checkOwnership(); err != nil {
				return err
			}
		}
	}
}

// lastDurableKey returns the key of the newest durable frame or, without frames, the snap or id
// key. If that key is missing, etcd has lost acknowledged data.
func (l *Log) lastDurableKey() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch n := len(l.mu.frames); {
	case n > 0:
		return l.keys.frameKey(l.mu.frames[n-1])
	case l.mu.snapValue != nil:
		return l.keys.snapKey()
	}
	return l.keys.idKey()
}

// classifyConflict explains why a write's conditions failed. It returns nil if an earlier attempt
// has already stored b.
//
//	| owner                  | frame | verdict                                    |
//	|------------------------|-------|--------------------------------------------|
//	| a later epoch          | any   | deposed                                    |
//	| mine                   | mine  | durable                                    |
//	| mine                   | else  | set back                                   |
//	| none, or not later     | any   | set back, because epochs only increase     |
func (l *Log) classifyConflict(res Result, b []byte) error {
	if bytes.Equal(res.Values[0], l.ownerValue) {
		if bytes.Equal(res.Values[1], b) {
			return nil
		}
	} else if o := l.laterOwner(res.Values[0]); o != nil {
		return fmt.Errorf("%w: epoch %d at %q", ErrDeposed, o.Epoch, o.Address)
	}
	// Mark the log void, or the next start would treat the lost decisions as never made.
	return errors.Join(l.c.setBackError(), l.Disown())
}

// reportPersisted advances the durable LSN and calls Synced and Persisted.
func (l *Log) reportPersisted(g *group, size int, took time.Duration) {
	l.reportMu.Lock()
	defer l.reportMu.Unlock()
	l.mu.Lock()
	l.mu.frames = append(l.mu.frames, l.LSN())
	l.mu.pending -= len(g.records)
	end := l.durable.Add(uint64(size))
	failed := l.mu.failure != nil
	l.mu.Unlock()
	if failed {
		return
	}
	if l.events.Synced != nil {
		l.events.Synced(txlog.Sync{Duration: took, Bytes: size, Records: g.count,
			Appends: g.appends})
	}
	if l.events.Persisted != nil {
		l.events.Persisted(txlog.Persisted{Index: g.index, LSN: end})
	}
}

// Confirm requests an asynchronous ownership check and always returns false. If this process still
// owns the log, the Confirmed callback follows.
func (l *Log) Confirm(round uint64) bool {
	l.mu.Lock()
	l.mu.round = max(l.mu.round, round)
	l.mu.Unlock()
	trySignal(l.wake)
	return false
}

// checkOwnership reads the owner key if a confirmation is pending or ownerCheckInterval has passed.
// The periodic check matters because clients may be waiting for a response that only a new owner
// can give.
func (l *Log) checkOwnership() error {
	l.mu.Lock()
	round, closed := l.mu.round, l.mu.closed
	// Appending a frame also proves ownership, and outside etcd a read is no faster.
	isFrameNext := l.c.server != nil && len(l.mu.queue) > 0 && l.timeUntilFlushLocked() <= 0
	l.mu.Unlock()
	idle := time.Since(l.lastCheck) >= ownerCheckInterval
	if closed || (round <= l.confirmed || isFrameNext) && !idle {
		return nil
	}
	b, err := l.c.getValue(l.ctx, l.keys.ownerKey(), 0)
	if err == nil && !bytes.Equal(b, l.ownerValue) {
		err = l.classifyConflict(Result{Values: [][]byte{b, nil}}, nil)
	}
	if err == nil && idle {
		l.lastCheck = time.Now()
		err = l.checkNotVoid()
	}
	if err != nil {
		if l.openCtx.Err() != nil {
			return nil // Close cancels a call that takes too long.
		}
		return err
	}
	l.reportConfirmed(round)
	return nil
}

// checkNotVoid returns an error if another process has marked the log as void.
func (l *Log) checkNotVoid() error {
	void, err := l.c.getValue(l.ctx, l.keys.voidKey(), 0)
	if err == nil && void != nil {
		return l.c.setBackError()
	}
	return err
}

// IsCrowded reports whether a log rejects new work, given the result of [KV.Space]. The threshold
// is 80 % of the quota; the rest is reserved for running work.
func IsCrowded(used, quota int64) bool { return quota > 0 && used/4 >= quota/5 }

// watchSpace polls etcd's disk usage until the log is closed.
func (l *Log) watchSpace() {
	for {
		ctx, cancel := context.WithTimeout(l.ctx, attemptTimeout)
		used, quota, err := l.c.kv.Space(ctx)
		cancel()
		switch {
		case err == nil:
			l.nearlyFull.Store(IsCrowded(used, quota))
			l.alarmed.Store(false)
		case errors.Is(err, ErrFull):
			l.alarmed.Store(true)
		}
		select {
		case <-l.closing:
			return
		case <-time.After(spacePollInterval):
		}
	}
}
