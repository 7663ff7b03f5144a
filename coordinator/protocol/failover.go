package protocol

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/txn"
)

// A failover to a lagging standby loses committed transactions, and leaves no prepared branch to
// show the loss. Each listing on a new timeline therefore compares two positions of the old one:
//
//	timeline 1  ───────────────●─────────────▶ the highest vote of a branch that committed there
//	                           └── fork ─────▶ timeline 2 lacks that branch: an alarm
//
// A synchronous standby has every commit, and a commit follows its vote. If a standby has only the
// PREPARE, nothing is lost: the branch is committed again (row @K of Judge). A vote's position may
// include later, unrelated work, so a branch committed only on the new timeline does not count.
//
// A delegate reports a position after its commit, which a synchronous standby need not have reached
// yet. For the next two listings, the commit counts as lost only if its marker is missing.

// HistoryRecord records the commits that a resource's history must contain, and the commits that it
// has lost. Each END record raises Committed to the vote positions of its transactions.
type HistoryRecord struct {
	RM RM
	// Timeline is the newest timeline with a commit or a listing. END ignores votes on older ones.
	Timeline uint32
	// Committed holds the highest vote position of a committed branch, for each timeline that has
	// not been compared with a later one.
	Committed []txn.Position
	// Losses stay until an operator acknowledges them.
	Losses []Loss
	// Last holds the latest commits of each timeline whose fork is not known yet, by ascending
	// position. Loss.IDs is taken from this list.
	Last []CommitAt
}

// CommitAt is a committed transaction, with the position of its vote at one resource.
type CommitAt struct {
	ID txn.ID
	At txn.Position
}

// Loss is a failover that has lost commits, or may have.
type Loss struct {
	// Committed is the highest position of the old timeline at which a commit is known.
	Committed txn.Position
	// Fork is the LSN at which the new timeline left the old one, or 0 if the new timeline does not
	// descend from the old timeline.
	Fork uint64
	// Unread, if not empty, is the reason why Fork is unknown. A loss then cannot be ruled out.
	Unread string
	// IDs lists the latest lost transactions, at most MaxLostIDs.
	IDs []txn.ID
}

// The limits of a HistoryRecord.
const (
	MaxTimelines = 16
	MaxLostIDs   = 20
	MaxLast      = 2 * MaxTimelines * MaxLostIDs
)

// AcknowledgeLoss clears the losses of a resource. Its record is lazy, so the driver must then send
// an Audit event, which makes both records durable.
type AcknowledgeLoss struct{ RM RM }

func (e AcknowledgeLoss) step(m *Machine) {
	r := m.resources[e.RM-1]
	r.history.Losses = nil
	r.history.trimLast()
	m.appendHistory(r, false)
}

// Losses returns the unacknowledged losses of a resource. The caller must not modify them.
func (m *Machine) Losses(rm RM) []Loss {
	if rm == 0 {
		return nil
	}
	return m.resources[rm-1].history.Losses
}

// Losses yields the unacknowledged losses of all resources, each with the name of its resource.
func (s *State) Losses() iter.Seq2[string, Loss] {
	return func(yield func(string, Loss) bool) {
		for i, h := range s.histories {
			for _, l := range h.Losses {
				if !yield(s.resources[i].Name, l) {
					return
				}
			}
		}
	}
}

// DescribeLosses returns a description of each unacknowledged loss, for all resources.
func (s *State) DescribeLosses() (all []string) {
	for resource, l := range s.Losses() {
		all = append(all, resource+": "+l.String())
	}
	return all
}

// String describes the loss to an operator.
func (l Loss) String() string {
	if l.Unread != "" {
		return fmt.Sprintf("a loss of committed transactions in the failover from timeline %d "+
			"cannot be ruled out, because the history cannot be read (%s)", l.Committed.Timeline,
			l.Unread)
	}
	text := fmt.Sprintf("a failover has lost committed transactions: the server left timeline %d "+
		"at position %X, and commits are known up to %X", l.Committed.Timeline, l.Fork,
		l.Committed.LSN)
	if len(l.IDs) == 0 {
		return text
	}
	ids := make([]string, len(l.IDs))
	for i, id := range l.IDs {
		ids[i] = id.String()
	}
	return text + ". Among them are " + strings.Join(ids, ", ")
}

