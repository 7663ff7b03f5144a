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
	// chunkSize is that of a snapshot's chunks.
	chunkSize = 256 << 10
	// removals is how many frames one transaction deletes: etcd answers no other request meanwhile.
	removals = 1000
)

// Snapshot replaces the log below lsn by these records, as txlog.Log.Snapshot does. After
// txlog.ErrNoSpace and txlog.ErrBadSnapshot everything is as it was. If etcd fills up in the last
// step, Snapshot waits for space or for Close; after txlog.ErrClosed the snapshot may be the log's.
func (l *Log) Snapshot(lsn uint64, records iter.Seq[txlog.Record]) error {
	l.snapshots.Lock()
	defer l.snapshots.Unlock()
	m, err := l.begin(lsn)
	if err != nil {
		return err
	}
	if m.Chunks, err = l.chunks(m, records); err == nil {
		err = l.publish(m)
	}
	if err == nil {
		err = l.trim(lsn)
	}
	switch {
	case errors.Is(err, ErrFull):
		l.crowded.Store(true)
		return fmt.Errorf("%w: %w", txlog.ErrNoSpace, err)
	case err != nil && l.ctx.Err() != nil:
		return fmt.Errorf("%w: %w", txlog.ErrClosed, err)
	case err != nil && !errors.Is(err, txlog.ErrTooLarge) && !errors.Is(err, txlog.ErrClosed):
		l.fail(err)
		return l.failure()
	}
	return err
}

// begin checks lsn and names the snapshot. A name is used once: a late chunk of a failed attempt
// must not get into another one.
func (l *Log) begin(lsn uint64) (mark, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.usableLocked(); err != nil {
		return mark{}, err
	}
	from, to := max(l.id.First, l.mu.snap.LSN), l.LSN()
	_, starts := slices.BinarySearch(l.mu.frames, lsn)
	if lsn < from || lsn > to || !starts && lsn != to && lsn != from {
		return mark{}, fmt.Errorf("%w: no frame from LSN %d to %d begins at %d",
			txlog.ErrBadSnapshot, from, to, lsn)
	}
	l.mu.made++
	return mark{LSN: lsn, Epoch: l.epoch, Name: fmt.Sprintf("%08x.%d", l.epoch, l.mu.made)}, nil
}

// chunks writes the records and returns the number of chunks. They mean nothing yet.
func (l *Log) chunks(m mark, records iter.Seq[txlog.Record]) (n int, err error) {
	return l.keys.write(m, l.id.Log, records, func(op Op) error { return l.owned(nil, op) })
}

// write gives the records to put in chunks, and returns how many there are.
func (k keys) write(
	m mark, log txn.LogID, records iter.Seq[txlog.Record], put func(Op) error,
) (n int, err error) {
	f := frame{log: log, lsn: m.LSN, epoch: m.Epoch}
	flush := func() error {
		n++
		f.chunk = n
		err := put(Op{Key: k.chunk(m, n), Value: f.encode()})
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

// publish makes m the log's snapshot. The condition on the one before keeps a request that arrives
// late from bringing an old snapshot back.
//
// It waits for space, as an append does. An attempt that ends with ErrFull may have taken effect,
// and the next snapshot would then take the key for one that a restore has changed.
func (l *Log) publish(m mark) error {
	l.mu.Lock()
	before := Cond{Key: l.keys.snap(), Value: l.mu.name}
	l.mu.Unlock()
	name := value(m)
	ops := []Op{{Key: l.keys.snap(), Value: name},
		{Key: l.keys.chunksStart(), End: l.keys.chunks(mark{LSN: m.LSN})}}
	put := func() error { return l.owned([]Cond{before}, ops...) }
	err := put()
	for ; errors.Is(err, ErrFull); err = put() {
		l.crowded.Store(true)
		select {
		case <-l.closing:
			return txlog.ErrClosed
		case <-time.After(spaceRetry):
		}
	}
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.snap, l.mu.name = m, name
	return nil
}

// trim deletes the frames below lsn but the last one: the next append may have to prove that it is
// there. Readers ignore frames that a crash left, and the next snapshot deletes them.
func (l *Log) trim(lsn uint64) error {
	for {
		l.mu.Lock()
		below, _ := slices.BinarySearch(l.mu.frames, lsn)
		n := min(below-1, removals)
		if n <= 0 {
			l.mu.Unlock()
			return nil
		}
		from, to := l.mu.frames[0], l.mu.frames[n]
		l.mu.Unlock()
		if err := l.owned(nil, Op{Key: l.keys.frame(from), End: l.keys.frame(to)}); err != nil {
			return err
		}
		l.mu.Lock()
		l.mu.frames = slices.Clone(l.mu.frames[n:])
		l.mu.Unlock()
	}
}

// owned carries out ops while this process owns the log and more holds. If it does not hold, an
// earlier attempt counts if the first op's value is there.
func (l *Log) owned(more []Cond, ops ...Op) error {
	res, err := l.c.txn(l.ctx, Txn{
		If:   append([]Cond{{Key: l.keys.owner(), Value: l.mine}}, more...),
		Then: ops, Else: []string{l.keys.owner(), ops[0].Key},
	})
	if err != nil || res.OK {
		return err
	}
	return l.judge(res, ops[0].Value)
}
