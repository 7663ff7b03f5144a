package service

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/internal/base/fence"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// MaxLogs is the maximum number of coordinators' logs that a journal stores.
const MaxLogs = 1024

// errDamaged is wrapped by every error about an entry that cannot be read.
var errDamaged = errors.New("the journal's entry is damaged")

const (
	format  = 1
	metaLen = 1 + 8 + 8 + 3*4
	logLen  = 4 + 8 + 8
)

// journalTx provides typed access to the journal's entries within one transaction.
type journalTx struct {
	tx   Tx
	meta meta
	old  meta
}

// meta is the journal's metadata entry: its identity, history counter and entry counts.
type meta struct {
	system, counter          uint64
	branches, outcomes, logs uint32
}

func (m meta) encode() []byte {
	b := binary.BigEndian.AppendUint64([]byte{format}, m.system)
	b = binary.BigEndian.AppendUint64(b, m.counter)
	for _, n := range []uint32{m.branches, m.outcomes, m.logs} {
		b = binary.BigEndian.AppendUint32(b, n)
	}
	return b
}

// openJournalTx reads the metadata. A new journal has none, and its meta.system is 0.
func openJournalTx(tx Tx) (*journalTx, error) {
	v, err := tx.Get([]byte("m"))
	if err != nil || v == nil {
		return &journalTx{tx: tx}, err
	}
	if len(v) != metaLen || v[0] != format {
		return nil, fmt.Errorf("%w: the file has another format, or is not a journal", errDamaged)
	}
	m := meta{
		system: binary.BigEndian.Uint64(v[1:]), counter: binary.BigEndian.Uint64(v[9:]),
		branches: binary.BigEndian.Uint32(v[17:]), outcomes: binary.BigEndian.Uint32(v[21:]),
		logs: binary.BigEndian.Uint32(v[25:]),
	}
	return &journalTx{tx: tx, meta: m, old: m}, nil
}

// flushMeta writes the metadata if it has changed.
func (b *journalTx) flushMeta() error {
	if b.meta == b.old {
		return nil
	}
	return b.tx.Put([]byte("m"), b.meta.encode())
}

func (b *journalTx) identity() txn.Identity {
	return txn.Identity{System: b.meta.system, Database: 1}
}

// position returns the history counter. There is one timeline: a journal is never promoted.
func (b *journalTx) position() txn.Position {
	return txn.Position{Timeline: 1, LSN: b.meta.counter}
}

func (b *journalTx) nextPosition() uint64 {
	b.meta.counter++
	return b.meta.counter
}

// logEntry is the stored state for one coordinator log.
type logEntry struct {
	fence txn.Fence
	// dropped is the highest sequence of a branch whose outcome was evicted.
	dropped txn.Seq
}

func logKey(log txn.LogID) []byte { return binary.BigEndian.AppendUint64([]byte("l"), uint64(log)) }

func (b *journalTx) loadLog(id txn.LogID) (logEntry, bool, error) {
	v, err := b.tx.Get(logKey(id))
	if err != nil || v == nil {
		return logEntry{}, false, err
	}
	if len(v) != logLen {
		return logEntry{}, false, fmt.Errorf("log %s: %w", id, errDamaged)
	}
	return logEntry{
		fence: txn.Fence{Log: id, Epoch: txn.Epoch(binary.BigEndian.Uint32(v)),
			LSN: binary.BigEndian.Uint64(v[4:])},
		dropped: txn.Seq(binary.BigEndian.Uint64(v[12:])),
	}, true, nil
}

func (b *journalTx) putLog(id txn.LogID, e logEntry, known bool) error {
	if !known {
		b.meta.logs++
	}
	v := binary.BigEndian.AppendUint32(nil, uint32(e.fence.Epoch))
	v = binary.BigEndian.AppendUint64(v, e.fence.LSN)
	return b.tx.Put(logKey(id), binary.BigEndian.AppendUint64(v, uint64(e.dropped)))
}

// checkFence validates f. It returns the fence to store and whether the epoch is new. The error for
// an outdated fence wraps participant.ErrFenced or participant.ErrRegression.
func (b *journalTx) checkFence(
	f txn.Fence, hello bool,
) (next logEntry, raised, known bool, err error) {
	seen, known, err := b.loadLog(f.Log)
	if err != nil {
		return seen, false, known, err
	}
	next = seen
	if next.fence, err = fence.Judge(seen.fence, f, hello); err != nil {
		return seen, false, known, err
	}
	if !known {
		err = b.checkLogLimit()
	}
	return next, next.fence.Epoch != seen.fence.Epoch, known, err
}

// checkLogLimit returns an error if the journal cannot store another log.
func (b *journalTx) checkLogLimit() error {
	if b.meta.logs < MaxLogs {
		return nil
	}
	return txn.Refusef(txn.ReasonOverloaded, "log_id",
		"the participant already knows %d logs, which is the limit", MaxLogs)
}