func (h HistoryRecord) clone() HistoryRecord {
	h.Committed, h.Losses = slices.Clone(h.Committed), slices.Clone(h.Losses)
	h.Last = slices.Clone(h.Last)
	return h
}

func (h *HistoryRecord) addCommit(c CommitAt) {
	switch i := slices.IndexFunc(h.Committed, onTimeline(c.At.Timeline)); {
	case i >= 0:
		h.Committed[i] = laterPosition(h.Committed[i], c.At)
	case c.At.Timeline != 0 && len(h.Committed) < MaxTimelines:
		h.Committed = append(h.Committed, c.At)
	default:
		return
	}
	if len(h.Last) == MaxLast || slices.Contains(h.Last, c) {
		return
	}
	at := len(h.Last)
	for at > 0 && c.At.Before(h.Last[at-1].At) {
		at--
	}
	h.Last = slices.Insert(h.Last, at, c)
	isPeer := func(o CommitAt) bool { return o.At.Timeline == c.At.Timeline }
	first := slices.IndexFunc(h.Last, isPeer)
	if end := first + MaxLostIDs; end < len(h.Last) && isPeer(h.Last[end]) {
		h.Last = slices.Delete(h.Last, first, first+1)
	}
}

func onTimeline(timeline uint32) func(txn.Position) bool {
	return func(p txn.Position) bool { return p.Timeline == timeline }
}

// trimLast forgets the commits of timelines that will not be compared again.
func (h *HistoryRecord) trimLast() {
	h.Last = slices.DeleteFunc(h.Last, func(c CommitAt) bool {
		return !slices.ContainsFunc(h.Committed, onTimeline(c.At.Timeline)) &&
			!slices.ContainsFunc(h.Losses, func(l Loss) bool {
				return l.Unread != "" && l.Committed.Timeline == c.At.Timeline
			})
	})
}

func (h HistoryRecord) apply(s *State) error {
	if h.RM < 1 || int(h.RM) > len(s.resources) {
		return contradictionError("history of resource %d, with %d known", h.RM, len(s.resources))
	}
	s.histories[h.RM-1] = h.clone()
	return nil
}

// addCommitPositions adds the vote positions of an ended commit to the resources' histories.
func (s *State) addCommitPositions(c CommitRecord) {
	for _, b := range c.Branches {
		r, h := &s.resources[b.RM-1], &s.histories[b.RM-1]
		if r.Kind == snapshotKind && b.Evidence.Identity == r.Identity &&
			b.Evidence.Timeline >= h.Timeline {
			h.addCommit(CommitAt{c.ID, b.Evidence.Position})
		}
	}
}

// yieldHistories yields the history records of a snapshot.
func (s *State) yieldHistories(yield func(Record) bool) bool {
	for _, h := range s.histories {
		if (h.Timeline != 0 || len(h.Committed)+len(h.Losses) > 0) && !yield(h.clone()) {
			return false
		}
	}
	return true
}

// commitHistory is what an epoch knows about the commits of a resource.
type commitHistory struct {
	HistoryRecord
	// delegated[0] holds the delegate commits since the last listing, and [1] earlier ones.
	delegated [2][]CommitAt
}

// newestTimeline returns the newest timeline on which a commit is known.
func (f *commitHistory) newestTimeline() uint32 {
	newest := f.Timeline
	for _, c := range slices.Concat(f.Last, f.delegated[0], f.delegated[1]) {
		newest = max(newest, c.At.Timeline)
	}
	return newest
}

// maxRecentCommits bounds each list of commits.
const maxRecentCommits = 1024

// appendRecent appends a commit, and drops the older half of a full list.
func appendRecent(all []CommitAt, c CommitAt) []CommitAt {
	if len(all) == maxRecentCommits {
		all = append(all[:0], all[maxRecentCommits/2:]...)
	}
	return append(all, c)
}

func (m *Machine) appendHistory(r *resource, forced bool) {
	m.append(r.history.HistoryRecord.clone(), forced)
}

