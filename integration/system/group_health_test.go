//go:build integration || soak

package system

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txn"
)

func readVerdict(t *testing.T, p *rig.Process) (report health.Report) {
	t.Helper()
	out := runGavel(t, "status", "-o=json", "--coordinator", p.GRPC, "--http", p.HTTP).out
	must(t, json.Unmarshal([]byte(out), &report))
	return report
}

// expectFailures sends a request several times, and wants the verdict to count each failure once.
func expectFailures(t *testing.T, p *rig.Process, req *executeRequest, resource, sqlState string) {
	t.Helper()
	const requests = 6
	conn := dialPatiently(t, p)
	for range requests {
		if _, err := conn.Execute(t.Context(), req); err == nil {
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
	t.Parallel()
	r := rig.New(t, rig.Config{Template: true, Schema: []string{groupSchema}})
	for _, isGroup := range []bool{false, true} {
		for i, name := range bankNames {
			t.Run(fmt.Sprint(name, "/group=", isGroup), func(t *testing.T) {
				roles, req := [2]string{rig.AppRole, rig.AppRole}, newPayment("", 1)
				roles[i], req.Group = "missing", isGroup
				var flags []string
				for k, d := range r.Databases {
					flags = append(flags, "--execute", d.Name+"="+d.AdminURL()+"&user="+roles[k])
				}
				p := startCoordinator(t, r, flags...)
				defer p.Kill()
				expectFailures(t, p, req, name, "28000")
				awaitLedgerUnlocked(t, r)
				must(t, p.Stop(t.Context()))
			})
		}
	}
}

func TestGroupedRequestIsCountedOnce(t *testing.T) {
	t.Parallel()
	t.Run("failed statement", func(t *testing.T) {
		req := newPayment("", 1)
		req.Statements[0] = newStatement("bank_b", "SELECT 1 / 0")
		_, p := startGroupCoordinator(t, nil)
		expectFailures(t, p, req, "bank_b", "22012")
	})
	t.Run("missing table of keys", func(t *testing.T) {
		r, p := startGroupCoordinator(t, nil)
		execSQL(t, r.Databases[0], "ALTER TABLE gavel.received RENAME TO hidden")
		expectFailures(t, p, newPayment("key", 1), "bank_a", "42P01")
	})
}

// A request can time out before it has met the lock, so the test sends requests until enough count.
func TestBlockedRequestsRaiseAnIncident(t *testing.T) {
	t.Parallel()
	r, p := startGroupCoordinator(t, nil)
	conn := dialPatiently(t, p)
	holder, err := pgx.Connect(t.Context(), r.Databases[1].AdminURL())
	must(t, err)
	defer holder.Close(t.Context())
	_, err = holder.Exec(t.Context(), "BEGIN; SELECT FROM acct FOR UPDATE")
	must(t, err)
	var got health.Report
	sent := 0
	testmain.Await(t, "the timeouts raise an incident", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		if _, err := conn.Execute(ctx, newPayment("", 1)); err == nil {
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
	t.Parallel()
	for _, isGroup := range []bool{false, true} {
		t.Run(fmt.Sprint("group=", isGroup), func(t *testing.T) {
			_, p := startGroupCoordinator(t, nil)
			conn := dialPatiently(t, p)
			const requests = 30
			rollBack := func(sql string, rows int64) {
				for i := range requests {
					req := newPayment("", 1)
					req.Group, req.Statements[i%2] = isGroup, newStatement(bankNames[1-i%2], sql)
					req.Statements[i%2].ExpectRows = &rows
					_, err := conn.Execute(t.Context(), req)
					e, ok := errors.AsType[*wire.OutcomeError](err)
					if !ok || e.Result.Cause != txn.CauseVotedNo || e.Result.SQLState != "" {
						t.Fatalf("%v, want a No vote without a SQLSTATE", err)
					}
				}
			}
			rollBack("UPDATE acct SET bal = 0 WHERE bal > 1000", 1)
			var got health.Report
			testmain.Await(t, "the rollbacks are counted", func() bool {
				got = readVerdict(t, p)
				return got.Running == 0 && got.Traffic.Canceled+got.Traffic.Failed >= requests
			})
			if len(got.Incidents) > 0 || len(got.Failures) > 0 || got.Traffic.Failed > 0 {
				t.Fatalf("the verdict is %+v", got)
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
