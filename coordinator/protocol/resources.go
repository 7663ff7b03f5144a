package protocol

import (
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// resource is a registered resource manager.
type resource struct {
	ResourceRecord
	// durable means that the registration is durable. Until then the resource gets no branch.
	durable        bool
	waiters        []ReqID
	pendingRecords int
	// pending and reserved count the backlog. slots counts the branches by slotState.
	pending, reserved int
	slots             [slotKinds]int
	furthestPosition  txn.Position
	// recordedAt is when the position was last appended to the log.
	recordedAt Instant
	// suspects holds the listed branches that a sweep may have to finish or report.
	suspects map[txn.Name]suspect
	// sweep is the listing that is being evaluated, or nil.
	sweep *sweep
	// recentlyEnded holds the branches that were rolled back, or ended by an order, since the last
	// sweep. The next listing may be older than their end and still show them.
	recentlyEnded map[txn.Name]bool
	// unexplainedMarkers holds the markers that contradict the log and raised an alarm in this
	// epoch. A listing may omit some of them.
	unexplainedMarkers map[txn.ID]bool
	// The capabilities from Register. They are false until the first registration of this epoch.
	canOnePhase, canDelegate, hasEvidence, readOnly bool
	// refused: the last registration was refused, because of its identity or position.
	refused bool
	down    bool
	// held means that the last listing showed another identity, or a position that went backwards.
	held    bool
	history commitHistory
	// actionableBranches counts the branches of the last listing that need a commit or rollback.
	sweepCount, actionableBranches int
	// unconfigured: the resource is not configured in this epoch, and will not answer.
	unconfigured bool
	// cleanBelow is a sequence below which the last complete sweep found no branch.
	cleanBelow txn.Seq
	// hasDeferred: a message was Deferred since the last barrier.
	hasDeferred bool
}

// resources is indexed by RM-1.
type resources []*resource

// isUnavailable reports whether the resource is down or its responses cannot be trusted.
func (r *resource) isUnavailable() bool { return r.down || r.held || r.refused }

// currentEvidence returns the identity and the latest known position of the resource.
func (r *resource) currentEvidence() txn.Evidence {
	return txn.Evidence{Identity: r.Identity, Position: r.furthestPosition}
}

// suspect is a listed branch with its recovery label (see Judge) and the time when it got that
// label. A new label restarts the timer: a branch whose commit has just finished must appear in
// another listing before it counts as restored by a failover.
type suspect struct {
	label Label
	since Instant
	// reported: operators were notified.
	reported bool
	// proven: the branch was already proven committed. The listing may be older than the proof.
	proven bool
	// evidence comes from the listing.
	evidence txn.Evidence
}

func (m *Machine) addResource(r ResourceRecord) *resource {
	res := &resource{ResourceRecord: r, furthestPosition: r.Position,
		suspects:           map[txn.Name]suspect{},
		recentlyEnded:      map[txn.Name]bool{},
		unexplainedMarkers: map[txn.ID]bool{}, cleanBelow: m.state.Low}
	res.history.RM = r.RM
	if int(r.RM) <= len(m.state.histories) {
		res.history.HistoryRecord = m.state.histories[r.RM-1].clone()
	}
	m.resources = append(m.resources, res)
	m.byName[r.Name] = res
	return res
}

// registerResource records the identity of a resource. A different identity is then rejected.
func (m *Machine) registerResource(e Register) error {
	if err := validateResourceName("resource", e.Name); err != nil {
		return err
	}
	r := m.byName[e.Name]
	rec := ResourceRecord{Name: e.Name, Kind: e.Kind, Identity: e.Identity, Position: e.Position}
	switch {
	case r == nil && len(m.resources) == maxResources:
		return txn.Refusef(txn.ReasonOverloaded, "resource",
			"%d resources are registered, and %d is the limit", len(m.resources), maxResources)
	case r == nil:
		r = m.addResource(ResourceRecord{RM: RM(len(m.resources) + 1), Name: e.Name})
	case r.Identity != e.Identity && !e.Accept:
		return r.refuseIdentity("nothing was changed; check the URL of the resource; only if the "+
			"database was replaced on purpose, start the coordinator once with "+
			"--accept-identity "+e.Name,
			"its address leads to %s, and %s is registered under this name",
			e.Identity, r.Identity)
	case e.Position.Before(e.Floor) && !e.Accept:
		return r.refuseIdentity(
			"nothing was changed, and its prepared branches are held for an operator",
			"its history went backwards, from timeline %d position %X to timeline %d position %X: "+
				"a restored backup or an old primary", e.Floor.Timeline, e.Floor.LSN,
			e.Position.Timeline, e.Position.LSN)
	}
	if e.Accept {
		m.auditAcceptedIdentity(r, e)
	}
	rec.RM = r.RM
	r.canOnePhase, r.canDelegate, r.hasEvidence = e.OnePhase, e.Delegate, e.Evidence
	r.refused, r.readOnly = false, e.ReadOnly
	if r.Identity == e.Identity && !e.Accept {
		rec.Position = laterPosition(e.Position, r.furthestPosition)
	} else {
		r.durable = false
	}
	if r.durable && rec == r.ResourceRecord {
		m.reply(Reply{Req: e.Req})
		return nil
	}
	r.waiters = append(r.waiters, e.Req)
	r.furthestPosition = rec.Position
	m.appendResource(r, rec, true)
	return nil
}

func (m *Machine) appendResource(r *resource, rec ResourceRecord, forced bool) {
	r.ResourceRecord, r.recordedAt = rec, m.now
	r.pendingRecords++
	m.append(rec, forced)
}

// maxResources bounds the resources of one log.
const maxResources = 4096

func (m *Machine) onResourceDurable(rec ResourceRecord) {
	r := m.resources[rec.RM-1]
	if r.pendingRecords--; r.pendingRecords > 0 {
		return
	}
	r.durable = true
	for _, req := range r.waiters {
		m.reply(Reply{Req: req})
	}
	r.waiters = nil
}

// refuseIdentity refuses the server that answers at the address of a registered resource.
func (r *resource) refuseIdentity(effect, format string, args ...any) error {
	r.refused = true
	return &txn.Refusal{Reason: txn.Reason(txn.CauseIdentity), Field: "resource " + r.Name,
		Message: fmt.Sprintf(format, args...), Effect: effect}
}

func (m *Machine) setReachable(e Reached) {
	if r := m.byName[e.Name]; r != nil {
		r.down = !e.Up
	}
}

// usableResource returns the named resource if requests may use it, or else a refusal for field.
func (m *Machine) usableResource(field, name string) (*resource, error) {
	if err := validateResourceName(field, name); err != nil {
		return nil, err
	}
	refuse := func(reason txn.Reason, format string) (*resource, error) {
		return nil, txn.Refusef(reason, field, format, name).At(name)
	}
	switch r := m.byName[name]; {
	case r == nil || r.unconfigured:
		return refuse(txn.ReasonNoResource, "no resource %q is registered")
	case !r.durable:
		return refuse(txn.ReasonNotReady, "resource %q is being registered")
	case r.refused || r.held:
		return refuse(txn.ReasonNotReady, "the address of %q leads to another database than "+
			"the registered one, or its history went backwards")
	default:
		return r, nil
	}
}

// RM is the number of a registered resource, or zero.
func (m *Machine) RM(name string) RM {
	if r := m.byName[name]; r != nil {
		return r.RM
	}
	return 0
}

// Name is the name of a registered resource.
func (m *Machine) Name(rm RM) string { return m.resources[rm-1].Name }

// Registered reports whether transactions may name the resource.
func (m *Machine) Registered(name string) bool {
	r := m.byName[name]
	return r != nil && r.durable
}

// Unsettled describes the recovery work that remains at a resource, or returns "".
func (m *Machine) Unsettled(name string) string {
	r := m.byName[name]
	switch {
	case r == nil || !r.durable:
		return "not registered yet"
	case r.held:
		return "another database answers, or its history went backwards"
	case r.sweepCount == 0 || r.sweep != nil:
		return "not listed yet"
	case r.pending > 0:
		return fmt.Sprintf("decided branches that have yet to end: %d", r.pending)
	case m.state.hasOrders(r.RM):
		return "an operator's orders have yet to be carried out"
	case r.actionableBranches > 0:
		return fmt.Sprintf("branches of no running transaction that have yet to end: %d",
			r.actionableBranches)
	case m.isEndingRecovered(r.RM):
		return "a recovered transaction has yet to end"
	}
	return ""
}

// isEndingRecovered reports whether a transaction of an earlier epoch is decided, but still waits
// for a record or for its rollback at rm. None of its branches is pending then.
func (m *Machine) isEndingRecovered(rm RM) bool {
	for _, t := range m.live {
		isEnding := t.commitRecord == recordPending || t.aborting || t.state == txn.StateRollingBack
		if t.resumed && isEnding && t.hasBranch(rm, "") {
			return true
		}
	}
	// The state shows a decision as open until its END is durable.
	isRecovered := func(id txn.ID) bool { return id.Seq() < m.firstSeq }
	return slices.ContainsFunc(m.pendingEnds, isRecovered) ||
		slices.ContainsFunc(m.inflight, func(a Append) bool {
			end, isEnd := a.Record.(EndRecord)
			return isEnd && slices.ContainsFunc(end.IDs, isRecovered)
		})
}

// Configured sets the resources that this epoch can reach. Once the epoch has run for the whole
// retention period, other resources no longer delay the expiry of outcomes. If such a resource
// returns, its prepared branches need an operator. Call Configured before the first Step and after
// each change.
func (m *Machine) Configured(names []string) {
	for _, r := range m.resources {
		r.unconfigured = !slices.Contains(names, r.Name)
	}
}

// Branches is the number of branches at rm that have not ended.
func (m *Machine) Branches(rm RM) int {
	n := 0
	for _, t := range m.live {
		for i := range t.branches {
			if b := &t.branches[i]; b.rm == rm && (b.isOpen() || b.endRecordPending) {
				n++
			}
		}
	}
	return n
}

// Waits reports whether a branch waits for its resource to end it, or to report how it ended.
func (m *Machine) Waits(n txn.Name) bool {
	b := m.branchOf(n)
	return b != nil && b.backlog == backlogPending
}

// Seen returns the highest position that rm has reported.
func (m *Machine) Seen(rm RM) txn.Position {
	if rm < 1 || int(rm) > len(m.resources) {
		return txn.Position{}
	}
	return m.resources[rm-1].furthestPosition
}

// Pending is the number of branches at rm that wait for phase two.
func (m *Machine) Pending(rm RM) int { return m.resources[rm-1].pending }