// trackCommitPosition records a proven commit. The timeline is 0 if the resource reported none.
func (m *Machine) trackCommitPosition(t *transaction, b *branch, timeline uint32) {
	r := m.resources[b.rm-1]
	if r.Kind != snapshotKind || b.evidence.Identity != r.Identity {
		return
	}
	if timeline == 0 {
		timeline = r.furthestPosition.Timeline
	}
	switch f := &r.history; {
	case timeline <= b.evidence.Timeline:
		f.addCommit(CommitAt{t.id, b.evidence.Position})
	case timeline > f.Timeline:
		f.Timeline = timeline
		m.appendHistory(r, false)
	}
}

// trackDelegateCommit records a delegate's commit, which its client has reported.
func (r *resource) trackDelegateCommit(c CommitAt) {
	if r.Kind == snapshotKind {
		r.history.delegated[0] = appendRecent(r.history.delegated[0], c)
	}
}

// resetCommitPositions runs when an operator accepts another database or an older history.
func (m *Machine) resetCommitPositions(r *resource) {
	if r.Kind == snapshotKind {
		r.history = commitHistory{HistoryRecord: HistoryRecord{RM: r.RM, Losses: r.history.Losses}}
		m.appendHistory(r, false)
	}
}

// detectLostCommits records a loss for commits that are missing from the listed history.
func (m *Machine) detectLostCommits(r *resource, e Swept) {
	if r.Kind != snapshotKind {
		return
	}
	f, timeline := &r.history, e.Position.Timeline
	changed := f.promoteDelegated(e)
	old, losses := f.Committed, f.Losses
	f.Committed, f.Losses = nil, nil
	for _, l := range losses {
		if l.Unread != "" && e.forksError() == "" {
			changed = true
			f.addLossIfMissing(l.Committed, e)
		} else {
			f.Losses = append(f.Losses, l)
		}
	}
	forced := false
	for _, at := range old {
		if at.Timeline >= timeline {
			f.Committed = append(f.Committed, at)
			continue
		}
		forced, f.Timeline = true, max(f.Timeline, timeline)
		f.addLossIfMissing(at, e)
	}
	if changed || forced {
		f.trimLast()
		m.appendHistory(r, forced)
	}
}

// promoteDelegated adds delegate commits to the history if they are old enough, or if a failover
// has lost their markers. It reports whether it added any.
func (f *commitHistory) promoteDelegated(e Swept) (raised bool) {
	recent := f.delegated
	f.delegated = [2][]CommitAt{}
	for age, commits := range recent {
		for _, c := range commits {
			hasFailedOver := c.At.Timeline < e.Position.Timeline
			switch {
			case hasFailedOver && slices.Contains(e.Markers, c.ID):
			case age == 0 && !hasFailedOver:
				f.delegated[1] = append(f.delegated[1], c)
			default:
				f.addCommit(c)
				raised = true
			}
		}
	}
	return raised
}

// addLossIfMissing adds a loss unless the listed history contains the committed position.
func (f *commitHistory) addLossIfMissing(committed txn.Position, e Swept) {
	l := Loss{Committed: committed, Unread: truncateReason(e.forksError())}
	for _, fork := range e.Forks {
		if fork.Timeline == committed.Timeline {
			l.Fork = fork.LSN
		}
	}
	if l.Fork >= committed.LSN {
		return
	}
	for _, c := range f.Last {
		if l.Unread == "" && c.At.Timeline == committed.Timeline && c.At.LSN > l.Fork {
			l.IDs = append(l.IDs, c.ID)
		}
	}
	// An old primary that keeps running may commit more. Keep the highest loss per timeline.
	f.Losses = slices.DeleteFunc(f.Losses, func(o Loss) bool {
		isSame := o.Committed.Timeline == committed.Timeline
		if isSame && committed.Before(o.Committed) {
			l = o
		}
		return isSame
	})
	if len(f.Losses) < MaxTimelines {
		f.Losses = append(f.Losses, l)
	}
}

// forksError returns the reason why a listing has no forks, or "".
func (e Swept) forksError() string {
	if e.Unread == "" && len(e.Forks) == 0 {
		return "the resource does not tell it; update its sidecar"
	}
	return e.Unread
}
