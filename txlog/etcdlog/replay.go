package etcdlog

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// replay reads a consistent view of the log at one revision. It can continue at a later revision if
// the snapshot is unchanged.
type replay struct {
	c        *client
	keys     keyspace
	id       identity
	revision int64
	onEntry  func(txlog.Entry) error
	// If onFault is set, it receives each corruption and the replay continues. If onRead is set, it
	// receives the size of each value read.
	onFault func(*txlog.CorruptionError)
	onRead  func(n int)

	// snap is the newest snapshot, and snapValue is the exact value of the snap key, or nil.
	snap      snapshotRef
	snapValue []byte
	// frames has the LSNs of all frames, including those below the snapshot. end is the next LSN.
	frames []uint64
	end    uint64
	epoch  txn.Epoch
	// framesRead and records count what was delivered, and bytes is its stored size.
	framesRead, records uint64
	bytes               int64
}

func corruptionError(key string, lsn uint64, err error) *txlog.CorruptionError {
	return &txlog.CorruptionError{File: key, LSN: lsn, Err: err}
}

// handleCorruption passes the error to onFault if that is set, and otherwise returns it.
func (r *replay) handleCorruption(key string, lsn uint64, err error) error {
	d := corruptionError(key, lsn, err)
	if r.onFault == nil {
		return d
	}
	r.onFault(d)
	return nil
}

func (r *replay) reportProgress(p Pair) {
	if r.onRead != nil {
		r.onRead(len(p.Value))
	}
}

func (r *replay) run(ctx context.Context) error {
	if err := r.loadSnapshot(ctx); err != nil {
		return wrapCompacted(err)
	}
	return r.readFramesFrom(ctx, r.keys.frameKey(0))
}

// readFramesFrom delivers the frames from a key on.
func (r *replay) readFramesFrom(ctx context.Context, from string) error {
	return wrapCompacted(r.c.forEachPair(ctx,
		Range{From: from, To: r.keys.framesEnd(), Revision: r.revision}, r.visitFrame))
}

// catchUp delivers the frames appended since the last read. Admit needs the current end of the log,
// because it compares that end with what other processes have seen.
func (r *replay) catchUp(ctx context.Context) error {
	key := r.keys.snapKey()
	p, err := r.c.readPage(ctx, Range{From: key, To: key + "\x00", Limit: 1})
	if err != nil {
		return err
	}
	var snap []byte
	if len(p.Pairs) > 0 {
		snap = p.Pairs[0].Value
	}
	if !bytes.Equal(snap, r.snapValue) {
		return fmt.Errorf("%w: its owner has made a snapshot", txlog.ErrMoved)
	}
	r.revision = p.Revision
	return r.readFramesFrom(ctx, r.keys.frameKey(r.end))
}

// wrapCompacted wraps ErrCompacted in txlog.ErrMoved, so the caller reads again.
func wrapCompacted(err error) error {
	if errors.Is(err, ErrCompacted) {
		return fmt.Errorf("%w: %w", txlog.ErrMoved, err)
	}
	return err
}

// loadSnapshot delivers the newest snapshot and sets end to its LSN.
func (r *replay) loadSnapshot(ctx context.Context) error {
	r.end = r.id.First
	var err error
	if r.snapValue, err = r.c.getValue(ctx, r.keys.snapKey(), r.revision); err != nil ||
		r.snapValue == nil {
		return err
	}
	if err := json.Unmarshal(r.snapValue, &r.snap); err != nil {
		return r.handleCorruption(r.keys.snapKey(), 0, err)
	}
	r.end, r.epoch = r.snap.LSN, r.snap.Epoch
	n := 0
	from := r.keys.chunkPrefix(r.snap)
	err = r.c.forEachPair(ctx, Range{From: from, To: from + "g", Revision: r.revision},
		func(p Pair) error {
			n++
			r.reportProgress(p)
			f, err := decodeFrame(p.Value)
			if err == nil && (f.log != r.id.Log || f.lsn != r.snap.LSN || f.chunk != n) {
				err = errors.New("the chunk belongs elsewhere")
			}
			if err != nil {
				return r.handleCorruption(p.Key, r.snap.LSN, err)
			}
			r.bytes += int64(len(p.Value))
			return r.deliverRecords(f, true)
		})
	if err == nil && n != r.snap.Chunks {
		err = r.handleCorruption(r.keys.snapKey(), r.snap.LSN,
			fmt.Errorf("%d chunks of %d are there", n, r.snap.Chunks))
	}
	return err
}

// visitFrame validates and delivers the next frame. Frames below the snapshot are not delivered.
// The last of them is kept on purpose, and any others remain from an interrupted deletion.
func (r *replay) visitFrame(p Pair) error {
	r.reportProgress(p)
	lsn, err := r.keys.parseLSN(p.Key)
	if err != nil {
		return r.handleCorruption(p.Key, 0, err)
	}
	f, err := decodeFrame(p.Value)
	end := lsn + uint64(len(p.Value))
	below := end <= r.snap.LSN
	switch {
	case err != nil:
	case f.log != r.id.Log || f.lsn != lsn || f.chunk != 0:
		err = errors.New("the frame belongs elsewhere")
	case !below && lsn != r.end:
		err = fmt.Errorf("the frame before it is missing: the log ends at LSN %d", r.end)
	case !below && f.epoch < r.epoch:
		err = fmt.Errorf("the frame is of epoch %d and follows one of epoch %d", f.epoch, r.epoch)
	}
	if err != nil {
		r.end = max(r.end, end)
		return r.handleCorruption(p.Key, lsn, err)
	}
	r.frames = append(r.frames, lsn)
	if below {
		return nil
	}
	r.end, r.epoch = end, f.epoch
	r.bytes += int64(len(p.Value))
	r.framesRead++
	return r.deliverRecords(f, false)
}

func (r *replay) deliverRecords(f frame, fromSnapshot bool) error {
	r.records += uint64(f.count)
	if r.onEntry == nil {
		return nil
	}
	return f.forEachRecord(func(rec txlog.Record) error {
		return r.onEntry(txlog.Entry{Record: rec, Log: f.log, LSN: f.lsn, Epoch: f.epoch,
			FromSnapshot: fromSnapshot})
	})
}
