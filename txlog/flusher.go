package txlog

import (
	"errors"
	"time"
)

// confirmDelay is the delay between the last group commit and the empty frame that confirms it.
const confirmDelay = 5 * time.Millisecond

// lazyDelay is the longest time that an unforced record stays queued. It is longer than a typical
// transaction, so the END record of one transaction shares the sync of the next decision.
const lazyDelay = 15 * time.Millisecond

// lazyLimit is the number of bytes of unforced records that triggers an immediate group commit.
const lazyLimit = 64 << 10

// runFlusher is the only goroutine that writes frames. A forced record starts a group commit
// immediately. The next group accumulates while the sync runs, so the disk's speed determines the
// group size and a forced record never waits for a timer.
//
// After a group, the timer first writes an empty frame, which confirms that the group was durable.
// From then on, the loss of that group is detected as corruption. The empty frame is not synced,
// because it holds no data. The next expiry of the timer flushes lazy records.
func (l *Log) runFlusher() {
	defer close(l.flusherDone)
	timer := time.NewTimer(confirmDelay)
	defer timer.Stop()
	armed := true
	for {
		due := false
		select {
		case <-l.closing:
			l.finishWriting()
			return
		case <-timer.C:
			armed, due = false, true
		case <-l.flushNeeded:
		}
		wrote, err := l.confirmOrFlush(due)
		if err != nil {
			l.stopWriting(err)
			<-l.closing
			return
		}
		if wrote || !armed && l.needsTimer() {
			timer.Reset(l.nextDelay())
			armed = true
		}
	}
}

// confirmOrFlush is flushGroups, but lets lazy records wait while it confirms the last group.
func (l *Log) confirmOrFlush(due bool) (wrote bool, err error) {
	if due && l.pendingWork().Vouch {
		return false, l.confirmLastGroup()
	}
	return l.flushGroups(due)
}

func (l *Log) nextDelay() time.Duration {
	if l.w.unconfirmed {
		return confirmDelay
	}
	return lazyDelay - confirmDelay
}

// needsTimer reports whether records are queued or the last group is not yet confirmed.
func (l *Log) needsTimer() bool {
	w := l.pendingWork()
	return w.Group || w.Lazy || w.Vouch
}

// flushGroups calls flushOnce until no group is ready. It reports whether it committed a group.
func (l *Log) flushGroups(due bool) (wrote bool, err error) {
	for more := true; more && err == nil; due = false {
		more, err = l.flushOnce(due)
		wrote = wrote || more
	}
	return wrote, err
}

// flushOnce commits the oldest group if the group is ready or due is set, and reports whether it
// did. If due is set and the queue is empty, it confirms the last group with an empty frame.
func (l *Log) flushOnce(due bool) (wrote bool, err error) {
	if b := l.dequeueBatch(due); b != nil {
		err := l.commitBatch(b)
		return err == nil, err
	}
	if !due || !l.w.unconfirmed || l.failure() != nil {
		return false, nil
	}
	return false, l.confirmLastGroup()
}

// dequeueBatch returns the next batch to write, or nil.
func (l *Log) dequeueBatch(due bool) *batch {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.mu.queue
	if l.mu.failure != nil || len(q) == 0 || !due && !l.isGroupReadyLocked() {
		return nil
	}
	// Frames are written in the order in which they were filled, forced or not: an index is durable
	// only when all lower ones are.
	b := q[0]
	l.mu.queue = q[:copy(q, q[1:])]
	return b
}

// isGroupReadyLocked reports whether the oldest batch must be written immediately, because it is
// forced, is full or has reached lazyLimit.
func (l *Log) isGroupReadyLocked() bool {
	q := l.mu.queue
	return len(q) > 1 || len(q) == 1 && (q[0].forced || q[0].payload >= lazyLimit)
}

// commitBatch makes one frame durable, with one write and one sync, and notifies the caller.
func (l *Log) commitBatch(b *batch) error {
	size := frameLen(b.payload)
	if err := l.makeRoom(size, tailReserve); err != nil {
		l.requeueBatch(b)
		return err
	}
	// An append without records is a barrier: it costs a group commit and replays as nothing.
	kind := KindData
	if b.count == 0 {
		kind = KindEmpty
	}
	if err := l.w.writeFrame(b, kind); err != nil {
		return err
	}
	took, err := l.timedSync()
	if err != nil {
		return err
	}
	s := Sync{Duration: took, Bytes: size, Records: b.count, Appends: b.appends}
	// Report before releasing the buffer. Append is rejected while all buffers are in use, so it
	// never runs more than MaxPending bytes ahead of the reported position.
	l.reportPersisted(s, Persisted{Index: b.index, LSN: l.w.lsn()})
	l.releaseBatch(b)
	return nil
}

// timedSync measures the sync with the injected clock, which tests and the simulator control.
func (l *Log) timedSync() (time.Duration, error) {
	start := l.opts.Now()
	err := l.w.sync()
	return l.opts.Now().Sub(start), err
}