// recordFence validates a call's fence and stores it, in the transaction that executes the call.
func (b *journalTx) recordFence(f txn.Fence, hello bool) (raised bool, err error) {
	next, raised, known, err := b.checkFence(f, hello)
	if err != nil {
		return raised, err
	}
	if seen, _, err := b.loadLog(f.Log); err != nil || seen == next {
		return raised, err
	}
	return raised, b.putLog(f.Log, next, known)
}

// phase is the stored state of an unfinished branch.
type phase byte

const (
	// phaseNone means that the branch is unknown to the journal or has finished.
	phaseNone phase = 0
	// phasePreparing means that Service.Prepare has no recorded result yet (separate journal only).
	phasePreparing phase = 'i'
	// phasePrepared means that the branch has voted Yes.
	phasePrepared phase = 'y'
)

// entry is the journal's record of an unfinished branch.
type entry struct {
	phase phase
	xid   uint64
	epoch txn.Epoch
	at    time.Time
}

const entryLen = 1 + 8 + 4 + 8

func decodeEntry(v []byte) (entry, error) {
	if len(v) != entryLen || v[0] != byte(phasePreparing) && v[0] != byte(phasePrepared) {
		return entry{}, errDamaged
	}
	return entry{phase: phase(v[0]), xid: binary.BigEndian.Uint64(v[1:]),
		epoch: txn.Epoch(binary.BigEndian.Uint32(v[9:])),
		at:    time.Unix(0, int64(binary.BigEndian.Uint64(v[13:])))}, nil
}

func (e entry) encode() []byte {
	v := binary.BigEndian.AppendUint64([]byte{byte(e.phase)}, e.xid)
	v = binary.BigEndian.AppendUint32(v, uint32(e.epoch))
	return binary.BigEndian.AppendUint64(v, uint64(e.at.UnixNano()))
}

func newEvidence(id txn.Identity, xid uint64) txn.Evidence {
	return txn.Evidence{Identity: id, XID: xid, Position: txn.Position{Timeline: 1, LSN: xid}}
}

func nameKey(kind byte, n txn.Name) []byte { return append([]byte{kind}, n.String()...) }

func (b *journalTx) loadBranch(n txn.Name) (entry, error) {
	v, err := b.tx.Get(nameKey('b', n))
	if err != nil || v == nil {
		return entry{}, err
	}
	e, err := decodeEntry(v)
	if err != nil {
		return entry{}, fmt.Errorf("branch %s: %w", n, err)
	}
	return e, nil
}

// putBranch writes a branch's entry. Each phase gets a new XID, so a journal that was restored to a
// point between the two phases has a lower position than the vote.
func (b *journalTx) putBranch(n txn.Name, p phase, epoch txn.Epoch, now time.Time) (entry, error) {
	e, err := b.loadBranch(n)
	if err != nil {
		return e, err
	}
	if e.phase == phaseNone {
		e = entry{xid: b.nextPosition(), epoch: epoch, at: now}
		b.meta.branches++
	}
	if e.phase == phasePreparing && p == phasePrepared {
		e.xid = b.nextPosition()
	}
	e.phase = p
	return e, b.tx.Put(nameKey('b', n), e.encode())
}

// outcome is how a branch ended.
type outcome byte

const (
	outcomeNone      outcome = 0
	outcomeCommitted outcome = 'C'
	// outcomeRolledBack means that the branch was active or prepared here, and was rolled back.
	outcomeRolledBack outcome = 'R'
	// outcomeVotedNo means that the branch voted No and was rolled back. The reason is stored.
	outcomeVotedNo outcome = 'N'
	// outcomeReadOnly means that the branch voted ReadOnly.
	outcomeReadOnly outcome = 'O'
	// outcomeRefused means that a rollback arrived for an unknown branch, so a late prepare votes
	// No. It proves nothing, because the branch's real outcome may have been evicted.
	outcomeRefused outcome = 'T'
)

// outcomeRecord is the stored outcome of a finished branch.
type outcomeRecord struct {
	outcome          outcome
	xid, position    uint64
	sqlState, reason string
}

const (
	outcomeRecordLen = 1 + 8 + 8 + 1
	maxSQLStateLen   = 5
)

func (e outcomeRecord) encode() []byte {
	v := binary.BigEndian.AppendUint64([]byte{byte(e.outcome)}, e.xid)
	v = binary.BigEndian.AppendUint64(v, e.position)
	v = append(append(v, byte(len(e.sqlState))), e.sqlState...)
	return append(v, e.reason...)
}

func decodeOutcomeRecord(v []byte) (outcomeRecord, error) {
	if len(v) < outcomeRecordLen || len(v) < outcomeRecordLen+int(v[outcomeRecordLen-1]) {
		return outcomeRecord{}, errDamaged
	}
	reason := outcomeRecordLen + int(v[outcomeRecordLen-1])
	e := outcomeRecord{outcome: outcome(v[0]), xid: binary.BigEndian.Uint64(v[1:]),
		position: binary.BigEndian.Uint64(v[9:]),
		sqlState: string(v[outcomeRecordLen:reason]), reason: string(v[reason:])}
	switch e.outcome {
	case outcomeCommitted, outcomeRolledBack, outcomeVotedNo, outcomeReadOnly, outcomeRefused:
		return e, nil
	}
	return outcomeRecord{}, errDamaged
}

