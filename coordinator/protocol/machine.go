package protocol

import (
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol/internal/locktable"
	"github.com/gavel-tx/gavel/coordinator/protocol/internal/readtracker"
	"github.com/gavel-tx/gavel/txn"
)

// Machine is one epoch of a coordinator: the durable state, and the running transactions. It is not
// safe for concurrent use; one event loop owns it.
type Machine struct {
	// releasedLogs are adopted logs whose undecided branches are rolled back, as an operator
	// decided.
	releasedLogs []txn.LogID

	cfg   Config
	state *State
	now   Instant
	ready Ready

	// inflight holds the appends that are not known to be durable, oldest first. Only onPersisted
	// releases their effects.
	lastIndex uint64
	inflight  []Append
	proofs    ownershipProofs

	logHasRoom bool
	// unwritable means that even the log space reserved for decisions is exhausted.
	unwritable bool
	draining   bool

	// Sequences in [nextSeq, state.High) are free. pendingHigh is the High of a pending RANGE.
	firstSeq, nextSeq, pendingHigh txn.Seq
	// pendingLow is the Low of the last RangeRecord that has raised it, durable or not.
	pendingLow   txn.Seq
	parkedBegins []Begin
	// pendingHoles are not durable yet. No sequence is issued until they are.
	pendingHoles []HoleRecord
	// pendingBegins maps each Begin or Enlist that waits for a DELEGATE record to its transaction.
	pendingBegins map[ReqID]*transaction
	// canceledBegins marks the Begins that were cancelled while they waited.
	canceledBegins map[ReqID]bool

	live      map[txn.ID]*transaction
	sortedIDs []txn.ID // the keys of live, ascending; may include ended transactions
	active    int      // the number of live transactions that are not heuristic
	// activeByClient counts the active transactions of each principal.
	activeByClient map[string]int
	// leftToOperator holds the heuristic transactions that may still have a prepared branch.
	leftToOperator                  map[txn.ID]*transaction
	timers                          timerHeap
	pendingOrders                   pendingOrders
	audits                          pendingAudits
	byKey                           map[[16]byte]*transaction
	resources                       resources
	byName                          map[string]*resource
	pendingEnds                     []txn.ID
	recentRollbacks, recentReadOnly recentResults
	expiredUnused                   recentResults
	// started is the start of this epoch, and uptime the total running time of earlier epochs. The
	// retention of outcomes is measured in uptime (see MarkRecord), which does not depend on the
	// wall clock.
	started, uptime Instant
	marks           []MarkRecord
	// forgetBelow is the sequence below which outcomes are older than the retention.
	forgetBelow     txn.Seq
	nextRetentionAt Instant

	locks *locktable.Table
	reads *readtracker.Tracker
	held  heldForReaders
}

// New creates the machine of an epoch from the replayed log. Its first Ready resumes unfinished
// commits and reserves sequences. Earlier transactions without a record count as rolled back.
func New(state *State, cfg Config, now Instant) *Machine {
	m := &Machine{
		cfg: cfg.WithDefaults(), state: state, now: now, logHasRoom: true,
		firstSeq: state.High, nextSeq: state.High,
		pendingBegins: map[ReqID]*transaction{},
		live:          map[txn.ID]*transaction{}, byKey: map[[16]byte]*transaction{},
		leftToOperator: map[txn.ID]*transaction{}, activeByClient: map[string]int{},
		byName: map[string]*resource{}, started: now, marks: slices.Clone(state.marks),
		audits: pendingAudits{lastNumber: state.lastAudit(), deferredReplies: map[ReqID]*Reply{}},
		reads:  readtracker.New(),
	}
	m.locks = newLockTable(state, m.cfg, now)
	if n := len(m.marks); n > 0 {
		m.uptime = m.marks[n-1].Uptime
	}
	for _, r := range state.resources {
		m.addResource(r).durable = true
	}
	for _, d := range state.OpenDecisions() {
		m.resumeTransaction(d)
	}
	m.releaseOrphanLocks()
	m.skipSequences()
	m.reserveSequences()
	return m
}

// Step processes one event.
func (m *Machine) Step(e Event) { e.step(m) }

// Ready returns the effects accumulated since the last call. The caller owns the result.
func (m *Machine) Ready() Ready {
	m.appendEnds()
	m.advanceReads()
	m.ready.Confirm = m.proofs.startRound()
	r := m.ready
	m.ready = Ready{}
	return r
}

func (m *Machine) appendEnds() {
	for ids := range slices.Chunk(m.pendingEnds, maxEndsPerRecord) {
		m.append(EndRecord{IDs: ids}, false)
	}
	m.pendingEnds = nil
}

// maxEndsPerRecord bounds the ids of one EndRecord.
const maxEndsPerRecord = 250

// Opened records which process runs this epoch.
func (m *Machine) Opened(r OpenRecord) {
	m.append(r, false)
	m.locks.SetWallClock(r.Wall)
}

