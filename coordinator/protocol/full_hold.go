package protocol

import (
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol/internal/readtracker"
	"github.com/gavel-tx/gavel/txn"
)

// This file has the machine's part of the hold under which an operator writes restore points.
// Package readtracker has the rules H1 to H7, in full_hold.go.

// StartHold requests a hold of all [Machine.HoldResources]. The reply has the token in Read. The
// machine retains Databases, and uses only their Resource, Identity and Timeline. Until is the
// caller's deadline, or zero.
type StartHold struct {
	Req       ReqID
	Databases []txn.Snapshot
	Until     Instant
}

// ConfirmHold ends a hold. A reply without an error proves that no transaction has been committed
// at only some of the databases since the token was issued.
type ConfirmHold struct {
	Req   ReqID
	Token string
}

func (e StartHold) step(m *Machine) {
	m.replyIfError(e.Req, m.reads.StartFull(m.readEnv(), readtracker.ReqID(e.Req), e.Databases,
		readtracker.Instant(e.Until)))
}

func (e ConfirmHold) step(m *Machine) {
	if err := m.reads.Confirm(m.readEnv(), e.Token); err != nil {
		m.replyIfError(e.Req, err)
		return
	}
	m.replyOrAwaitProof(Reply{Req: e.Req, Read: &Read{}}, true) // H7
}

// HoldResources returns the names of the PostgreSQL resources at which transactions can write.
func (m *Machine) HoldResources() (names []string) {
	for _, r := range m.resources {
		if r.Kind == snapshotKind && !r.readOnly && !r.unconfigured {
			names = append(names, r.Name)
		}
	}
	return names
}

func (s readSource) CheckFullHold(names []string) error {
	for _, name := range s.m.HoldResources() {
		refuse := func(reason txn.Reason, format string) error {
			return txn.Refusef(reason, "", format, name).At(name)
		}
		switch r := s.m.byName[name]; {
		case r.sweepCount == 0:
			// The resource may still turn out to be read-only, so it does not count as missing.
			return refuse(txn.ReasonNotReady, "the coordinator has not listed %q yet")
		case !slices.Contains(names, name):
			return refuse(txn.ReasonInvalid, "PostgreSQL resource %q is missing from the request")
		case r.history.newestTimeline() > r.furthestPosition.Timeline:
			// Only a commit has shown the new primary so far.
			return refuse(txn.ReasonNotReady, "%q has failed over, and has not been listed since")
		case s.m.state.hasOrders(r.RM), r.hasStuckSuspect(), s.m.hasHeuristicBranch(r.RM): // H6
			return refuse(txn.ReasonNotReady, "a prepared branch at %q waits for an operator")
		}
	}
	return nil
}

// hasStuckSuspect reports whether the last listing showed a branch that recovery cannot finish.
func (r *resource) hasStuckSuspect() bool {
	for _, s := range r.suspects {
		if s.label.isLeftToOperator() || s.label == 'W' {
			return true
		}
	}
	return false
}

// hasHeuristicBranch reports whether a heuristic transaction may have a prepared branch at rm.
func (m *Machine) hasHeuristicBranch(rm RM) bool {
	for _, t := range m.leftToOperator {
		for _, b := range t.branches {
			if b.rm == rm && b.missedListings < requiredMissedListings {
				return true
			}
		}
	}
	return false
}
