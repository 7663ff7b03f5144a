//go:build integration || soak

package groups

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/coordinator/health"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/proto/wire"
	"github.com/gavel-tx/gavel/txn"
)

func TestWrongRowCountRaisesNoIncident(t *testing.T) {
	for _, isGroup := range []bool{false, true} {
		t.Run(fmt.Sprint("group=", isGroup), func(t *testing.T) {
			p := startCoordinator(t)
			conn := dial(t, p)
			const requests = 30
			rollBack := func(sql string, rows int64) {
				for i := range requests {
					r := payment("", 1)
					r.Group, r.Statements[i%2] = isGroup, statement(names[1-i%2], sql)
					r.Statements[i%2].ExpectRows = &rows
					_, err := conn.Execute(t.Context(), r)
					e, ok := errors.AsType[*wire.OutcomeError](err)
					if !ok || e.Result.Cause != txn.CauseVotedNo || e.Result.SQLState != "" {
						t.Fatalf("%v, want a No vote without a SQLSTATE", err)
					}
				}
			}
			readVerdict := func() (r health.Report) {
				out := clitest.Run(t, "status", "-o=json", "--coordinator", p.GRPC,
					"--http", p.HTTP).Out
				must(t, json.Unmarshal([]byte(out), &r))
				return r
			}
			rollBack("UPDATE acct SET bal = 0 WHERE bal > 1000", 1)
			var r health.Report
			testmain.Await(t, "the rollbacks are counted", func() bool {
				r = readVerdict()
				return r.Running == 0 && r.Traffic.Canceled+r.Traffic.Failed >= requests
			})
			if len(r.Incidents) > 0 || len(r.Failures) > 0 || r.Traffic.Failed > 0 {
				t.Fatalf("the verdict is %+v", r)
			}
			// A result that is too large has no SQLSTATE either.
			rollBack(fmt.Sprintf("SELECT generate_series(0, %d)", wire.MaxResultRows),
				wire.MaxResultRows+1)
			testmain.Await(t, "other failures are counted", func() bool {
				return readVerdict().Traffic.Failed >= requests
			})
		})
	}
}
