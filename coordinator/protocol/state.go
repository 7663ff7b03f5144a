package protocol

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sort"

	"github.com/gavel-tx/gavel/txn"
)

// ErrContradiction is wrapped by the errors of Apply. It means that the log has contradictory
// records. A coordinator must not run on that log.
var ErrContradiction = errors.New("protocol: the log contradicts itself")

func contradictionError(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrContradiction}, args...)...)
}

// State is the replayed log: a deterministic function of its records. A running coordinator applies
// each record when it is durable. A restart and the tools apply the same records in the same order.
type State struct {
	Log   txn.LogID
	Epoch txn.Epoch
	// Low and High bound the sequences with a known outcome. Outcomes below Low have expired.
	// Sequences at or above High were never issued by this log.
	Low, High txn.Seq

	resources []ResourceRecord           // by RM-1
	histories []HistoryRecord            // by RM-1
	open      map[txn.ID]*Decided        // decided, not ended
	closed    map[txn.ID]*Decided        // closed by an operator, and still retained
	committed bitmap                     // this log's committed sequences in [Low, High)
	keys      keySet                     // retained keys of committed transactions
	moving    keySet                     // keys that are being moved to a table
	tables    []TableRecord              // tables of older keys
	holes     []HoleRecord               // skipped ranges of sequences, ascending
	adopted   []AdoptedRecord            // logs whose decisions were taken over
	marks     []MarkRecord               // the ages of sequences, oldest first
	orders    map[orderKey]ResolveRecord // unexecuted operator orders, one branch each
	audit     []AuditRecord              // the newest audit entries, oldest first
	locks     map[string]LockRecord      // named locks that are held
	lastToken uint64                     // the highest fencing token issued
}

// Decided is a logged transaction without an END record: its branches must be committed or need an
// operator. A Decided is replaced and never modified, because frozen states share it.
type Decided struct {
	Commit CommitRecord
	// Asking means that the log has only an opening record, so resources must report the outcome.
	Asking bool
	// Heuristics holds the recorded contradictions, at most one for each branch.
	Heuristics []HeuristicRecord
	// Kept holds the final branch states of a heuristic transaction, or nil.
	Kept []KeptBranch
	// Closing is the record with which an operator closed the transaction, or nil.
	Closing *OperatorRecord
}

// NewState returns the state of an empty log.
func NewState(log txn.LogID) *State {
	return &State{Log: log, Low: 1, High: 1, open: map[txn.ID]*Decided{},
		closed: map[txn.ID]*Decided{}, committed: bitmap{first: 1},
		orders: map[orderKey]ResolveRecord{}}
}

// Apply adds one record. An error means that the log contradicts itself or has an undefined
// reference; the state must then not be used.
func (s *State) Apply(r Record) error {
	if r == nil {
		return contradictionError("record of no type")
	}
	return r.apply(s)
}

func (r OpenRecord) apply(s *State) error {
	s.Epoch = max(s.Epoch, r.Epoch)
	return nil
}

func (r AdoptedRecord) apply(s *State) error {
	s.adopted = append(s.adopted, r)
	return nil
}

func (r RangeRecord) apply(s *State) error {
	if r.Low < s.Low || r.High < s.High || r.Low > r.High || r.High > txn.MaxSeq {
		return contradictionError("range [%d, %d) after [%d, %d)", r.Low, r.High, s.Low, s.High)
	}
	if err := s.passLowWaterMark(r.Low); err != nil {
		return err
	}
	s.Low, s.High = r.Low, r.High
	// A hole is dropped only as a whole: a missing record in the rest of it must never mean abort.
	s.holes = slices.DeleteFunc(s.holes, func(h HoleRecord) bool { return h.To <= s.Low })
	s.committed.dropBelow(s.Low)
	s.dropKeys()
	return nil
}

// maxMarks limits the MarkRecords in the state. At the limit every second record is dropped, which
// delays the expiry of outcomes.
const maxMarks = 128

func (r MarkRecord) apply(s *State) error {
	if n := len(s.marks); n > 0 && (r.Uptime < s.marks[n-1].Uptime || r.Next < s.marks[n-1].Next) {
		return contradictionError("mark %d at %d after %d at %d", r.Next, r.Uptime,
			s.marks[n-1].Next, s.marks[n-1].Uptime)
	}
	s.marks = append(s.marks, r)
	// Keep only the newest MarkRecord whose sequence is below the low-water mark.
	for len(s.marks) > 1 && s.marks[1].Next <= s.Low {
		s.marks = s.marks[1:]
	}
	if len(s.marks) > maxMarks {
		keep := s.marks[:0]
		for i, m := range s.marks {
			if i%2 == 1 || i == len(s.marks)-1 {
				keep = append(keep, m)
			}
		}
		s.marks = keep
	}
	return nil
}

