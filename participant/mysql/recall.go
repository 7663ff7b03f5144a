package mysql

import (
	"cmp"
	"context"
	"math"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Recall implements participant.Historian. A branch's row commits with the branch and contains its
// name, so the results are valid even after a restore. If the row was pruned because the log no
// longer retains the transaction, the result is Gone.
//
// A promoted replica also answers for its former primary. Evidence then has the replica's identity.
func (r *Resource) Recall(
	ctx context.Context, b []participant.Branch,
) (findings []participant.Finding, err error) {
	err = r.shared.Use(ctx, func(s *session) error {
		findings, err = r.recallBranches(ctx, s, b)
		return err
	})
	return findings, err
}

var _ participant.Historian = (*Resource)(nil)

func (r *Resource) recallBranches(
	ctx context.Context, s *session, b []participant.Branch,
) ([]participant.Finding, error) {
	prepared, err := xabranch.Recover(ctx, s.Conn)
	if err != nil {
		return nil, err
	}
	place, err := r.connector.identifyServer(ctx, s)
	if err != nil {
		return nil, err
	}
	inquiries := make([]xabranch.Inquiry, len(b))
	for i := range b {
		inquiries[i] = xabranch.Inquiry{Name: b[i].Name, Evidence: b[i].Evidence}
		// Clear the position, or Standing would report Held for a restored server.
		inquiries[i].Evidence.Position = txn.Position{}
		if place.IsCopyOf(b[i].Evidence.Identity) {
			inquiries[i].Evidence.Identity = place.Identity
		}
	}
	if err := addRowNumbers(ctx, s, inquiries); err != nil {
		return nil, err
	}
	answers, err := xabranch.Standing(ctx, s.Conn, place, inquiries)
	if err != nil {
		return nil, err
	}
	findings := make([]participant.Finding, len(b))
	for i, a := range answers {
		findings[i] = participant.Finding{Standing: a.Standing, Reason: a.Reason}
		if inquiries[i].Evidence.Identity != b[i].Evidence.Identity {
			findings[i].Evidence.Identity = place.Identity
		}
		if _, listed := prepared.Names[b[i].Name]; listed {
			findings[i] = participant.Finding{Standing: txn.StandingPrepared}
		}
	}
	return findings, nil
}

// addRowNumbers completes the evidence of delegates, which the log records before their rows exist.
// Each committed branch had a row, so a missing row means that the commit is lost.
func addRowNumbers(ctx context.Context, s *session, inquiries []xabranch.Inquiry) error {
	names := make([]txn.Name, len(inquiries))
	for i, q := range inquiries {
		names[i] = q.Name
	}
	rows, err := xabranch.Rows(ctx, s.Conn, names, false)
	for i := range inquiries {
		if ev := &inquiries[i].Evidence; !ev.IsZero() && ev.XID == 0 {
			ev.XID = cmp.Or(rows[inquiries[i].Name].Number, math.MaxUint64)
		}
	}
	return err
}
