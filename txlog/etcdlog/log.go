package etcdlog

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// Causes of a failed log. The errors wrap txlog.ErrFailed too.
var (
	// ErrDeposed means that another process owns the log now.
	ErrDeposed = txlog.ErrDeposed
	// ErrSetBack means that etcd was restored from a backup and has lost acknowledged records. The
	// log is then marked void and can only be read.
	ErrSetBack = errors.New("etcdlog: etcd was restored from a backup, and acknowledged records " +
		"are missing; stop all coordinators, and run `gavel log adopt PLACE`")
)

const (
	// lazyDelay and maxLazyDelay bound how long unforced records stay queued. The upper bound
	// matters because rows stay locked until some of these records are durable.
	lazyDelay    = 5 * time.Millisecond
	maxLazyDelay = 25 * time.Millisecond
	// spacePollInterval is the time between two checks of etcd's free space.
	spacePollInterval = time.Second
	// ownerCheckInterval is how often the owner key is read. An idle owner has no other way to
	// notice a takeover.
	ownerCheckInterval = time.Second
	// closeTimeout bounds how long Close waits for etcd.
	closeTimeout = 5 * time.Second
)

// group is a frame that is being filled.
type group struct {
	records []byte
	count   int
	// index is the index of the last Append in the group, and appends counts the calls.
	index   uint64
	appends int
	forced  bool
	since   time.Time
}

// Log is an open log. Its methods are safe for concurrent use and behave as in [txlog.Log].
type Log struct {
	c          *client
	keys       keyspace
	id         identity
	epoch      txn.Epoch
	ownerValue []byte
	events     txlog.Events
	maxPending int

	durable atomic.Uint64
	// nearlyFull is set while etcd is close to its quota.
	nearlyFull atomic.Bool
	// alarmed is set while etcd reports that it rejects all writes. blocked is set while etcd
	// rejects the next frame for lack of space.
	alarmed, blocked atomic.Bool
	// ctx is the parent context of the calls to etcd. Close cancels it after the final writes.
	ctx  context.Context
	stop context.CancelFunc
	// openCtx is cancelled as soon as Close is called. closing is its Done channel.
	openCtx    context.Context
	beginClose context.CancelFunc
	closing    <-chan struct{}
	// lease is the lease of the alive key. Only keepAlive changes it.
	lease int64
	// wake signals new work to runWriter. It buffers one signal.
	wake chan struct{}
	// confirmed numbers the last Confirm request that succeeded. lastCheck is the time of the last
	// periodic ownership check. Only runWriter changes them.
	confirmed uint64
	lastCheck time.Time
	// appendLatency is the duration of the last append. Only runWriter uses it.
	appendLatency time.Duration
	workers       sync.WaitGroup
	closeOnce     sync.Once
	closeErr      error
	// snapshotMu is held while a snapshot is written.
	snapshotMu sync.Mutex
	// reportMu is held during callbacks, so no event follows Failed.
	reportMu sync.Mutex

	mu struct {
		sync.Mutex
		queue   []*group
		pending int
		index   uint64
		// round is the highest request number passed to Confirm.
		round   uint64
		failure error
		closed  bool
		// frames are the LSNs of the frames that etcd has.
		frames []uint64
		// snap is the newest snapshot, and snapValue is the exact value of the snap key, or nil.
		// snapAttempts counts the snapshots started.
		snap         snapshotRef
		snapValue    []byte
		snapAttempts int
	}
}

func newLog(
	s Store, c *client, r *replay, epoch txn.Epoch, t ownership, e txlog.Events,
) *Log {
	l := &Log{c: c, keys: r.keys, id: r.id, epoch: epoch, ownerValue: t.ownerValue, lease: t.lease,
		events: e, maxPending: max(2*maxValue, cmp.Or(s.MaxPending, txlog.DefaultMaxPending)),
		wake: make(chan struct{}, 1), lastCheck: time.Now()}
	c.isOpen = true
	l.ctx, l.stop = context.WithCancel(context.Background())
	l.openCtx, l.beginClose = context.WithCancel(l.ctx)
	l.closing = l.openCtx.Done()
	l.durable.Store(r.end)
	l.mu.frames, l.mu.snap, l.mu.snapValue = r.frames, r.snap, r.snapValue
	l.workers.Go(l.runWriter)
	l.workers.Go(l.watchSpace)
	l.workers.Go(l.keepAlive)
	return l
}

// ID returns the log's identity.
func (l *Log) ID() txn.LogID { return l.id.Log }

// Epoch returns the epoch that Open started and made durable.
func (l *Log) Epoch() txn.Epoch { return l.epoch }

// LSN returns the end of the durable log.
func (l *Log) LSN() uint64 { return l.durable.Load() }

// MaxAppend returns the size limit of one Append in bytes. Each record counts 5 extra bytes.
func (l *Log) MaxAppend() int { return maxPayload }

// Room reports whether etcd has space for new work. It is false while etcd has used most of its
// quota or is not writable, and after a failure.
func (l *Log) Room() bool { return !l.nearlyFull.Load() && l.Writable() && l.failure() == nil }

