package check

import (
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/internal/coordinator/health"
)

// matchingChecks names the checks that measure the same as an incident.
func matchingChecks() map[health.Alert]string {
	return map[health.Alert]string{health.DiskFull: "log_room", health.CommitsLost: "loss",
		health.HeuristicOutcome: "heuristic", health.ResourceDown: "up", health.InDoubtOld: "age",
		health.PreparedSlots: "used"}
}

// hasOwnLimits reports whether a flag sets a threshold of the check.
func (o *options) hasOwnLimits(check string) bool {
	return o.isSet("warn-"+check) || o.isSet("crit-"+check)
}

// addIncidents applies the coordinator's verdict to the checks. The worst status is then the state
// of the verdict, unless a flag sets other thresholds.
func (o *options) addIncidents(found []result, r health.Report) []result {
	for n := range found {
		one := &found[n]
		if one.Resource != "" && one.Status != statusOK && r.State != health.Critical &&
			!o.hasOwnLimits(one.Check) {
			one.Status = status(r.State)
		}
	}
	for _, i := range r.Incidents {
		if i.Alert == health.InDoubtOld && o.warnAge > health.WarnAge ||
			i.Alert == health.PreparedSlots && o.warnUsed > health.WarnSlots {
			continue
		}
		isMatched := false
		for n := range found {
			one := &found[n]
			if one.Check == matchingChecks()[i.Alert] &&
				(one.Resource == "" || slices.Contains(i.Resources, one.Resource)) {
				one.Status, one.Text, isMatched = max(one.Status, statusWarning), i.Text, true
				if !o.hasOwnLimits(one.Check) {
					one.Status = status(i.State)
				}
			}
		}
		if !isMatched {
			found = addIncident(found, i)
		}
	}
	return found
}

// addIncident adds a check that is named after the alert. Incidents with the same name and
// resources share one, since a metric must be unique; the worst one comes first.
func addIncident(found []result, i health.Incident) []result {
	one := result{Check: string(i.Alert), Resource: strings.Join(i.Resources, ","), Value: 1,
		Status: status(i.State), Text: i.Text}
	if slices.ContainsFunc(found, func(r result) bool {
		return r.Check == one.Check && r.Resource == one.Resource
	}) {
		return found
	}
	return append(found, one)
}
