package txlog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// Options configure [Open].
type Options struct {
	// FS is the file system that holds the log. Defaults to vfs.OS().
	FS vfs.FS
	// Dir is the log's directory. It has no default.
	Dir string
	// SegmentSize is the size of new segments in bytes, a multiple of 4096. Existing segments keep
	// their size. SegmentSize limits the size of one Append, see [Log.MaxAppend]. Defaults to
	// DefaultSegmentSize.
	SegmentSize int64
	// MaxPending is the maximum number of bytes in memory that wait to be written. Beyond it,
	// Append returns ErrBacklog. At least two frames are allowed. Defaults to 8 MiB.
	MaxPending int
	// Replay is called by Open for each record, in order: first the snapshot's records, then the
	// appended records. Do not act on them before Open returns, because only then are they durable.
	// An error aborts Open. Defaults to ignoring the records.
	Replay func(Entry) error
	// Admit is called by Open after the last record, with the last epoch of the log and its end. If
	// it returns an error, Open fails and leaves the log unchanged, with the old epoch. Defaults to
	// accepting every log.
	Admit func(txn.Fence) error
	// OnPersisted receives how far the log is durable, once for each group commit, in order, from
	// one goroutine. The next group waits for it, so it must be quick. It may call Append, but not
	// Snapshot, Step, Tend or Close. Defaults to nothing.
	OnPersisted func(Persisted)
	// OnFailed is called once with the error that failed the log. OnPersisted is not called
	// afterwards. The restrictions of OnPersisted apply. Optional; Append returns the error too.
	OnFailed func(error)
	// OnSync receives each group commit, before OnPersisted. Defaults to nothing.
	OnSync func(Sync)
	// Now is the clock for the times in frames and the durations of OnSync. Defaults to time.Now.
	Now func() time.Time
	// Keep returns how many bytes of obsolete segments to retain for [Dump]. It is called after
	// each snapshot. On a full disk these segments are removed immediately. Defaults to 0.
	Keep func() int64
	// Driven keeps Open from starting goroutines: the owner calls [Log.Step] and [Log.Tend], and
	// nothing happens between its calls. It is for simulations. Defaults to false.
	Driven bool
}

// DefaultMaxPending is the default of Options.MaxPending.
const DefaultMaxPending = 8 << 20

// applyDefaults fills in the defaults and validates the rest.
func (o *Options) applyDefaults() error {
	if o.FS == nil {
		o.FS = vfs.OS()
	}
	o.SegmentSize = cmp.Or(o.SegmentSize, DefaultSegmentSize)
	o.MaxPending = cmp.Or(o.MaxPending, DefaultMaxPending)
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Keep == nil {
		o.Keep = func() int64 { return 0 }
	}
	if o.OnPersisted == nil {
		o.OnPersisted = func(Persisted) {}
	}
	if o.OnFailed == nil {
		o.OnFailed = func(error) {}
	}
	if o.OnSync == nil {
		o.OnSync = func(Sync) {}
	}
	return o.validate()
}

// validate reports all faults at once.
func (o *Options) validate() error {
	var errs []error
	if o.Dir == "" {
		errs = append(errs, errors.New("txlog: Dir is empty"))
	}
	if o.MaxPending < 0 {
		errs = append(errs, fmt.Errorf("txlog: MaxPending must not be negative (got %d)",
			o.MaxPending))
	}
	return errors.Join(append(errs, checkSegmentSize(o.SegmentSize))...)
}

// Persisted is how far the log is durable.
type Persisted struct {
	// Index is the highest Append index whose records are durable. It covers all lower indexes.
	Index uint64
	// LSN is the end of the durable log: everything below it is durable. A snapshot can begin
	// there.
	LSN uint64
}

// Sync describes one group commit.
type Sync struct {
	// Duration is the time that the sync took, excluding the write.
	Duration time.Duration
	// Bytes is the size of the frame. Records and Appends count the group's records and calls.
	Bytes, Records, Appends int
}

