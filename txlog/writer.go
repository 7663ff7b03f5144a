package txlog

import (
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// writer writes frames at the tail. It belongs to one goroutine at a time: Open's, then the
// flusher's.
type writer struct {
	id    txn.LogID
	epoch txn.Epoch
	now   func() time.Time
	seg   *segment
	off   int64
	// prevSum and prevLen are the header checksum and the length of the last frame written.
	prevSum, prevLen uint32
	// synced is the LSN below which everything is known to be durable.
	synced uint64
	clock  int64
	// unconfirmed is set while the last frame is durable but no later frame records that fact. The
	// loss of such a frame would be undetectable.
	unconfirmed bool
	// empty is the buffer of frames without records.
	empty *batch
}

// lsn is where the next frame goes.
func (w *writer) lsn() uint64 { return w.seg.base + uint64(w.off) }

// hasRoom reports whether a frame of n bytes fits and leaves reserve bytes of the segment free.
func (w *writer) hasRoom(n, reserve int) bool {
	return w.off+int64(n)+int64(reserve) <= w.seg.size
}

// writeFrame writes b as the next frame, not synced. After an error the writer must not be used
// again.
func (w *writer) writeFrame(b *batch, kind Kind) error {
	h := frameHeader{
		id: w.id, lsn: w.lsn(), prevSum: w.prevSum, prevLen: w.prevLen,
		synced: w.synced, kind: kind, epoch: w.epoch, clock: w.nextTimestamp(),
	}
	raw, sum := b.finishFrame(h)
	if err := writeFull(w.seg.file, raw, w.off); err != nil {
		return fmt.Errorf("txlog: write %s at %d: %w", w.seg.name, w.off, err)
	}
	w.off += int64(len(raw))
	w.prevSum, w.prevLen = sum, uint32(len(raw))
	return nil
}

// writeEmpty writes a frame without records, not synced.
func (w *writer) writeEmpty(kind Kind) error {
	w.empty.reset()
	return w.writeFrame(w.empty, kind)
}

// sync makes everything written so far durable. It is the one sync of a group commit.
func (w *writer) sync() error {
	err := w.seg.file.Datasync()
	if err != nil {
		return fmt.Errorf("txlog: sync %s: %w", w.seg.name, err)
	}
	w.synced = w.lsn()
	w.unconfirmed = true
	return nil
}

// enterSegment moves to the start of seg. The old segment must end with a durable seal.
func (w *writer) enterSegment(seg *segment) {
	w.seg, w.off = seg, headerSize
	w.prevSum, w.prevLen = seg.sum, headerSize
	w.synced = w.lsn()
}

// nextTimestamp returns the wall clock time, but never less than the previous frame's timestamp.
func (w *writer) nextTimestamp() int64 {
	w.clock = max(w.clock, w.now().UnixNano())
	return w.clock
}
