package doctor

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/checkup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/scrape"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
)

// checkVerdict reports the verdict of gavel status, with one finding for each incident.
//
// A critical verdict describes the same faults as the coordinator's notices. But the verdict may be
// unreadable or redacted. The notices are then shown unchanged.
func (o *options) checkVerdict(
	ctx context.Context, now time.Time, notices []string,
) (found []checkup.Finding) {
	report, err := o.readVerdict(ctx, now)
	switch {
	case err != nil:
		found = append(found, checkup.Skip(subject, "name the HTTP address of the active "+
			"coordinator with --http", "the verdict was not read: %s", exit.Classify(err).What))
	case report.State == health.OK && len(report.Advisories) == 0:
		found = append(found, checkup.OK(subject, "its verdict has no incident"))
	}
	for _, i := range slices.Concat(report.Incidents, report.Advisories) {
		found = append(found, o.describeIncident(report, i))
	}
	found = append(found, o.checkStandbys(report)...)
	if report.State == health.Critical && !slices.ContainsFunc(report.Incidents, isRedacted) {
		return found
	}
	for _, n := range notices {
		found = append(found, checkup.Fail(subject,
			"follow the advice above, or run gavel doctor on the coordinator's machine", "%s", n))
	}
	return found
}

// readVerdict returns the verdict of the log's owner.
func (o *options) readVerdict(ctx context.Context, now time.Time) (health.Report, error) {
	report, asked, err := scrape.ForTarget(o.coordinator, o.set.CallTimeout).
		Verdict(ctx, now)
	if err != nil {
		return health.Report{}, err
	}
	if report.Role == health.RoleOwner {
		return report, nil
	}
	why := make([]string, len(asked))
	for i, p := range asked {
		why[i] = p.Address + ": " + cmp.Or(p.Error, "this coordinator does not own the log")
	}
	return health.Report{}, errors.New(strings.Join(why, "; "))
}

// isRedacted reports whether the coordinator has withheld the incident's command and details.
func isRedacted(i health.Incident) bool { return len(i.Command) == 0 }

func (o *options) describeIncident(r health.Report, i health.Incident) checkup.Finding {
	what, fix := i.Text, o.findFix(r, i)
	if len(i.Details) > 0 {
		what += " Details: " + strings.Join(strings.Fields(i.Details[0]), " ")
	}
	switch i.State {
	case health.Critical:
		return checkup.Fail(subject, fix, "%s", what)
	case health.Warning:
		return checkup.Warn(subject, fix, "%s", what)
	default:
		return checkup.Skip(subject, fix, "%s", what)
	}
}

// findFix returns the incident's command, or another next step if that command is gavel doctor.
func (o *options) findFix(r health.Report, i health.Incident) string {
	if len(i.Command) > 1 && i.Command[1] != "doctor" {
		return ui.ShellJoin(i.Command...)
	}
	at := slices.IndexFunc(r.Resources, func(one health.Resource) bool {
		return slices.Contains(i.Resources, one.Name)
	})
	if at < 0 || isRedacted(i) {
		return "follow the runbook: docs/operations/runbooks.md#" + strings.ToLower(string(i.Alert))
	}
	switch one := r.Resources[at]; {
	case i.Alert == health.CommitsLost:
		return core.LossRepair(one.Name)
	case i.Alert == health.ResourceDown && one.Fix != "":
		return one.Fix
	case o.set.Resource[one.Name] != "":
		return "follow the advice above, or the findings about " + one.Name
	default:
		return "to check the database, repeat this with the coordinator's --config, or its " +
			"--resource " + one.Name + "=URL"
	}
}
