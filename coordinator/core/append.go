package core

import (
	"errors"
	"iter"
	"log/slog"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/coordinator/record"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// appender hands the machine's records to the log, and ties the log's indexes to the machine's.
type appender struct {
	// ready is what the machine wants, and is not carried out yet.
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
		len(r.Lookups) == 0 && r.Confirm == 0
}

// maxAppendBytes is a quarter of a frame, or what the log takes if that is less.
const maxAppendBytes = 256 << 10

// flush hands the records to the log, in calls of about maxAppendBytes. What the log did not take
// stays.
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

// maxRecordHeader is what the log adds to a record at most.
const maxRecordHeader = 5

// markPersisted drops the appends up to index, and returns the machine's index up to which all is
// durable, or zero.
func (a *appender) markPersisted(index uint64) (machineIndex uint64) {
	n := 0
	for n < len(a.unsynced) && a.unsynced[n].logIndex <= index {
		machineIndex = a.unsynced[n].machineIndex
		n++
	}
	a.unsynced = slices.Delete(a.unsynced, 0, n)
	return machineIndex
}

// Snapshot is a state of the log, to be written at LSN.
type Snapshot struct {
	LSN uint64
	// Records are what the log says up to LSN, exactly.
	Records iter.Seq[txlog.Record]
	// move is what goes to a table instead, or nil. tables are those that the records name, and
	// previousTables those that the snapshot before may name.
	move                   *protocol.Move
	tables, previousTables []uint64
}

// snapshotState says when the next snapshot may be written.
type snapshotState struct {
	running   bool
	failures  int
	notBefore protocol.Instant
	// lsn is how much of the log the state has.
	lsn uint64
	// move is what the snapshot that is being written gives to a table, or nil. tables are those
	// that the last one has named, whether it was made or not.
	move   *protocol.Move
	tables []protocol.TableRecord
}

// A snapshot that failed is tried again after a while, because writing it takes time and disk: the
// log merely grows until then.
const (
	minSnapshotRetry = protocol.Instant(1e9)
	maxSnapshotRetry = 300 * minSnapshotRetry
)

// maybeSnapshot asks for a snapshot when the log has grown enough since the last, when there are
// keys for a table, or when a table can go. The state is exactly what the log says up to lsn.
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
		// A damaged table must not keep the log from being cut: it is merged if that succeeds.
		s.move = c.machine.MoveKeys(lsn, s.failures == 0)
	}
	before := slices.DeleteFunc(s.tables, func(t protocol.TableRecord) bool {
		return t.Last < state.Low
	})
	s.tables = slices.Clone(state.TablesAfter(s.move))
	c.out.Snapshot = &Snapshot{LSN: lsn, Records: encodeState(state.Freeze(), s.move), move: s.move,
		tables: tableNumbers(s.tables), previousTables: tableNumbers(before)}
}

// encodeState encodes a frozen state while it is read. That takes long after many transactions, and
// the loop must not wait for it.
func encodeState(frozen *protocol.State, move *protocol.Move) iter.Seq[txlog.Record] {
	return func(yield func(txlog.Record) bool) {
		for r := range frozen.RecordsAfter(move) {
			if !yield(record.Encode(nil, r)) {
				return
			}
		}
	}
}

// Snapshotted says how the writing of a snapshot went.
func (c *Core) Snapshotted(err error) {
	s := &c.snapshot
	s.running = false
	if s.move != nil {
		c.machine.Step(protocol.Moved{Move: s.move, Failed: err != nil})
		// It holds on to the keys.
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
		// The new owner writes the snapshots, and the takeover has its own line.
		return
	}
	c.logLine(slog.LevelError,
		"snapshot of the log failed; the log grows until a snapshot succeeds",
		"retry_in", txn.Nanoseconds(int64(retry)).String(), "err", err)
}
