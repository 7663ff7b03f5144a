package doctor

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/checkup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/scrape"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/threshold"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

const (
	subject = "coordinator"
	// overdueAge is how old a transaction is that should have ended: beyond every usual timeout.
	overdueAge = time.Minute
)

// checkCoordinator asks the coordinator what needs an operator. One that does not answer is a FAIL,
// unless the command line names only a log or resources: they can be checked before a coordinator
// exists.
func (o *options) checkCoordinator(
	ctx context.Context, now time.Time,
) (found []checkup.Finding, hasAnswered bool) {
	var notices []string
	var old, heuristic []txn.Result
	var resources []txn.ResourceInfo
	var resourcesErr error
	err := o.coordinator.Call(ctx, o.set.CallTimeout,
		func(ctx context.Context, c *remote.Client) (err error) {
			if notices, err = c.Notices(ctx); err != nil {
				return err
			}
			old, err = c.List(ctx, txn.ListRequest{OlderThan: overdueAge})
			if err != nil {
				return err
			}
			// A client may lack the permission for this list.
			resources, resourcesErr = c.Resources(ctx)
			heuristic, err = c.List(ctx, txn.ListRequest{
				States: []txn.State{txn.StateHeuristic}})
			return err
		})
	if err != nil {
		f := checkup.FromError(subject, err)
		f.Unreachable = exit.Classify(err).Code == exit.Unreachable
		if o.coordinatorOptional {
			f = checkup.Warn(subject, f.Fix, "%s", f.What)
		}
		return []checkup.Finding{f}, false
	}
	found = append(o.checkVerdict(ctx, now, notices),
		checkup.OK(subject, "%s answers", o.coordinator.Addr()))
	if err := o.coordinator.Skipped(); err != nil {
		f := checkup.FromError(subject, err)
		f.Unreachable = true
		found = append(found, f)
	}
	if resourcesErr != nil {
		found = append(found, checkup.Skip(subject, "", "the peak use of prepared slots and other "+
			"logs at the resources were not checked: %s", exit.Classify(resourcesErr).What))
	}
	for _, r := range resources {
		if r.PreparedLimit > 0 && r.PreparedPeak > 0 {
			found = append(found, checkPeakSlots(r))
		}
		if r.OtherLogs != "" {
			found = append(found,
				checkup.Warn(subject, checkup.SharedDatabaseFix, "%s", r.OtherLogs))
		}
	}
	found = append(found, checkOverdue(old, heuristic)...)
	if o.set.Data == "" && !o.coordinator.AsksReplicas() {
		found = append(found, o.checkRemoteDisk(ctx)...)
	}
	return found, true
}

// checkRemoteDisk reports what the coordinator has measured of its log's disk. If that is full, it
// has said so.
func (o *options) checkRemoteDisk(ctx context.Context) []checkup.Finding {
	c, err := scrape.ForTarget(o.coordinator, o.set.CallTimeout).FindOwner(ctx)
	if err != nil {
		// The error would say that no coordinator decides, but one has just answered.
		return []checkup.Finding{checkup.Skip("log", "name the HTTP address of the coordinator "+
			"with --http, or run gavel doctor with --data on its machine", "the disk was not "+
			"checked: the metrics of the active coordinator cannot be read over HTTP: %s",
			strings.TrimPrefix(exit.Classify(err).What, "no coordinator decides transactions: "))}
	}
	defer c.Close()
	var found []checkup.Finding
	left := int64(c.Metrics.Sum("gavel_log_disk_free_bytes"))
	if left > 0 && c.Metrics.Sum("gavel_log_room") == 1 {
		found = checkup.CheckDiskSpace("", txlog.Info{Bytes: txlog.DefaultSegmentSize}, left)
	}
	if left > 0 && len(found) == 0 {
		found = append(found, checkup.OK("log", "the disk has %s left", ui.FormatSize(left)))
	}
	took := func(q float64) time.Duration {
		return time.Duration(c.Metrics.Quantile(nil, "gavel_log_fsync_duration_seconds", q) * 1e9)
	}
	if c.Metrics.Sum("gavel_log_fsync_duration_seconds_count") > 0 {
		found = append(found, checkup.EvaluateSyncTime(took(0.5), "1 in 100 takes more than",
			took(0.99)))
	}
	return found
}

// checkPeakSlots reports the most prepared transactions that a server had at once.
func checkPeakSlots(r txn.ResourceInfo) checkup.Finding {
	share := (r.PreparedPeak*100 + r.PreparedLimit/2) / r.PreparedLimit
	what := fmt.Sprintf("%s: peak use %d of %d prepared slots (%d %%) in the last %v", r.Name,
		r.PreparedPeak, r.PreparedLimit, share, r.Watched.Round(time.Second))
	if share < threshold.SlotsPercent {
		return checkup.OK(subject, "%s", what)
	}
	fix := "raise the limit of prepared transactions at " + r.Name
	if r.Kind == resource.KindPostgres {
		fix = fmt.Sprintf("ALTER SYSTEM SET max_prepared_transactions = %d; -- in Patroni or at "+
			"a managed server, set max_prepared_transactions to %[1]d, in its parameters; "+
			"skip this if a higher value awaits a restart; "+
			"then restart, standby servers first: they must not have less", 2*r.PreparedLimit)
	}
	return checkup.Warn(subject, fix, "%s", what)
}

// checkOverdue reports transactions that should have ended.
func checkOverdue(old, heuristic []txn.Result) (found []checkup.Finding) {
	if n := len(heuristic); n > 0 {
		found = append(found, checkup.Fail(subject, "gavel tx ls --state HEURISTIC",
			"transactions that need manual action: %s", formatCount(n, n)))
	}
	left := 0
	for _, r := range old {
		if r.State != txn.StateHeuristic {
			left++
		}
	}
	if left > 0 {
		found = append(found, checkup.Warn(subject, "gavel tx ls --older-than 1m",
			"transactions that have run for more than a minute: %s", formatCount(left, len(old))))
	}
	return found
}

// formatCount formats a number that may be too small, because the list was full.
func formatCount(n, listed int) string {
	if listed >= txn.DefaultListLimit {
		return fmt.Sprintf("%d or more", n)
	}
	return strconv.Itoa(n)
}