func (r HoleRecord) apply(s *State) error {
	n := len(s.holes)
	if r.From >= r.To || r.To <= s.Low || r.To > txn.MaxSeq || n > 0 && r.From < s.holes[n-1].To {
		return contradictionError("hole [%d, %d) in [%d, %d)", r.From, r.To, s.Low, s.High)
	}
	s.High = max(s.High, r.To)
	if n > 0 && r.From == s.holes[n-1].To {
		// Merge adjacent holes. They come from an epoch that ended without issuing a sequence.
		s.holes[n-1].To = r.To
		return nil
	}
	s.holes = append(s.holes, r)
	return nil
}

// Lost reports whether a sequence is in a hole, where outcomes are unknown (see [HoleRecord]).
func (s *State) Lost(q txn.Seq) bool {
	i := sort.Search(len(s.holes), func(i int) bool { return q < s.holes[i].To })
	return i < len(s.holes) && s.holes[i].From <= q
}

func (r ResourceRecord) apply(s *State) error {
	n := RM(len(s.resources))
	switch {
	case r.RM == n+1:
		s.resources = append(s.resources, r)
		s.histories = append(s.histories, HistoryRecord{RM: r.RM})
	case r.RM >= 1 && r.RM <= n && s.resources[r.RM-1].Name == r.Name:
		s.resources[r.RM-1] = r
	default:
		return contradictionError("resource %d %q, with %d known", r.RM, r.Name, n)
	}
	return nil
}

func (r CommitRecord) apply(s *State) error {
	d := s.open[r.ID]
	answered := d != nil && d.Asking && len(d.Heuristics) == 0 && r.Plan == d.Commit.Plan
	if d != nil && !answered || s.Committed(r.ID) {
		return contradictionError("%s is committed twice", r.ID)
	}
	if err := s.checkDecision(r); err != nil {
		return err
	}
	s.open[r.ID] = &Decided{Commit: r}
	if r.ID.Log() == s.Log {
		s.committed.set(r.ID.Seq())
	}
	if !r.Key.IsZero() {
		s.keys.add(KeyRecord{Key: r.Key, ID: r.ID})
	}
	return nil
}

// checkDecision refuses a decision with an impossible sequence, resource or branch.
func (s *State) checkDecision(r CommitRecord) error {
	if r.ID.Log() == s.Log && (r.ID.Seq() < s.Low || r.ID.Seq() >= s.High) {
		return contradictionError("commit of %s outside [%d, %d)", r.ID, s.Low, s.High)
	}
	for _, b := range r.Branches {
		if err := s.checkBranch(r.ID, b.Branch, b.RM); err != nil {
			return err
		}
	}
	return nil
}

func (s *State) checkBranch(id txn.ID, no txn.BranchNo, rm RM) error {
	if no < 1 || no > txn.MaxBranches || rm < 1 || int(rm) > len(s.resources) {
		return contradictionError("branch %d of %s at resource %d", no, id, rm)
	}
	return nil
}

// applyOpening applies a plan's opening record. A missing decision then no longer means abort.
func (s *State) applyOpening(c CommitRecord) error {
	if s.open[c.ID] != nil || s.Committed(c.ID) {
		return contradictionError("%s begins to commit twice", c.ID)
	}
	if err := s.checkDecision(c); err != nil {
		return err
	}
	s.open[c.ID] = &Decided{Commit: c, Asking: true}
	return nil
}

func (r AbortRecord) apply(s *State) error {
	if d := s.open[r.ID]; d == nil || !d.Asking || len(d.Heuristics) > 0 {
		return contradictionError("abort of %s, which no resource was asked about", r.ID)
	}
	delete(s.open, r.ID)
	return nil
}

func (r EndRecord) apply(s *State) error {
	for _, id := range r.IDs {
		d := s.open[id]
		if d == nil || d.Asking {
			return contradictionError("end of %s, which is not open", id)
		}
		s.addCommitPositions(d.Commit)
		delete(s.open, id)
	}
	return nil
}

func (r HeuristicRecord) apply(s *State) error {
	if err := s.checkBranch(r.ID, r.Branch, r.RM); err != nil {
		return err
	}
	var d Decided
	if old := s.open[r.ID]; old != nil {
		d = *old
	} else {
		// Another program committed the branch of a transaction that was rolled back.
		d.Commit.ID = r.ID
	}
	d.Heuristics = slices.Clone(d.Heuristics)
	at := slices.IndexFunc(d.Heuristics, func(h HeuristicRecord) bool {
		return h.Branch == r.Branch
	})
	if at >= 0 {
		d.Heuristics[at] = r
	} else {
		d.Heuristics = append(d.Heuristics, r)
	}
	s.open[r.ID] = &d
	return nil
}