// HasFailed reports whether the log has failed, for example after a takeover. It can return true
// shortly before the Failed callback runs.
func (l *Log) HasFailed() bool { return l.failure() != nil }

// Writable reports whether etcd accepted writes when last checked. While etcd is full, appends wait
// until an operator frees space.
func (l *Log) Writable() bool { return !l.alarmed.Load() && !l.blocked.Load() }

// Reachable reports whether etcd responds within about a second. Appends wait while it does not.
func (l *Log) Reachable() bool { return !l.c.unresponsive.Load() && l.c.overdue.Load() <= 0 }

// BytesSinceSnapshot returns how many bytes of log would be replayed after the newest snapshot.
func (l *Log) BytesSinceSnapshot() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return int64(l.durable.Load() - max(l.id.First, l.mu.snap.LSN))
}

// Append copies records into the log's next frame and returns immediately. See [txlog.Log.Append].
func (l *Log) Append(recs []txlog.Record, forced bool) (index uint64, err error) {
	size := 0
	for _, r := range recs {
		if len(r.Data) > txlog.MaxRecord {
			return 0, fmt.Errorf("%w: a record of %d bytes; the limit is %d",
				txlog.ErrTooLarge, len(r.Data), txlog.MaxRecord)
		}
		size += recordSize(r)
	}
	if size > maxPayload {
		return 0, fmt.Errorf("%w: %d bytes in one append; the limit is %d",
			txlog.ErrTooLarge, size, maxPayload)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkUsableLocked(); err != nil {
		return 0, err
	}
	if l.mu.pending+size > l.maxPending {
		return 0, txlog.ErrBacklog
	}
	g := l.groupLocked(size)
	before := len(g.records)
	for _, r := range recs {
		g.records = appendRecord(g.records, r)
	}
	l.mu.pending += len(g.records) - before
	l.mu.index++
	g.index, g.count, g.forced = l.mu.index, g.count+len(recs), g.forced || forced
	g.appends++
	trySignal(l.wake)
	return l.mu.index, nil
}

// groupLocked returns a queued group that has room for size more bytes.
func (l *Log) groupLocked(size int) *group {
	if n := len(l.mu.queue); n > 0 && len(l.mu.queue[n-1].records)+size <= maxPayload {
		return l.mu.queue[n-1]
	}
	g := &group{since: time.Now()}
	l.mu.queue = append(l.mu.queue, g)
	return g
}

// checkUsableLocked returns an error if the log has failed or is closed.
func (l *Log) checkUsableLocked() error {
	if l.mu.failure != nil {
		return l.mu.failure
	}
	if l.mu.closed {
		return txlog.ErrClosed
	}
	return nil
}

func (l *Log) failure() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.failure
}

// trySignal sends on c unless a signal is already pending.
func trySignal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// fail marks the log as permanently failed and calls Failed once.
func (l *Log) fail(cause error) {
	l.reportMu.Lock()
	defer l.reportMu.Unlock()
	l.mu.Lock()
	first := l.mu.failure == nil
	if first {
		l.mu.failure = fmt.Errorf("%w: %w", txlog.ErrFailed, cause)
	}
	err := l.mu.failure
	l.mu.Unlock()
	if first && l.events.Failed != nil {
		l.events.Failed(err)
	}
}

// Close writes the queued records, waiting at most a few seconds, and then releases the log so a
// standby can take it immediately.
func (l *Log) Close() error {
	l.closeOnce.Do(func() {
		l.mu.Lock()
		l.mu.closed = true
		l.mu.Unlock()
		l.beginClose()
		timer := time.AfterFunc(closeTimeout, l.stop)
		l.workers.Wait()
		timer.Stop()
		l.stop()
		l.snapshotMu.Lock()
		defer l.snapshotMu.Unlock()
		l.revokeLease()
		l.closeErr = l.failure()
	})
	return l.closeErr
}

// Disown marks the log as void: it can be read and adopted, but not opened again. If a later epoch
// owns the log, Disown fails with [ErrDeposed], because this process's view is outdated.
func (l *Log) Disown() error {
	for expected := l.ownerValue; ; {
		res, err := l.c.runTxn(l.ctx, Txn{
			If:   []Cond{{Key: l.keys.ownerKey(), Value: expected}},
			Then: []Op{{Key: l.keys.voidKey(), Value: []byte(`"set back"`)}},
			Else: []string{l.keys.ownerKey()},
		})
		if err != nil {
			return fmt.Errorf("disown the log: %w", err)
		}
		if res.OK || res.Values[0] == nil {
			return nil
		}
		// After a restore of etcd, the key can name an older owner.
		expected = res.Values[0]
		if o := l.laterOwner(expected); o != nil {
			return fmt.Errorf("disown the log: %w: epoch %d at %q", ErrDeposed, o.Epoch, o.Address)
		}
	}
}

// laterOwner decodes a value of the owner key. It returns nil unless the epoch is later than l's.
func (l *Log) laterOwner(b []byte) *owner {
	var o owner
	if json.Unmarshal(b, &o) != nil || o.Epoch <= l.epoch {
		return nil
	}
	return &o
}
