package explore

import (
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// auditing are worlds with an operator who rolls back what a client runs.
func auditing() []Scenario {
	return []Scenario{
		{Name: "an operator rolls back", Overruled: true,
			Resources: resources("ab", proves), Transactions: ofClient("a", "b"),
			Bounds: Bounds{Rollbacks: 2, Crashes: 1, Cancels: 1}},
	}
}

// Audited says which acts of operators about a transaction are on record, by the bits of their
// actions. The simulator keeps it too.
type Audited struct {
	// Written are handed to the log, and Durable are on the disk.
	Written, Durable uint64
}

// actOf is what an operator wants by a request, or zero.
func actOf(e protocol.Event) txn.AuditAction {
	switch e := e.(type) {
	case protocol.Rollback:
		if e.By != (txn.Operator{}) {
			return txn.AuditRollback
		}
	case protocol.Forget:
		return txn.AuditForget
	case protocol.Resolve:
		if !e.Request.DryRun {
			return txn.AuditResolve
		}
	}
	return 0
}

// Unrecorded reports whether the reply to a request tells of an act that a crash could still take
// from the record.
func (a Audited) Unrecorded(of protocol.Event) bool {
	act := actOf(of)
	return act != 0 && a.Written&^a.Durable&(1<<act) != 0
}

// checkAcknowledged holds the reply to an operator against the record.
func (w *world) checkAcknowledged(r request) {
	if e := w.entry(subject(r.event)); e != nil && !w.deposed && e.Unrecorded(r.event) {
		w.fail(LogBeforeSend, "an operator is told of the %s of %d, which is not on record",
			actOf(r.event), e.id.Seq())
	}
}

// checkRecord wants a restart to find every act that was durable.
func (w *world) checkRecord(s *protocol.State) {
	found := map[txn.ID]uint64{}
	for _, r := range s.AuditEntries() {
		found[r.ID] |= 1 << r.Action
	}
	for i := range w.entries {
		e := &w.entries[i]
		e.Written = e.Durable
		if lost := e.Durable &^ found[e.id]; lost != 0 {
			w.fail(AcknowledgedDurability, "acts of operators about %d are not on record any "+
				"longer: %b", e.id.Seq(), lost)
		}
	}
}