// Committed reports whether the log holds the decision to commit id. False implies a rollback only
// within the known range, and only for the owner of the log.
func (s *State) Committed(id txn.ID) bool {
	if d := s.open[id]; d != nil && !d.isAborted() && !d.Asking {
		return true
	}
	return id.Log() == s.Log && s.committed.has(id.Seq())
}

// OpenDecision returns the decision on id if it has no END, or nil. The caller must not modify it.
func (s *State) OpenDecision(id txn.ID) *Decided { return s.open[id] }

// OpenDecisions lists every decision without a recorded end, oldest first.
func (s *State) OpenDecisions() []*Decided {
	return sortOldestFirst(slices.Collect(maps.Values(s.open)))
}

// Resources returns the registered resources, sorted by RM. The caller must not modify the slice.
func (s *State) Resources() []ResourceRecord { return s.resources }

// IsReplaced reports whether a resource is registered with an identity other than found. It reports
// false if found is unknown.
func (s *State) IsReplaced(resource string, found txn.Identity) bool {
	for _, r := range s.resources {
		if r.Name == resource {
			return !found.IsZero() && r.Identity != found
		}
	}
	return false
}

// Adopted lists the logs whose decisions this log took over.
func (s *State) Adopted() []AdoptedRecord { return s.adopted }

// Records yields a snapshot: records that recreate the state when applied to a new State.
func (s *State) Records() iter.Seq[Record] { return s.RecordsAfter(nil) }

// RecordsAfter is like Records, but yields the state as it will be after a move of keys.
func (s *State) RecordsAfter(move *Move) iter.Seq[Record] {
	return func(yield func(Record) bool) {
		passed, decisions := s.partitionDecisions()
		_ = yield(OpenRecord{Epoch: s.Epoch}) && s.yieldBelowLow(passed, yield) &&
			yield(RangeRecord{Low: s.Low, High: s.High}) && yieldAll(s.holes, yield) &&
			yieldAll(s.adopted, yield) && yieldAll(s.resources, yield) &&
			yieldAll(s.marks, yield) && s.yieldKeys(move, yield) &&
			yieldDecisions(decisions, yield) && yieldAll(s.sortedOrders(), yield) &&
			yieldAll(s.audit, yield) && s.yieldLocks(yield) &&
			s.yieldHistories(yield) && s.committed.yieldRecords(yield)
	}
}

// Freeze returns an immutable copy of s that another goroutine may read. The copy is cheap, because
// outcomes and keys are shared until they change. It can list keys but cannot look them up.
func (s *State) Freeze() *State {
	f := *s
	f.resources, f.adopted = slices.Clone(s.resources), slices.Clone(s.adopted)
	f.open, f.closed = maps.Clone(s.open), maps.Clone(s.closed)
	f.committed = s.committed.freeze()
	f.keys, f.moving = keySet{order: s.keys.order}, keySet{order: s.moving.order}
	f.tables, f.holes = slices.Clone(s.tables), slices.Clone(s.holes)
	f.marks, f.audit = slices.Clone(s.marks), slices.Clone(s.audit)
	f.orders, f.locks = maps.Clone(s.orders), maps.Clone(s.locks)
	f.histories = slices.Clone(s.histories)
	for i, h := range f.histories {
		f.histories[i] = h.clone()
	}
	return &f
}

// isAborted reports whether d has no record of any plan. The transaction was rolled back, and is in
// the log only because another program committed one of its branches.
func (d *Decided) isAborted() bool { return d.Commit.Plan == txn.PlanUnset }

// Inheritance yields the records that an adopting log copies: the resources, and the decisions
// under their old ids. Closed transactions are omitted. In the adopting log, a missing record
// proves nothing. The lsn argument is the position up to which this log was read.
func (s *State) Inheritance(lsn uint64) iter.Seq[Record] {
	return func(yield func(Record) bool) {
		if !yield(AdoptedRecord{Log: s.Log, Epoch: s.Epoch, LSN: lsn}) {
			return
		}
		for r := range s.Records() {
			if one, ok := r.(transactionRecord); ok && s.closed[one.transactionID()] != nil {
				continue
			}
			switch c := r.(type) {
			case ResourceRecord, HeuristicRecord, KeptRecord, AdoptedRecord, ResolveRecord,
				AuditRecord, LockRecord, TokenRecord, HistoryRecord:
			case CommitRecord:
				c.Key = Key{}
				r = c
			case openingRecord:
				d := c.toCommitRecord()
				d.Key = Key{}
				r = planOf(d.Plan).openingRecord(d)
			default:
				continue
			}
			if !yield(r) {
				return
			}
		}
	}
}

// laterPosition returns the later of two positions: a higher timeline wins, then a higher LSN.
func laterPosition(a, b txn.Position) txn.Position {
	if a.Before(b) {
		return b
	}
	return a
}
