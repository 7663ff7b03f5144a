package txlog

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/gavel-tx/gavel/txn"
)

// Entry is one record as it was read.
type Entry struct {
	// Record's Data is valid during the call only.
	Record
	// Log is the log that the record was read from.
	Log txn.LogID
	// LSN is the position of the record's frame or snapshot. All records of one Append share it.
	LSN uint64
	// Epoch is the epoch that wrote the record.
	Epoch txn.Epoch
	// FromSnapshot reports whether the record comes from a snapshot, which replaces the records
	// that were appended.
	FromSnapshot bool
}

func (files *fileSet) path(name string) string { return filepath.Join(files.dir, name) }

// replayer reads a file set in the same way as recovery.
type replayer struct {
	files *fileSet
	// live is set if the log may be in use, so an invalid tail is read again.
	live bool
	// all includes the frames below the snapshot.
	all     bool
	onEntry func(Entry) error
	onFrame func(frame) error
	onRead  func(n int)

	// snap is the snapshot used; its lsn is 0 if there is none. start is the first LSN to replay.
	snap     snapHeader
	snapSize int64
	start    uint64
	damaged  []error
	scan     *scanner
	tail     tail
}

// run delivers the newest intact snapshot and every frame after it, and finds the tail.
func (r *replayer) run() error {
	if err := r.loadSnapshot(); err != nil {
		return err
	}
	segs, err := r.files.segmentsFrom(r.start)
	if err != nil {
		return err
	}
	if r.all {
		segs = r.files.extendBackwards(segs)
	}
	r.scan = newScanner(r.files.meta.id, segs)
	r.scan.buf.onRead = r.onRead
	if r.live {
		r.scan.openNext = r.files.openNewSegment
	}
	if err := r.replayFrames(); err != nil {
		return err
	}
	if r.tail.lsn() < r.start {
		err := fmt.Errorf("the log ends before its snapshot at %d", r.start)
		return r.tail.seg.corruptionAt(r.tail.off, err)
	}
	// The snapshot's writer started its epoch with an open frame. If the frames never reach that
	// epoch, they come from an older copy of the log.
	if r.scan.epoch < r.snap.epoch {
		return r.tail.seg.corruptionAt(r.tail.off,
			fmt.Errorf("%w: %d, and the snapshot is of epoch %d",
				errEpoch, r.scan.epoch, r.snap.epoch))
	}
	return nil
}

// loadSnapshot delivers the newest intact snapshot. It verifies the whole file first.
func (r *replayer) loadSnapshot() error {
	r.start = headerSize
	for i := len(r.files.snaps) - 1; i >= 0; i-- {
		s := r.files.snaps[i]
		h, err := readSnapshot(s, r.files.meta.id, nil, nil)
		if _, corrupt := errors.AsType[*CorruptionError](err); corrupt {
			r.damaged = append(r.damaged, err)
			continue
		}
		if err != nil {
			return err
		}
		r.snap, r.start = h, h.lsn
		return r.deliverSnapshot(s)
	}
	return r.checkSnapshotOptional()
}

// checkSnapshotOptional returns an error unless the log can be replayed without a snapshot.
func (r *replayer) checkSnapshotOptional() error {
	fromStart := len(r.files.segs) > 0 && r.files.segs[0].num == 0
	switch {
	case fromStart && !r.files.meta.fromSnapshot:
		return nil
	case len(r.damaged) > 0:
		return r.damaged[0]
	case r.files.meta.fromSnapshot:
		return &CorruptionError{File: "snap-*.gvl", Err: fs.ErrNotExist}
	}
	return r.files.gapError(headerSize)
}

// deliverSnapshot rereads a verified snapshot and delivers its records. Corruption that appears
// between the two reads aborts the replay.
func (r *replayer) deliverSnapshot(s snapshotFile) error {
	info, err := s.file.Stat()
	if err != nil {
		return fmt.Errorf("txlog: stat %s: %w", s.name, err)
	}
	r.snapSize = info.Size
	if r.onEntry == nil {
		return nil
	}
	_, err = readSnapshot(s, r.files.meta.id, r.onRead, func(rec Record) error {
		return r.onEntry(Entry{Record: rec, Log: r.files.meta.id, LSN: r.snap.lsn,
			Epoch: r.snap.epoch, FromSnapshot: true})
	})
	return err
}

// replayFrames visits the frames up to the tail. If all is set, it skips corruption that lies
// entirely below the snapshot.
func (r *replayer) replayFrames() error {
	for {
		err := r.scanFrames()
		bad, damage := errors.AsType[*CorruptionError](err)
		if !damage || !r.all || bad.LSN >= r.start {
			return err
		}
		if found, skipErr := r.scan.skipToValidFrame(); skipErr != nil || !found ||
			r.scan.lsn() > r.start {
			return errors.Join(err, skipErr)
		}
	}
}

// scanFrames visits the frames up to the tail or the first error.
func (r *replayer) scanFrames() error {
	for {
		f, ok, err := r.scan.nextFrame()
		if err != nil {
			return err
		}
		if ok {
			if err := r.visitFrame(f); err != nil {
				return err
			}
			continue
		}
		if again, err := r.findTail(); err != nil || !again {
			return err
		}
	}
}

// findTail classifies a position without a valid frame. again reports whether a running log has
// written a frame there in the meantime.
func (r *replayer) findTail() (again bool, err error) {
	if r.live {
		r.tail, again, err = r.scan.classifyLiveTail()
	} else {
		r.tail, err = r.scan.classifyTail()
	}
	return again, err
}

// visitFrame delivers one frame. Frames below the snapshot are read because they are needed to
// classify the tail. The snapshot replaces their records, which are delivered only if all is set.
func (r *replayer) visitFrame(f frame) error {
	if f.lsn < r.start && r.start < f.endLSN() {
		return f.seg.corruptionAt(f.off,
			fmt.Errorf("the snapshot at %d begins within a frame", r.start))
	}
	if r.onFrame != nil {
		if err := r.onFrame(f); err != nil {
			return err
		}
	}
	if r.onEntry == nil || f.lsn < r.start && !r.all {
		return nil
	}
	return deliverRecords(f.payload, func(rec Record) error {
		return r.onEntry(Entry{Record: rec, Log: r.files.meta.id, LSN: f.lsn, Epoch: f.epoch})
	})
}

// extendBackwards extends segs, a suffix of the set's segments, back to the nearest gap.
func (files *fileSet) extendBackwards(segs []*segment) []*segment {
	first := len(files.segs) - len(segs)
	for first > 0 && files.segs[first-1].num+1 == files.segs[first].num &&
		files.segs[first-1].endLSN() == files.segs[first].base {
		first--
	}
	return files.segs[first:]
}