// Release allows the rollback of undecided branches of the given adopted logs, on an operator's
// decision. Call it before the first Step.
func (m *Machine) Release(logs []txn.LogID) { m.releasedLogs = logs }

// Next returns the first sequence that has not been issued.
func (m *Machine) Next() txn.Seq { return m.nextSeq }

// State returns the durable state. The caller must not modify it or use it after the next Step.
func (m *Machine) State() *State { return m.state }

// Active is the number of transactions that are undecided or wait for phase two.
func (m *Machine) Active() int { return m.active }

// Principal returns the client that began a transaction, or "" if that is not known.
func (m *Machine) Principal(id txn.ID) string {
	if t := m.live[id]; t != nil {
		return t.principal
	}
	if t, ok := m.recentRollbacks.byID[id]; ok {
		return t.Principal
	}
	return m.recentReadOnly.byID[id].Principal
}

// adjustActive adds n to the number of active transactions.
func (m *Machine) adjustActive(t *transaction, n int) {
	m.active += n
	if t.principal == "" {
		return
	}
	if m.activeByClient[t.principal] += n; m.activeByClient[t.principal] == 0 {
		delete(m.activeByClient, t.principal)
	}
}

// Heuristic counts transactions that wait until an operator closes them.
func (m *Machine) Heuristic() int { return len(m.live) - m.active }

// append queues a record for the log. Effects that depend on its durability belong in onPersisted.
func (m *Machine) append(r Record, forced bool) {
	m.lastIndex++
	a := Append{Index: m.lastIndex, Record: r, Forced: forced}
	m.inflight = append(m.inflight, a)
	m.ready.Appends = append(m.ready.Appends, a)
}

// onPersisted releases the effects of every append up to index. A logged decision becomes visible
// only here. The parallel and the delegate plan have other ways to decide.
func (m *Machine) onPersisted(index uint64) {
	for len(m.inflight) > 0 && m.inflight[0].Index <= index {
		r := m.inflight[0].Record
		m.inflight = m.inflight[1:]
		if err := m.state.Apply(r); err != nil {
			panic(fmt.Sprintf("protocol: a durable record is impossible: %v", err))
		}
		switch r := r.(type) {
		case RangeRecord:
			m.onRangeDurable(r)
		case ResourceRecord:
			m.onResourceDurable(r)
		case HeuristicRecord:
			m.onHeuristicDurable(r)
		case OperatorRecord:
			m.onCloseDurable(r)
		case ResolveRecord:
			m.onOrderDurable(r)
		case AuditRecord:
			m.onAuditDurable()
		case HoleRecord:
			m.pendingHoles = m.pendingHoles[1:]
		case LockRecord:
			m.locks.Persisted(locktable.Record{Grant: r.grant()})
			m.flushLocks()
		case UnlockRecord:
			m.locks.Persisted(locktable.Record{Grant: locktable.Grant{Name: r.Name}, Unlock: true})
			m.flushLocks()
		case KeptRecord:
			// No effect depends on this record.
		case transactionRecord:
			t := m.live[r.transactionID()]
			if t == nil {
				panic(fmt.Sprintf("protocol: a %T became durable of no transaction", r))
			}
			planOf(t.plan).onDurable(m, t, r)
		}
	}
}

func (m *Machine) reply(r Reply) {
	if r.Req != 0 && !m.audits.deferReply(r) {
		m.ready.Replies = append(m.ready.Replies, r)
	}
}

// replyIfError replies with err, unless err is nil.
//
// With a shared log, a LOG_REGRESSION error waits for proof of ownership. A deposed coordinator
// does not know the ids of its successor, whose transactions may be committed.
func (m *Machine) replyIfError(req ReqID, err error) {
	if err != nil {
		m.replyOrAwaitProof(Reply{Req: req, Err: err}, txn.ReasonOf(err) == txn.ReasonRegression)
	}
}

// emitNote queues a note for operators. With a shared log, an alarm waits for proof of ownership: a
// deposed coordinator would mistake its successor's branches for a log regression.
func (m *Machine) emitNote(n Note) {
	if m.cfg.Shared && n.Kind == NoteAlarm {
		m.proofs.next.alarms = append(m.proofs.next.alarms, n)
		return
	}
	m.ready.Notes = append(m.ready.Notes, n)
}

func (m *Machine) sendMessage(act Act, t *transaction, b *branch) {
	m.ready.Messages = append(m.ready.Messages, Message{
		Act: act, RM: b.rm, ID: t.id, Name: txn.NameOf(t.id, b.no), Evidence: b.evidence,
	})
}

func (m *Machine) raiseAlarm(t *transaction, b *branch, reason string) {
	m.emitNote(Note{Kind: NoteAlarm, ID: t.id, Name: txn.NameOf(t.id, b.no), RM: b.rm,
		Reason: reason})
}
