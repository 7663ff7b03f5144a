package remote

import (
	"cmp"
	"context"
	"strconv"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// AuditEntries returns the audit log of operator actions, newest first.
func (c *Client) AuditEntries(
	ctx context.Context, r txn.AuditRequest,
) ([]txn.AuditEntry, error) {
	return callAdmin(ctx, c.retry, "list audit entries", func(
		ctx context.Context,
	) (all []txn.AuditEntry, err error) {
		limit := cmp.Or(r.Limit, txn.DefaultAuditLimit)
		for next := r; ; next.Below = all[len(all)-1].Number {
			next.Limit = limit - len(all)
			resp, err := c.admin.ListAuditEntries(ctx, auditRequest(next))
			if err != nil {
				return nil, err
			}
			for _, m := range resp.GetEntries() {
				e, err := wire.DecodeAuditEntry(m)
				if err != nil {
					return nil, &invalidResponse{err}
				}
				all = append(all, e)
			}
			if resp.GetNextPageToken() == "" || len(resp.GetEntries()) == 0 || len(all) >= limit {
				return all, nil
			}
		}
	})
}

func auditRequest(r txn.AuditRequest) *gavelv1.ListAuditEntriesRequest {
	m := &gavelv1.ListAuditEntriesRequest{PageSize: int32(r.Limit), Operator: r.Operator,
		Action: wire.EncodeAuditAction(r.Action), Resource: r.Resource}
	if r.Below != 0 {
		m.PageToken = strconv.FormatUint(r.Below, 10)
	}
	if !r.ID.IsZero() {
		m.TransactionId = r.ID.String()
	}
	return m
}