func (b *journalTx) loadOutcome(n txn.Name) (outcomeRecord, error) {
	v, err := b.tx.Get(nameKey('e', n))
	if err != nil || v == nil {
		return outcomeRecord{}, err
	}
	e, err := decodeOutcomeRecord(v)
	if err != nil {
		return outcomeRecord{}, fmt.Errorf("ended branch %s: %w", n, err)
	}
	return e, nil
}

// recordOutcome replaces a branch's entry with its outcome, and keeps the XID only if the branch
// was prepared. It evicts the oldest outcomes beyond maxOutcomes. Eviction never breaks atomicity:
// an evicted branch is reported as Gone, which the coordinator shows as a hazard.
func (b *journalTx) recordOutcome(n txn.Name, e outcomeRecord, maxOutcomes int) error {
	was, err := b.loadBranch(n)
	if err != nil {
		return err
	}
	if was.phase == phasePrepared {
		e.xid = was.xid
	}
	if was.phase != phaseNone {
		b.meta.branches--
		if err := b.tx.Put(nameKey('b', n), nil); err != nil {
			return err
		}
	}
	e.position = b.nextPosition()
	b.meta.outcomes++
	if err := b.tx.Put(nameKey('e', n), e.encode()); err != nil {
		return err
	}
	order := binary.BigEndian.AppendUint64([]byte("o"), e.position)
	if err := b.tx.Put(order, []byte(n.String())); err != nil {
		return err
	}
	for int(b.meta.outcomes) > maxOutcomes {
		if err := b.dropOldest(); err != nil {
			return err
		}
	}
	return nil
}

// dropOldest evicts the oldest outcome and advances logEntry.dropped in the same transaction.
// Otherwise a delayed duplicate of the branch's work could start the branch again.
func (b *journalTx) dropOldest() error {
	var key []byte
	var n txn.Name
	err := b.tx.Scan([]byte("o"), func(k, v []byte) (bool, error) {
		key = append(key, k...)
		var err error
		n, err = txn.ParseName(string(v))
		return false, err
	})
	if err != nil || key == nil {
		return fmt.Errorf("the oldest end: %w", errors.Join(errDamaged, err))
	}
	e, known, err := b.loadLog(n.Log)
	if err != nil {
		return err
	}
	e.fence.Log, e.dropped = n.Log, max(e.dropped, n.Seq)
	b.meta.outcomes--
	return errors.Join(b.putLog(n.Log, e, known), b.tx.Put(key, nil),
		b.tx.Put(nameKey('e', n), nil))
}

func (e outcomeRecord) toFinding() participant.Finding {
	switch e.outcome {
	case outcomeCommitted:
		return newFinding(txn.StandingCommitted, "")
	case outcomeRolledBack, outcomeVotedNo:
		return participant.Finding{Standing: txn.StandingRolledBack, Reason: e.reason,
			SQLState: e.sqlState}
	case outcomeReadOnly:
		return newFinding(txn.StandingGone, "the branch changed nothing and has ended")
	case outcomeRefused:
		return newFinding(txn.StandingGone, "the branch was rolled back before any work arrived")
	default:
		return newFinding(txn.StandingGone,
			"the branch is not prepared, and its outcome is not known")
	}
}

// branchState is a snapshot of the journal's entries for one branch.
type branchState struct {
	entry    entry
	finished outcomeRecord
	position txn.Position
}

func (b *journalTx) loadState(n txn.Name) (s branchState, err error) {
	s.position = b.position()
	if s.entry, err = b.loadBranch(n); err != nil {
		return s, err
	}
	s.finished, err = b.loadOutcome(n)
	return s, err
}

// isClosed reports whether the branch is prepared or finished.
func (s branchState) isClosed() bool {
	return s.entry.phase == phasePrepared || s.finished.outcome != outcomeNone
}

// errStateChanged is returned from an update if the branch has changed since it was read. That
// happens when an earlier update with an unknown result commits in between.
var errStateChanged = errors.New("service: the branch changed while it was inspected")

// checkUnchanged returns errStateChanged if the branch's state differs from seen.
func (b *journalTx) checkUnchanged(n txn.Name, seen branchState) error {
	now, err := b.loadState(n)
	if err == nil && (now.entry.phase != seen.entry.phase || now.entry.xid != seen.entry.xid ||
		now.finished.outcome != seen.finished.outcome) {
		err = errStateChanged
	}
	return err
}

func newFinding(s txn.Standing, reason string) participant.Finding {
	return participant.Finding{Standing: s, Reason: reason}
}