// Log is an open log. Its methods are safe for concurrent use.
type Log struct {
	opts     Options
	id       txn.LogID
	epoch    txn.Epoch
	lock     io.Closer
	recovery Recovery
	dir      logDir
	// lockInode identifies the lock file, and so the directory.
	lockInode uint64

	// flushNeeded wakes the flusher and preallocNeeded the preallocator. spareReady wakes a flusher
	// that waits for a segment. Each buffers one signal; the receiver checks for all pending work.
	flushNeeded, preallocNeeded, spareReady chan struct{}
	// closing stops the flusher once the queue is written. stopPrealloc is closed after that.
	closing, stopPrealloc     chan struct{}
	flusherDone, preallocDone chan struct{}
	closeOnce                 sync.Once
	closeErr                  error
	room                      atomic.Bool
	durable                   atomic.Uint64
	persisted                 atomic.Uint64
	groups, records, appended atomic.Uint64

	// reportMu is held during callbacks, so OnPersisted is never called after OnFailed.
	reportMu sync.Mutex
	// snapshotMu is held while a snapshot or the snapshot reserve is being written.
	snapshotMu sync.Mutex

	mu struct {
		sync.Mutex
		// queue has the unwritten batches, oldest first, and free has the empty batches. allocated
		// counts all batches.
		queue, free []*batch
		allocated   int
		index       uint64
		failure     error
		closed      bool
		// segs lists the segments, oldest first. spare, if not nil, is the last and still unused.
		segs  []segmentHeader
		spare *segment
		// tail is the LSN where the next frame goes.
		tail uint64
		// snaps are the LSNs of the snapshots to keep, at most two, oldest first.
		snaps    []uint64
		snapSize int64
		reserved bool
	}

	// w belongs to the flusher.
	w writer
	// frameSize is the size of a batch's buffer.
	frameSize int
}

// ID returns the log's identity.
func (l *Log) ID() txn.LogID { return l.id }

// Epoch returns the epoch that Open started and made durable.
func (l *Log) Epoch() txn.Epoch { return l.epoch }

// LSN returns the end of the durable log: everything below it is durable. It may be ahead of the
// last call of OnPersisted.
func (l *Log) LSN() uint64 { return l.durable.Load() }

// Recovery returns what Open found.
func (l *Log) Recovery() Recovery { return l.recovery }

// Room reports whether the log can accept new work. It is false while the disk is so full that no
// spare segment, or no reserve for a snapshot, can be created; the remaining space is kept for
// running work. The log checks every second and after every snapshot whether there is space again.
func (l *Log) Room() bool { return l.room.Load() }

// Append adds records to the log's next frame and returns at once; it never waits for the disk. The
// records of one call become durable together or not at all, in the order of the calls. OnPersisted
// reports the index when they are durable, not earlier. The first call after Open has index 1, and
// indexes are consecutive. The data is copied.
//
// Forced records start a group commit as soon as the current group commit finishes. Other records
// are written with the next group, or after at most 15 ms.
//
// After ErrTooLarge, ErrBacklog or ErrClosed the records were not written. After ErrFailed it is
// not known which unreported records are durable.
func (l *Log) Append(recs []Record, forced bool) (index uint64, err error) {
	size, err := l.payloadSize(recs)
	if err != nil {
		return 0, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkUsableLocked(); err != nil {
		return 0, err
	}
	b := l.batchLocked(size)
	if b == nil {
		return 0, ErrBacklog
	}
	for _, r := range recs {
		b.addRecord(r)
	}
	l.mu.index++
	b.index, b.forced = l.mu.index, b.forced || forced
	b.appends++
	trySignal(l.flushNeeded)
	return l.mu.index, nil
}

// MaxAppend returns the maximum total size of the records of one Append, in bytes. Each record
// counts with up to 5 bytes of overhead. The limit is the payload of a frame of 1 MiB, or of the
// segment size less 8 KiB if that is smaller.
func (l *Log) MaxAppend() int { return maxPayload(l.frameSize) }

// payloadSize returns the encoded size of recs, or an error that wraps ErrTooLarge.
func (l *Log) payloadSize(recs []Record) (int, error) {
	size := 0
	for _, r := range recs {
		if len(r.Data) > MaxRecord {
			return 0, fmt.Errorf("%w: a record must be at most %d bytes (got %d)", ErrTooLarge,
				MaxRecord, len(r.Data))
		}
		size += recordSize(r)
	}
	if limit := l.MaxAppend(); size > limit {
		return 0, fmt.Errorf("%w: an append must be at most %d bytes (got %d)", ErrTooLarge, limit,
			size)
	}
	return size, nil
}

// checkUsableLocked returns an error if the log has failed or is closed.
func (l *Log) checkUsableLocked() error {
	if l.mu.failure != nil {
		return l.mu.failure
	}
	if l.mu.closed {
		return ErrClosed
	}
	return nil
}

// batchLocked returns a queued batch with room for size more bytes, or nil if MaxPending is
// reached.
func (l *Log) batchLocked(size int) *batch {
	if n := len(l.mu.queue); n > 0 && l.mu.queue[n-1].hasRoom(size) {
		return l.mu.queue[n-1]
	}
	var b *batch
	switch n := len(l.mu.free); {
	case n > 0:
		b, l.mu.free = l.mu.free[n-1], l.mu.free[:n-1]
	case l.mu.allocated < max(2, l.opts.MaxPending/l.frameSize):
		b = newBatch(l.frameSize)
		l.mu.allocated++
	default:
		return nil
	}
	l.mu.queue = append(l.mu.queue, b)
	return b
}

// trySignal sends on c unless a signal is already pending.
func trySignal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// fail stops all further writes, syncs and reports. A sync is never retried, because the data of a
// failed sync may be lost even if a later sync succeeds.
func (l *Log) fail(cause error) {
	l.reportMu.Lock()
	defer l.reportMu.Unlock()
	l.mu.Lock()
	first := l.mu.failure == nil
	if first {
		l.mu.failure = fmt.Errorf("%w: %w", ErrFailed, cause)
		l.room.Store(false)
	}
	err := l.mu.failure
	l.mu.Unlock()
	if !first {
		return
	}
	trySignal(l.spareReady)
	l.opts.OnFailed(err)
}

// failure returns the error that failed the log, or nil.
func (l *Log) failure() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.failure
}

