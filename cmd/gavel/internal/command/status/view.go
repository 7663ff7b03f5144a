package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/scrape"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
)

// maxResourceLines keeps the answer within ten lines while all is well.
const maxResourceLines = 5

func (a answer) write(io ui.IO, details bool) {
	w := io.Out
	hasFailed := func(p scrape.Process) bool {
		return !p.IsUnasked && (p.Error != "" || p.Role == health.RoleNone)
	}
	if a.State == health.OK && len(a.Advisories) == 0 &&
		slices.ContainsFunc(a.Coordinators, hasFailed) {
		// The owner misses no standby: the process stopped in order, or never reached this owner.
		fmt.Fprintln(w, "The owner is well, but not every listed coordinator is available.")
	} else {
		ui.WriteVerdict(io, a.Report, details)
	}
	line := func(title, text string) {
		fmt.Fprintf(w, "%-13s %s\n", title, ui.SanitizeLine(text))
	}
	fmt.Fprintln(w)
	line("coordinator", describeProcesses(a.Coordinators)+a.describeUnlistedStandbys())
	if a.Role != health.RoleOwner || len(a.Resources) == 0 {
		return
	}
	line("transactions", fmt.Sprintf("%s, %d running", ui.FormatRates(a.Traffic), a.Running))
	for i, f := range a.Failures {
		if details || i == 0 && a.State != health.OK {
			line("error", fmt.Sprintf("%s: %d in %.0f s", f, f.Count, a.Traffic.Seconds))
		}
	}
	line("messages", describeMessages(a.Resources))
	title := "resources"
	for _, text := range describeResources(a.Resources) {
		line(title, io.Suggest.InText(text))
		title = ""
	}
}

func describeProcesses(all []scrape.Process) string {
	texts := make([]string, len(all))
	for i, p := range all {
		switch {
		case p.IsUnasked:
			texts[i] = p.Address + " was not asked (check --http)"
		case p.Error != "":
			texts[i] = p.Address + " does not answer"
		case p.Role == health.RoleOwner:
			texts[i] = p.Address + " owns the log"
		case p.Role == health.RoleStandby:
			texts[i] = p.Address + " is a standby"
		default:
			texts[i] = p.Address + " cannot start"
		}
	}
	return strings.Join(texts, ", ")
}

// describeUnlistedStandbys counts the owner's standbys that the command has not asked. A settings
// file has the address of only one coordinator.
func (a answer) describeUnlistedStandbys() string {
	if a.Standbys == nil {
		return ""
	}
	n := *a.Standbys
	for _, p := range a.Coordinators {
		if p.Role == health.RoleStandby {
			n--
		}
	}
	switch {
	case n == 1:
		return ", 1 unlisted standby is connected"
	case n > 1:
		return fmt.Sprintf(", %d unlisted standbys are connected", n)
	}
	return ""
}

func describeMessages(resources []health.Resource) string {
	waiting, dead := 0, 0
	for _, r := range resources {
		for _, t := range r.Topics {
			waiting, dead = waiting+t.Waiting, dead+t.Dead
		}
	}
	text := fmt.Sprintf("%d waiting, %d dead", waiting, dead)
	if slices.ContainsFunc(resources, func(r health.Resource) bool { return !r.IsOutboxKnown }) {
		text += " at the resources that could be asked"
	}
	return text
}

// describeResources has those first that are down, and then those with most branches in doubt.
func describeResources(all []health.Resource) (lines []string) {
	all = slices.Clone(all)
	slices.SortStableFunc(all, func(a, b health.Resource) int {
		if a.Up != b.Up {
			return map[bool]int{true: 1, false: -1}[a.Up]
		}
		return cmp.Compare(b.InDoubt, a.InDoubt)
	})
	for i, r := range all {
		if i == maxResourceLines-1 && len(all) > maxResourceLines {
			return append(lines, fmt.Sprintf("and %d others: gavel resource ls", len(all)-i))
		}
		lines = append(lines, describeResource(r))
	}
	return lines
}

func describeResource(r health.Resource) string {
	switch {
	case !r.Up:
		return fmt.Sprintf("%s: not available, %d in doubt", r.Name, r.InDoubt)
	case r.Limit > 0:
		return fmt.Sprintf("%s: up, %d in doubt, %d of %d slots in use", r.Name, r.InDoubt,
			r.Prepared, r.Limit)
	}
	return fmt.Sprintf("%s: up, %d in doubt", r.Name, r.InDoubt)
}
