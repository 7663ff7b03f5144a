package sim

import (
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// by is who rolls back: for some transactions that is an operator in the place of the client.
func by(id txn.ID) txn.Operator {
	if id.Seq()%4 == 3 {
		return txn.Operator{Name: "ops"}
	}
	return txn.Operator{}
}

// checkAcknowledged holds the reply to an operator against the record of what operators do.
func (w *world) checkAcknowledged(of protocol.Event) {
	if e := w.ledger.entry(subject(of)); e != nil && e.Unrecorded(of) {
		w.fail(logBeforeSend, "an operator is told of an act about %d that is not on record",
			e.id.Seq())
	}
}

// checkRecord wants a restart to find every act that was durable, unless there were too many.
func (w *world) checkRecord(s *protocol.State) {
	found := map[txn.ID]uint64{}
	for _, r := range s.AuditEntries() {
		found[r.ID] |= 1 << r.Action
	}
	for _, e := range w.ledger.all {
		e.Written = e.Durable
		if e.Durable&^found[e.id] != 0 && len(s.AuditEntries()) < txn.MaxAuditEntries {
			w.fail(acknowledged, "an act of an operator about %d was durable, and the log has "+
				"lost it", e.id.Seq())
		}
	}
}
