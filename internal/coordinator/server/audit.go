package server

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/base/capability"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// Audited is a Coordinator that keeps an audit trail of operator actions.
type Audited interface {
	// AuditEntries returns operator actions, newest first.
	AuditEntries(context.Context, txn.AuditRequest) ([]txn.AuditEntry, error)
}

// trimOperatorSuffix returns a rollback reason as the operator typed it. The CLI appends the
// operator's name in parentheses, for the transaction's client.
func trimOperatorSuffix(reason, operator string) string {
	if at := strings.LastIndex(reason, " ("+operator); operator != "" && at >= 0 {
		return reason[:at]
	}
	return reason
}

// operatorContext validates name, and adds the operator and the reason to ctx for the audit trail.
func operatorContext(ctx context.Context, name, reason string) (context.Context, error) {
	if err := checkOperatorName(name); err != nil {
		return ctx, err
	}
	return txn.WithOperator(ctx, txn.Operator{Principal: describeCaller(ctx, ""), Name: name,
		Reason: wire.Cut(reason, txn.MaxReasonLen)}), nil
}

// WithOperator returns the context for an operator action outside the gRPC service, such as in the
// console. The audit entry then names the operator as it does for a gRPC call. The error is a
// *txn.Refusal if name is longer than 128 bytes.
func WithOperator(ctx context.Context, name, reason string) (context.Context, error) {
	return operatorContext(ctx, name, reason)
}

// RecordMessageChange implements the service.
func (a *Admin) RecordMessageChange(
	ctx context.Context, r *gavelv1.RecordMessageChangeRequest,
) (*gavelv1.RecordMessageChangeResponse, error) {
	c, err := requireCapability[capability.AuditWriter](a)
	if err != nil {
		return nil, err
	}
	managed, err := requireCapability[Managed](a)
	if err != nil {
		return nil, err
	}
	if ctx, err = operatorContext(ctx, r.GetOperator(), r.GetReason()); err == nil {
		err = recordMessageChange(ctx, c, managed, txn.AuditEntry{Resource: r.GetResource(),
			Action: wire.DecodeAuditAction(r.GetAction()), Before: r.GetBefore(),
			After: r.GetAfter()})
	}
	if err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.RecordMessageChangeResponse{}, nil
}

func recordMessageChange(
	ctx context.Context, c capability.AuditWriter, managed Managed, e txn.AuditEntry,
) error {
	if e.Action != txn.AuditRetryMessage && e.Action != txn.AuditDropMessage {
		return invalidField("action", "must be one of RETRY_MESSAGE, DROP_MESSAGE")
	}
	all, err := managed.Resources(ctx)
	if err != nil {
		return err
	}
	isNamed := func(r coordinator.ResourceStatus) bool { return r.Name == e.Resource }
	if !slices.ContainsFunc(all, isNamed) {
		return txn.Refusef(txn.ReasonNoResource, "resource", "no resource %.80q is configured",
			e.Resource)
	}
	return c.Audit(ctx, e)
}

// ListAuditEntries implements the service.
func (a *Admin) ListAuditEntries(
	ctx context.Context, r *gavelv1.ListAuditEntriesRequest,
) (*gavelv1.ListAuditEntriesResponse, error) {
	c, err := requireCapability[Audited](a)
	if err != nil {
		return nil, err
	}
	q, err := auditRequest(r)
	if err != nil {
		return nil, wire.Status(err)
	}
	// Request one extra entry to find out whether there is another page.
	wanted := q.Limit
	q.Limit = min(wanted+1, txn.MaxAuditEntries)
	found, err := c.AuditEntries(ctx, q)
	if err != nil {
		return nil, wire.Status(err)
	}
	answer, size := &gavelv1.ListAuditEntriesResponse{}, 0
	for i, e := range found {
		encoded := wire.EncodeAuditEntry(e)
		size += proto.Size(encoded)
		if i == wanted || size > wire.MaxListResponse {
			answer.NextPageToken = strconv.FormatUint(found[i-1].Number, 10)
			break
		}
		answer.Entries = append(answer.Entries, encoded)
	}
	return answer, nil
}

func auditRequest(r *gavelv1.ListAuditEntriesRequest) (q txn.AuditRequest, err error) {
	q = txn.AuditRequest{Limit: int(r.GetPageSize()), Operator: r.GetOperator(),
		Action: wire.DecodeAuditAction(r.GetAction()), Resource: r.GetResource()}
	switch {
	case q.Limit < 0 || q.Limit > txn.MaxAuditEntries:
		return q, invalidField("page_size", "must be between 0 and %d (got %d)",
			txn.MaxAuditEntries, q.Limit)
	case q.Limit == 0:
		q.Limit = txn.DefaultAuditLimit
	}
	if r.GetAction() != 0 && q.Action == 0 {
		return q, invalidField("action", "must be one of the values of AuditAction (got %d)",
			r.GetAction())
	}
	if r.GetTransactionId() != "" {
		if q.ID, err = parseID(r.GetTransactionId()); err != nil {
			return q, err
		}
	}
	if r.GetPageToken() != "" {
		q.Below, err = strconv.ParseUint(r.GetPageToken(), 10, 64)
		if err != nil || q.Below == 0 {
			return q, invalidField("page_token", "must be next_page_token of the page before "+
				"(got %.64q)", r.GetPageToken())
		}
	}
	return q, nil
}
