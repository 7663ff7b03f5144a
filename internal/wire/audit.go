package wire

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

func auditActions() words[txn.AuditAction, gavelv1.AuditAction] {
	return upTo[txn.AuditAction](gavelv1.AuditAction_AUDIT_ACTION_UNSPECIFIED,
		gavelv1.AuditAction_AUDIT_ACTION_DROP_MESSAGE)
}

// EncodeAuditAction writes an action. Zero means any.
func EncodeAuditAction(a txn.AuditAction) gavelv1.AuditAction {
	return auditActions().toWire(a, gavelv1.AuditAction_AUDIT_ACTION_UNSPECIFIED)
}

// DecodeAuditAction reads an action; what it does not know is zero.
func DecodeAuditAction(a gavelv1.AuditAction) txn.AuditAction {
	return auditActions().fromWire(a, 0)
}

// EncodeAuditEntry writes an act of an operator.
func EncodeAuditEntry(e txn.AuditEntry) *gavelv1.AuditEntry {
	m := &gavelv1.AuditEntry{Number: e.Number, Time: timestamppb.New(time.Unix(0, e.Wall)),
		Action: EncodeAuditAction(e.Action), Principal: clean(e.By.Principal),
		Operator: clean(e.By.Name), Reason: clean(e.By.Reason), Resource: clean(e.Resource),
		Before: clean(e.Before), After: clean(e.After)}
	if !e.ID.IsZero() {
		m.TransactionId = e.ID.String()
	}
	return m
}

// DecodeAuditEntry reads an act of an operator.
func DecodeAuditEntry(m *gavelv1.AuditEntry) (txn.AuditEntry, error) {
	e := txn.AuditEntry{Number: m.GetNumber(), Wall: m.GetTime().AsTime().UnixNano(),
		Action: DecodeAuditAction(m.GetAction()),
		By: txn.Operator{Principal: m.GetPrincipal(), Name: m.GetOperator(),
			Reason: m.GetReason()},
		Resource: m.GetResource(), Before: m.GetBefore(), After: m.GetAfter()}
	if m.GetTransactionId() == "" {
		return e, nil
	}
	var err error
	e.ID, err = txn.ParseID(m.GetTransactionId())
	return e, err
}
