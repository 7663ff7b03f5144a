package remote

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// reportSink receives reports, and never answers.
type reportSink struct {
	gavelv1.UnimplementedTransactionServiceServer

	reports chan *gavelv1.ReportFailuresRequest
}

func (s *reportSink) ReportFailures(
	ctx context.Context, r *gavelv1.ReportFailuresRequest,
) (*gavelv1.ReportFailuresResponse, error) {
	s.reports <- r
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestReportsAreBatchedBoundedAndSentOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n network
		s := &reportSink{reports: make(chan *gavelv1.ReportFailuresRequest, 10)}
		defer n.serve(t, s)()
		c, closing := n.client(t), n.client(t)
		defer c.Close()
		report := func(c *Client, count int) {
			for i := range count {
				err := c.ReportFailures(t.Context(), txn.FailureReport{LocalCommits: 1,
					Failures: []txn.Failure{{Resource: fmt.Sprint(i % 100), Count: 1}}})
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		report(c, 1000)
		if r := <-s.reports; len(r.Failures) != txn.MaxFailures || r.Failures[0].Count != 10 {
			t.Errorf("first batch: %v", r)
		}
		report(c, 2)
		if r := <-s.reports; r.LocalCommits != 2 {
			t.Errorf("after a timeout: %v", r)
		}
		report(closing, 1)
		if err := closing.Close(); err != nil || len(s.reports) != 1 {
			t.Errorf("Close has sent %d reports: %v", len(s.reports), err)
		}
	})
}