// Close writes queued records, ends the log with a synced empty frame, and releases the lock. It
// returns the error of a failed log, or ErrNoSpace if a full disk kept records from being written;
// these records are lost. Later calls return the same result.
func (l *Log) Close() error {
	l.closeOnce.Do(func() {
		l.mu.Lock()
		l.mu.closed = true
		l.mu.Unlock()
		l.stopWorkers()
		// Wait for a running snapshot, which must finish before another process can lock the
		// directory.
		l.snapshotMu.Lock()
		defer l.snapshotMu.Unlock()
		l.closeErr = errors.Join(l.failure(), l.lostAppendsError(), l.closeSegments(),
			l.lock.Close())
	})
	return l.closeErr
}

// stopWorkers stops the flusher once the queue is written, and then the preallocator, which the
// flusher may need until then. A driven log has no goroutines and writes its queue here.
func (l *Log) stopWorkers() {
	close(l.closing)
	if l.opts.Driven {
		l.finishWriting()
		close(l.stopPrealloc)
		return
	}
	<-l.flusherDone
	close(l.stopPrealloc)
	<-l.preallocDone
}

// lostAppendsError returns an error if accepted records could not be written for lack of space. It
// returns nil for a failed log.
func (l *Log) lostAppendsError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.mu.queue) == 0 || l.mu.failure != nil {
		return nil
	}
	return fmt.Errorf("%w: appends after index %d are lost", ErrNoSpace, l.persisted.Load())
}

// closeSegments closes the files that are open for writing. The flusher and the preallocator must
// not be running.
func (l *Log) closeSegments() error {
	err := l.w.seg.file.Close()
	if l.mu.spare != nil {
		err = errors.Join(err, l.mu.spare.file.Close())
	}
	return err
}

// BytesSinceSnapshot returns how many bytes of log Open would replay after the newest snapshot.
func (l *Log) BytesSinceSnapshot() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return int64(l.mu.tail - l.lastSnapshotLocked())
}

// lastSnapshotLocked returns the LSN of the newest snapshot or, without one, of the first frame.
func (l *Log) lastSnapshotLocked() uint64 {
	if n := len(l.mu.snaps); n > 0 {
		return l.mu.snaps[n-1]
	}
	return headerSize
}

// Stats describes the log's current state and its activity since Open.
type Stats struct {
	// LSN is the end of the durable log. Appended and Persisted are the highest indexes of Append
	// and OnPersisted.
	LSN, Appended, Persisted uint64
	// Groups, Records and Appends count the group commits and the records and calls in them.
	Groups, Records, Appends uint64
	// Pending is the number of queued frames, excluding the frame that is being written.
	Pending int
	// Segments is the number of segment files, and Bytes is their total size.
	Segments int
	Bytes    int64
	// Snapshot is the LSN of the newest snapshot, 0 if there is none.
	Snapshot           uint64
	BytesSinceSnapshot int64
	Room               bool
}

// Stats returns the log's current statistics.
func (l *Log) Stats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := Stats{
		LSN: l.durable.Load(), Appended: l.mu.index, Persisted: l.persisted.Load(),
		Groups: l.groups.Load(), Records: l.records.Load(), Appends: l.appended.Load(),
		Pending: len(l.mu.queue), Segments: len(l.mu.segs), Room: l.room.Load(),
		BytesSinceSnapshot: int64(l.mu.tail - l.lastSnapshotLocked()),
	}
	for _, seg := range l.mu.segs {
		s.Bytes += seg.size
	}
	if n := len(l.mu.snaps); n > 0 {
		s.Snapshot = l.mu.snaps[n-1]
	}
	return s
}
