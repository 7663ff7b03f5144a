package core

import (
	"errors"
	"iter"
	"log/slog"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// appender appends the machine's records to the log, and maps log indexes to machine indexes.
type appender struct {
	// ready holds the machine's effects that have not been performed yet.
	ready protocol.Ready
	// unsynced are the appends that are not known to be durable, oldest first.
	unsynced []pendingAppend
	buf      []byte
	recs     []txlog.Record
}

type pendingAppend struct {
	logIndex, machineIndex uint64
	at                     protocol.Instant
}

func (a *appender) isEmpty() bool {
	r := a.ready
	return len(r.Appends)+len(r.Messages)+len(r.Replies)+len(r.Notes)+len(r.Removals) == 0 &&
		len(r.Lookups)+len(r.Unused) == 0 && r.Confirm == 0
}

// maxAppendBytes limits one Append to a quarter of a frame. Log.MaxAppend may be lower.
const maxAppendBytes = 256 << 10

// flush appends the records in batches of about maxAppendBytes. After an error, the rest is kept.
func (a *appender) flush(log Log, now protocol.Instant) error {
	for len(a.ready.Appends) > 0 {
		n, forced := a.encodeBatch(min(maxAppendBytes, log.MaxAppend()))
		index, err := log.Append(a.recs, forced)
		if err != nil {
			return err
		}
		a.unsynced = append(a.unsynced, pendingAppend{index, a.ready.Appends[n-1].Index, now})
		a.ready.Appends = a.ready.Appends[n:]
	}
	return nil
}

// encodeBatch fills recs with the next records, at least one and as many as fit within limit. Their
// slices stay valid while buf grows: each keeps the array that it was cut from.
func (a *appender) encodeBatch(limit int) (n int, forced bool) {
	a.buf, a.recs = a.buf[:0], a.recs[:0]
	for n < len(a.ready.Appends) {
		next := a.ready.Appends[n]
		at := len(a.buf)
		rec := record.Encode(a.buf, next.Record)
		if n > 0 && len(rec.Data)+(n+1)*maxRecordHeader > limit {
			break
		}
		a.buf = rec.Data
		rec.Data = rec.Data[at:]
		a.recs = append(a.recs, rec)
		forced = forced || next.Forced
		n++
	}
	return n, forced
}

// maxRecordHeader is the log's maximum overhead per record, in bytes.
const maxRecordHeader = 5

// markPersisted drops the appends up to index. It returns their highest machine index, or zero.
func (a *appender) markPersisted(index uint64) (machineIndex uint64) {
	n := 0
	for n < len(a.unsynced) && a.unsynced[n].logIndex <= index {
		machineIndex = a.unsynced[n].machineIndex
		n++
	}
	a.unsynced = slices.Delete(a.unsynced, 0, n)
	return machineIndex
}

// Snapshot is a snapshot of the log's state that the driver must write.
type Snapshot struct {
	LSN uint64
	// Records recreate exactly the state of the log at LSN.
	Records iter.Seq[txlog.Record]
	// move holds the keys that are written to a key table and omitted from Records, or nil. tables
	// lists the key tables of this snapshot, and previousTables the key tables that the previous
	// snapshot may reference.
	move                   *protocol.Move
	tables, previousTables []uint64
}

// snapshotState tracks the running snapshot and the retry backoff.
type snapshotState struct {
	running   bool
	failures  int
	notBefore protocol.Instant
	// lsn is the position up to which the log is applied to the state.
	lsn uint64
	// move holds the keys that the running snapshot moves to a table, or nil. tables lists the key
	// tables of the last snapshot attempt, successful or not.
	move   *protocol.Move
	tables []protocol.TableRecord
}

// A failed snapshot is retried with backoff, because an attempt costs time and disk space. The only
// effect of the delay is a longer log.
const (
	minSnapshotRetry = protocol.Instant(1e9)
	maxSnapshotRetry = 300 * minSnapshotRetry
)

// maybeSnapshot requests a snapshot if the log has grown by SnapshotEvery, if keys can move to a
// table, or if a table has expired. The state must match the log at lsn exactly.
func (c *Core) maybeSnapshot(lsn uint64) {
	s, state := &c.snapshot, c.machine.State()
	s.lsn = lsn
	if s.running || c.now < s.notBefore {
		return
	}
	move := c.machine.KeysToMove()
	if !move && len(state.Tables()) >= len(s.tables) &&
		c.log.BytesSinceSnapshot() < c.cfg.SnapshotEvery {
		return
	}
	s.running = true
	if move {
		// After a failure, skip the merge: a damaged table must not prevent log truncation.
		s.move = c.machine.MoveKeys(lsn, s.failures == 0)
	}
	before := slices.DeleteFunc(s.tables, func(t protocol.TableRecord) bool {
		return t.Last < state.Low
	})
	s.tables = slices.Clone(state.TablesAfter(s.move))
	c.out.Snapshot = &Snapshot{LSN: lsn, Records: encodeState(state.Freeze(), s.move), move: s.move,
		tables: tableNumbers(s.tables), previousTables: tableNumbers(before)}
}

// encodeState encodes a frozen state lazily, because a large state would block the event loop.
func encodeState(frozen *protocol.State, move *protocol.Move) iter.Seq[txlog.Record] {
	return func(yield func(txlog.Record) bool) {
		for r := range frozen.RecordsAfter(move) {
			if !yield(record.Encode(nil, r)) {
				return
			}
		}
	}
}

// Snapshotted delivers the result of writing Work.Snapshot. A failure is retried with backoff.
func (c *Core) Snapshotted(err error) {
	s := &c.snapshot
	s.running = false
	if s.move != nil {
		c.machine.Step(protocol.Moved{Move: s.move, Failed: err != nil})
		// Release the memory of the keys.
		s.move = nil
	}
	if err == nil {
		s.failures = 0
		return
	}
	retry := maxSnapshotRetry
	if s.failures < 9 {
		retry = min(minSnapshotRetry<<s.failures, maxSnapshotRetry)
	}
	s.failures++
	s.notBefore = c.now + retry
	if errors.Is(err, txlog.ErrDeposed) {
		// The new owner writes the snapshots, and the takeover is logged elsewhere.
		return
	}
	c.logLine(slog.LevelError,
		"snapshot of the log failed; the log grows until a snapshot succeeds",
		"retry_in", txn.Nanoseconds(int64(retry)).String(), "err", err)
}