// reportPersisted calls OnSync and OnPersisted, unless the log has failed in the meantime. In that
// case the frame is durable, but the caller must no longer act on it.
func (l *Log) reportPersisted(s Sync, p Persisted) {
	l.reportMu.Lock()
	defer l.reportMu.Unlock()
	if l.failure() != nil {
		return
	}
	l.groups.Add(1)
	l.records.Add(uint64(s.Records))
	l.appended.Add(uint64(s.Appends))
	l.durable.Store(p.LSN)
	l.persisted.Store(p.Index)
	l.opts.OnSync(s)
	l.opts.OnPersisted(p)
}

// releaseBatch returns a written batch to the free list.
func (l *Log) releaseBatch(b *batch) {
	b.reset()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.free = append(l.mu.free, b)
	l.mu.tail = l.w.lsn()
}

// requeueBatch puts an unwritten batch back in the queue, so Close can report it as lost.
func (l *Log) requeueBatch(b *batch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.queue = append([]*batch{b}, l.mu.queue...)
}

// confirmLastGroup writes the empty frame that confirms the preceding frames as durable.
func (l *Log) confirmLastGroup() error {
	if err := l.makeRoom(sectorSize, tailReserve); err != nil {
		return err
	}
	// The writer's synced LSN does not advance: no frame may claim that this frame is durable until
	// a later sync covers it.
	l.w.unconfirmed = false
	err := l.w.writeEmpty(KindEmpty)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.tail = l.w.lsn()
	return err
}

// makeRoom switches to the next segment if a frame of n bytes does not fit into the current one.
func (l *Log) makeRoom(n, reserve int) error {
	for !l.w.hasRoom(n, reserve) {
		next, err := l.awaitSpareSegment()
		if err != nil {
			return err
		}
		if err := l.rotateSegment(next); err != nil {
			return err
		}
	}
	return nil
}

// rotateSegment seals the current segment and switches to next, whose header and name are already
// durable. The seal is synced before any write to next, so at most one segment can be torn.
func (l *Log) rotateSegment(next *segment) error {
	if err := l.w.writeEmpty(KindSeal); err != nil {
		return err
	}
	if err := l.w.sync(); err != nil {
		return err
	}
	old := l.w.seg
	l.w.enterSegment(next)
	trySignal(l.preallocNeeded)
	return old.file.Close()
}

// awaitSpareSegment takes the spare segment, waiting for disk space if necessary. It gives up only
// if the log fails, or is closed while the disk is full. A driven log has no preallocator and
// creates the segment here; on a full disk, the batch stays queued for a later step.
func (l *Log) awaitSpareSegment() (*segment, error) {
	if l.opts.Driven {
		if err := l.handleNoSpace(l.retryAfterTrim(l.ensureSpareSegment)); err != nil {
			return nil, err
		}
		return l.takeSpareSegment()
	}
	for {
		next, err := l.takeSpareSegment()
		if next != nil || err != nil {
			return next, err
		}
		select {
		case <-l.spareReady:
		case <-l.closing:
			// The preallocator is either creating a segment and will signal, or has found the disk
			// full. Close does not wait for an operator to free space.
			if !l.room.Load() {
				return nil, errStopped
			}
			<-l.spareReady
		}
	}
}

// takeSpareSegment returns the spare segment, or nil if there is none. The segment stays in mu.segs
// and becomes part of the log.
func (l *Log) takeSpareSegment() (*segment, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.failure != nil {
		return nil, l.mu.failure
	}
	next := l.mu.spare
	l.mu.spare = nil
	return next, nil
}

// finishWriting flushes the queue and writes the close frame, after the last Append.
func (l *Log) finishWriting() { l.stopWriting(l.flushAll()) }

// flushAll commits all queued batches.
func (l *Log) flushAll() error {
	for l.hasQueuedBatches() {
		if _, err := l.flushGroups(true); err != nil {
			return err
		}
	}
	return nil
}

// hasQueuedBatches reports whether batches are queued and the log has not failed.
func (l *Log) hasQueuedBatches() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.mu.queue) > 0 && l.mu.failure == nil
}

// stopWriting writes the close frame if err is nil or means a full disk (errStopped, or ErrNoSpace
// in a driven log). The close frame fits even if queued batches do not. Any other error fails the
// log.
func (l *Log) stopWriting(err error) {
	if err == nil || errors.Is(err, errStopped) || errors.Is(err, ErrNoSpace) {
		err = l.writeClose()
	}
	if err != nil {
		l.fail(err)
	}
}

// writeClose writes the last frame and syncs it, because no later frame will confirm the preceding
// frames. After a clean close, the loss of any frame but the close frame is detectable.
func (l *Log) writeClose() error {
	if l.failure() != nil || !l.w.hasRoom(sectorSize, sectorSize) {
		return nil
	}
	if err := l.w.writeEmpty(KindClose); err != nil {
		return err
	}
	_, err := l.timedSync()
	return err
}
