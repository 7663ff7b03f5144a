//go:build integration || soak

package groups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/coordinator/health"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/proto/wire"
	"github.com/gavel-tx/gavel/txn"
)

func readVerdict(t *testing.T, p *child.Process) (r health.Report) {
	t.Helper()
	out := clitest.Run(t, "status", "-o=json", "--coordinator", p.GRPC, "--http", p.HTTP).Out
	must(t, json.Unmarshal([]byte(out), &r))
	return r
}

// expectFailures sends a request several times, and wants the verdict to count each failure once.
func expectFailures(t *testing.T, p *child.Process, r *request, resource, sqlState string) {
	t.Helper()
	const requests = 6
	conn := dial(t, p)
	for range requests {
		if _, err := conn.Execute(t.Context(), r); err == nil {
			t.Fatal("the request has committed")
		}
	}
	var got health.Report
	testmain.Await(t, "the transactions have ended", func() bool {
		got = readVerdict(t, p)
		return got.Running == 0 && got.Traffic.Failed >= requests
	})
	want := []health.Failure{{Resource: resource, SQLState: sqlState, Count: requests}}
	if got.State != health.Warning || got.Traffic.Failed != requests ||
		!slices.Equal(got.Failures, want) {
		t.Errorf("the verdict is %+v, want a warning about %v", got, want)
	}
}

func TestRejectedLoginIsCountedWithItsSQLState(t *testing.T) {
	for _, isGroup := range []bool{false, true} {
		for i, name := range names {
			t.Run(fmt.Sprint(name, "/group=", isGroup), func(t *testing.T) {
				roles, r := [2]string{"postgres", "postgres"}, payment("", 1)
				roles[i], r.Group = "missing", isGroup
				expectFailures(t, startCoordinatorAs(t, roles), r, name, "28000")
			})
		}
	}
}

func TestGroupedRequestIsCountedOnce(t *testing.T) {
	t.Run("failed statement", func(t *testing.T) {
		r := payment("", 1)
		r.Statements[0] = statement("bank_b", "SELECT 1 / 0")
		expectFailures(t, startCoordinator(t), r, "bank_b", "22012")
	})
	t.Run("missing table of keys", func(t *testing.T) {
		p := startCoordinator(t)
		testdb.Exec(t, servers[0], "postgres", "ALTER TABLE gavel.received RENAME TO hidden")
		defer testdb.Exec(t, servers[0], "postgres", "ALTER TABLE gavel.hidden RENAME TO received")
		expectFailures(t, p, payment("key", 1), "bank_a", "42P01")
	})
}

// A request can time out before it has met the lock, so the test sends requests until enough count.
func TestBlockedRequestsRaiseAnIncident(t *testing.T) {
	p := startCoordinator(t)
	conn := dial(t, p)
	holder, err := pgx.Connect(t.Context(), servers[1].DSN("postgres"))
	must(t, err)
	defer holder.Close(t.Context())
	_, err = holder.Exec(t.Context(), "BEGIN; SELECT FROM acct FOR UPDATE")
	must(t, err)
	var got health.Report
	sent := 0
	testmain.Await(t, "the timeouts raise an incident", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		if _, err := conn.Execute(ctx, payment("", 1)); err == nil {
			t.Fatal("the request has committed")
		}
		sent++
		got = readVerdict(t, p)
		return slices.ContainsFunc(got.Incidents, func(i health.Incident) bool {
			return i.Alert == health.TransactionsFailing
		})
	})
	if got.Traffic.Failed > sent || len(got.Failures) == 0 || got.Failures[0].Resource != "bank_b" {
		t.Errorf("the verdict after %d requests is %+v", sent, got)
	}
}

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
			rollBack("UPDATE acct SET bal = 0 WHERE bal > 1000", 1)
			var r health.Report
			testmain.Await(t, "the rollbacks are counted", func() bool {
				r = readVerdict(t, p)
				return r.Running == 0 && r.Traffic.Canceled+r.Traffic.Failed >= requests
			})
			if len(r.Incidents) > 0 || len(r.Failures) > 0 || r.Traffic.Failed > 0 {
				t.Fatalf("the verdict is %+v", r)
			}
			// A result that is too large has no SQLSTATE either.
			rollBack(fmt.Sprintf("SELECT generate_series(0, %d)", wire.MaxResultRows),
				wire.MaxResultRows+1)
			testmain.Await(t, "other failures are counted", func() bool {
				return readVerdict(t, p).Traffic.Failed >= requests
			})
		})
	}
}
