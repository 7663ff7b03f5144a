package console

import (
	"cmp"
	"net/http"
	"slices"

	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// overviewPage is the body of the first page.
type overviewPage struct {
	// Standby: another process owns the log.
	Standby bool
	// Silent: the coordinator does not answer, so there is only the verdict.
	Silent  bool
	Verdict verdictView
	Pace    throughput
	// Failures are the recent errors at resources.
	Failures []health.Failure
	// InDoubt counts the branches of this log that have stayed prepared.
	InDoubt   int
	Resources []txn.ResourceInfo
	// Causes has why the last transactions were rolled back, and Aborts how many those are.
	Causes []abortCause
	Aborts int
	// Oldest are the transactions that have run longest.
	Oldest []transactionRow
}

// abortCause sums up transactions that were rolled back for the same cause, with the same SQLSTATE.
type abortCause struct {
	Cause txn.Cause
	Count int
	// Last is the latest of them.
	Last transactionRow
}

const (
	// overviewRows is how many running transactions the overview lists, and abortSampleSize from
	// how many of the last ones it sums up the causes.
	overviewRows    = 5
	abortSampleSize = 100
)

func (c *Console) showOverview(r *http.Request) (view, error) {
	report := c.cfg.Health()
	o := overviewPage{Verdict: newVerdictView(report), Failures: report.Failures}
	v := view{Title: "Overview", Section: "Overview", Template: "overview"}
	if c.cfg.Site(r.Context()).Unopened != nil {
		v.Body = o
		return v, nil
	}
	running, err := c.listTransactions(r, listFilter{Size: overviewRows})
	o.Standby = wire.ReasonOf(err) == string(txn.ReasonStandby)
	if o.Silent = err != nil && !report.IsDeciding(); o.Standby || o.Silent {
		v.Body = o
		return v, nil
	}
	if err != nil {
		return v, err
	}
	if o.Resources, err = c.listResources(r); err != nil {
		return v, err
	}
	applyInDoubt(o.Resources, report)
	for _, one := range o.Resources {
		o.InDoubt += one.InDoubt
	}
	ended, err := c.listTransactions(r,
		listFilter{Finished: true, State: "ROLLED_BACK", Size: abortSampleSize})
	if err != nil {
		return v, err
	}
	o.Aborts, o.Causes = len(ended.Rows), groupAbortCauses(ended.Rows)
	now := c.rates.takeSample()
	o.Oldest, o.Pace = running.Rows, c.rates.computeThroughput(now, report)
	v.Body = o
	return v, nil
}

// groupAbortCauses counts why transactions were rolled back, the most frequent cause first. The
// rows are the newest first.
func groupAbortCauses(rows []transactionRow) []abortCause {
	var all []abortCause
	for _, t := range rows {
		i := slices.IndexFunc(all, func(c abortCause) bool {
			return c.Cause == t.Cause && c.Last.Resource == t.Resource &&
				c.Last.SQLState == t.SQLState &&
				(t.Cause != txn.CauseClient || c.Last.Reason == t.Reason)
		})
		if i < 0 {
			i, all = len(all), append(all, abortCause{Cause: t.Cause, Last: t})
		}
		all[i].Count++
	}
	slices.SortStableFunc(all, func(a, b abortCause) int { return cmp.Compare(b.Count, a.Count) })
	return all[:min(len(all), overviewRows)]
}

func (c *Console) listResources(r *http.Request) ([]txn.ResourceInfo, error) {
	if c.admin == nil {
		return nil, status.Convert(wire.Status(txn.Refusef(txn.ReasonInvalid, "",
			"this coordinator does not tell its resources"))).Err()
	}
	resp, err := c.admin.ListResources(r.Context(), &gavelv1.ListResourcesRequest{})
	if err != nil {
		return nil, err
	}
	return wire.DecodeResources(resp)
}
