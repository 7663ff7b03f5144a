package server

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/internal/base/capability"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// ReportFailures implements the service.
func (s *Server) ReportFailures(
	ctx context.Context, r *gavelv1.ReportFailuresRequest,
) (*gavelv1.ReportFailuresResponse, error) {
	c, ok := s.coordinator.(capability.FailureCounter)
	if !ok {
		return nil, status.Error(codes.Unimplemented, "this coordinator counts no failures")
	}
	report, err := parseFailureReport(r)
	if err == nil {
		err = c.ReportFailures(ctx, report)
	}
	if err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.ReportFailuresResponse{}, nil
}

func parseFailureReport(r *gavelv1.ReportFailuresRequest) (txn.FailureReport, error) {
	report := txn.FailureReport{LocalCommits: r.GetLocalCommits()}
	if n := len(r.GetFailures()); n > txn.MaxFailures {
		return report, invalidField("failures", "must have at most %d entries (got %d)",
			txn.MaxFailures, n)
	}
	for i, f := range r.GetFailures() {
		switch {
		case !validSQLState(f.GetSqlstate()):
			return report, invalidField(fmt.Sprintf("failures[%d].sqlstate", i),
				"must be 5 characters of [0-9A-Z] (got %.16q)", f.GetSqlstate())
		case f.GetBegun() > f.GetCount():
			return report, invalidField(fmt.Sprintf("failures[%d].begun", i),
				"must be at most %d (got %d)", f.GetCount(), f.GetBegun())
		}
		report.Failures = append(report.Failures, txn.Failure{Resource: f.GetResource(),
			SQLState: f.GetSqlstate(), Count: f.GetCount(), Begun: f.GetBegun()})
	}
	return report, nil
}
