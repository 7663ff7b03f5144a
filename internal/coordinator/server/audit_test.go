package server

import (
	"context"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// audited has five entries.
type audited struct{ Operated }

func (audited) AuditEntries(_ context.Context, r txn.AuditRequest) (all []txn.AuditEntry, _ error) {
	for n := uint64(5); n > 0 && len(all) < r.Limit; n-- {
		if e := (txn.AuditEntry{Number: n, Action: txn.AuditRetry}); r.Selects(e) {
			all = append(all, e)
		}
	}
	return all, nil
}

// TestAuditPages: pages follow each other without a gap, and the last one says so.
func TestAuditPages(t *testing.T) {
	a := &Admin{coordinator: audited{}}
	r := &gavelv1.ListAuditEntriesRequest{PageSize: 2}
	for _, want := range []struct {
		entries int
		next    string
	}{{2, "4"}, {2, "2"}, {1, ""}} {
		got, err := a.ListAuditEntries(t.Context(), r)
		if err != nil || len(got.GetEntries()) != want.entries ||
			got.GetNextPageToken() != want.next {
			t.Fatalf("%v, %v, want %+v", got, err, want)
		}
		r.PageToken = got.GetNextPageToken()
	}
	for name, r := range map[string]*gavelv1.ListAuditEntriesRequest{
		"size": {PageSize: 1001}, "token": {PageToken: "x"}, "action": {Action: 99},
		"transaction": {TransactionId: "7"},
	} {
		if _, err := a.ListAuditEntries(t.Context(), r); status.Code(err) != codes.InvalidArgument {
			t.Errorf("a wrong %s: %v", name, err)
		}
	}
}

// TestReasonOfRollback: the record has the reason, and only the operator is taken from its end.
func TestReasonOfRollback(t *testing.T) {
	for _, c := range []struct{ reason, operator, want string }{
		{"stuck (see the log) (ann)", "ann", "stuck (see the log)"},
		{"stuck (see the log)", "ann", "stuck (see the log)"},
		{"stuck (see the log)", "", "stuck (see the log)"},
	} {
		if got := trimOperatorSuffix(c.reason, c.operator); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
