package etcdlog

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// chunkSize is the target size of a snapshot chunk, in bytes.
	chunkSize = 256 << 10
	// maxDeleteBatch limits the frames that one transaction deletes, because a deletion blocks
	// other requests in etcd.
	maxDeleteBatch = 1000
)

// Snapshot replaces the log below lsn by these records, as txlog.Log.Snapshot does. After
// txlog.ErrNoSpace and txlog.ErrBadSnapshot the log is unchanged. If etcd fills up in the last
// step, Snapshot waits for space or for Close; after txlog.ErrClosed the snapshot may or may not
// have taken effect.
func (l *Log) Snapshot(lsn uint64, records iter.Seq[txlog.Record]) error {
	l.snapshotMu.Lock()
	defer l.snapshotMu.Unlock()
	m, err := l.beginSnapshot(lsn)
	if err != nil {
		return err
	}
	if m.Chunks, err = l.uploadChunks(m, records); err == nil {
		err = l.publishSnapshot(m)
	}
	if err == nil {
		err = l.deleteFramesBelow(lsn)
	}
	switch {
	case errors.Is(err, ErrFull):
		l.nearlyFull.Store(true)
		return fmt.Errorf("%w: %w", txlog.ErrNoSpace, err)
	case err != nil && l.ctx.Err() != nil:
		return fmt.Errorf("%w: %w", txlog.ErrClosed, err)
	case err != nil && !errors.Is(err, txlog.ErrTooLarge) && !errors.Is(err, txlog.ErrClosed):
		l.fail(err)
		return l.failure()
	}
	return err
}

// beginSnapshot checks lsn and names the snapshot. Names are never reused, so a delayed chunk of a
// failed attempt cannot end up in another snapshot.
func (l *Log) beginSnapshot(lsn uint64) (snapshotRef, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkUsableLocked(); err != nil {
		return snapshotRef{}, err
	}
	from, to := max(l.id.First, l.mu.snap.LSN), l.LSN()
	_, starts := slices.BinarySearch(l.mu.frames, lsn)
	if lsn < from || lsn > to || !starts && lsn != to && lsn != from {
		return snapshotRef{}, fmt.Errorf("%w: no frame from LSN %d to %d begins at %d",
			txlog.ErrBadSnapshot, from, to, lsn)
	}
	l.mu.snapAttempts++
	return snapshotRef{LSN: lsn, Epoch: l.epoch,
		Name: fmt.Sprintf("%08x.%d", l.epoch, l.mu.snapAttempts)}, nil
}

// uploadChunks writes the records and returns the number of chunks. Readers ignore the chunks until
// publishSnapshot.
func (l *Log) uploadChunks(m snapshotRef, records iter.Seq[txlog.Record]) (n int, err error) {
	return l.keys.writeChunks(m, l.id.Log, records, func(op Op) error {
		return l.commitIfOwner(nil, op)
	})
}

// writeChunks splits the records into chunks, calls put for each, and returns the number of chunks.
func (k keyspace) writeChunks(
	m snapshotRef, log txn.LogID, records iter.Seq[txlog.Record], put func(Op) error,
) (n int, err error) {
	f := frame{log: log, lsn: m.LSN, epoch: m.Epoch}
	flush := func() error {
		n++
		f.chunk = n
		err := put(Op{Key: k.chunkKey(m, n), Value: f.encode()})
		f.records, f.count = f.records[:0], 0
		return err
	}
	for r := range records {
		if len(r.Data) > txlog.MaxRecord {
			return n, fmt.Errorf("%w: a record of %d bytes", txlog.ErrTooLarge, len(r.Data))
		}
		f.records = appendRecord(f.records, r)
		if f.count++; len(f.records) >= chunkSize {
			if err := flush(); err != nil {
				return n, err
			}
		}
	}
	if f.count > 0 {
		err = flush()
	}
	return n, err
}

// publishSnapshot makes m the log's snapshot. The condition on the previous value prevents a
// delayed request from restoring an old snapshot.
//
// It retries while etcd is full, because an attempt that returns ErrFull may have taken effect. If
// it gave up, the next snapshot could mistake the changed key for a restore from a backup.
func (l *Log) publishSnapshot(m snapshotRef) error {
	l.mu.Lock()
	before := Cond{Key: l.keys.snapKey(), Value: l.mu.snapValue}
	l.mu.Unlock()
	snapValue := encodeJSON(m)
	ops := []Op{{Key: l.keys.snapKey(), Value: snapValue},
		{Key: l.keys.chunksStart(), End: l.keys.chunkPrefix(snapshotRef{LSN: m.LSN})}}
	put := func() error { return l.commitIfOwner([]Cond{before}, ops...) }
	err := put()
	for ; errors.Is(err, ErrFull); err = put() {
		l.nearlyFull.Store(true)
		select {
		case <-l.closing:
			return txlog.ErrClosed
		case <-time.After(spacePollInterval):
		}
	}
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.snap, l.mu.snapValue = m, snapValue
	return nil
}

// deleteFramesBelow deletes the frames below lsn except the last, which the next append may need
// for its condition. Readers ignore frames left by a crash, and the next snapshot deletes them.
func (l *Log) deleteFramesBelow(lsn uint64) error {
	for {
		l.mu.Lock()
		below, _ := slices.BinarySearch(l.mu.frames, lsn)
		n := min(below-1, maxDeleteBatch)
		if n <= 0 {
			l.mu.Unlock()
			return nil
		}
		from, to := l.mu.frames[0], l.mu.frames[n]
		l.mu.Unlock()
		if err := l.commitIfOwner(nil,
			Op{Key: l.keys.frameKey(from), End: l.keys.frameKey(to)}); err != nil {
			return err
		}
		l.mu.Lock()
		l.mu.frames = slices.Clone(l.mu.frames[n:])
		l.mu.Unlock()
	}
}

// commitIfOwner applies ops if this process owns the log and the extra conditions are true. It also
// succeeds if an earlier attempt has already stored the first op's value.
func (l *Log) commitIfOwner(more []Cond, ops ...Op) error {
	res, err := l.runTxnUnlessFailed(Txn{
		If:   append([]Cond{{Key: l.keys.ownerKey(), Value: l.ownerValue}}, more...),
		Then: ops, Else: []string{l.keys.ownerKey(), ops[0].Key},
	})
	if err != nil || res.OK {
		return err
	}
	return l.classifyConflict(res, ops[0].Value)
}
