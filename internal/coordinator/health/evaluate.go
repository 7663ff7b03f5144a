package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/internal/base/threshold"
)

// The alert thresholds. docs/reference/health.md documents them for operators.
const (
	// WarnAge and CriticalAge are thresholds for how long a branch stays prepared.
	WarnAge     = 30 * time.Second
	CriticalAge = time.Minute
	// WarnSlots and CriticalSlots are thresholds for a server's prepared slots in use, in percent.
	WarnSlots     = threshold.SlotsPercent
	CriticalSlots = 95

	maxMessageWait    = time.Minute
	maxForeignAge     = time.Hour
	maxKeysPercent    = 80
	certRenewalWindow = threshold.CertificateExpiry
)

// Evaluate returns a coordinator's health report. If the facts lack an incident's start time, it is
// taken from the previous report, which may be zero.
func Evaluate(f Facts, previous Report) Report {
	e := &evaluation{Facts: f, previous: previous.Incidents}
	e.checkLog()
	if f.Role == RoleOwner {
		// Check causes first, so their consequences can be attached to the same incident.
		e.checkAvailability()
		e.checkHeuristics()
		e.checkManualAction()
		e.checkDelegateWaits()
		e.checkWaiting()
		e.checkBlocking()
		e.checkSlots()
		e.checkConnections()
		e.checkTraffic()
		e.checkMessages()
		e.checkForeignActivity()
	}
	e.checkCertificates()
	r := Report{Role: f.Role, At: f.Now, Incidents: []Incident{}, Running: f.Running,
		Traffic: f.Traffic, Failures: f.Failures, Resources: append([]Resource{}, f.Resources...)}
	if f.Role == RoleOwner {
		r.LostStandbys, r.Advisories = len(f.LostStandbys), e.checkStandbys()
		r.Standbys = new(f.Standbys)
	} else {
		r.State = Unknown
	}
	r.AddIncidents(e.found...)
	return r
}

// evaluation collects the incidents of one call of Evaluate.
type evaluation struct {
	Facts

	previous, found []Incident
}

// unknownAge is the age of an incident whose start time is not in the facts.
const unknownAge time.Duration = 0

// addIncident sets an incident's start time and text, and records it. data describes data safety.
func (e *evaluation) addIncident(i Incident, age time.Duration, what, data string) {
	e.found = append(e.found, e.completeIncident(i, age, what, data))
}

func (e *evaluation) completeIncident(i Incident, age time.Duration, what, data string) Incident {
	word := "since"
	if i.Since = e.Now.Add(-age); age == unknownAge {
		word = "noticed"
		for _, p := range e.previous {
			if p.Alert == i.Alert && slices.Equal(p.Resources, i.Resources) {
				i.Since = p.Since
			}
		}
	}
	i.Text = fmt.Sprintf("%s (%s %s); %s.", what, word, formatSince(i.Since, e.Now), data)
	i.Command = e.addConfigFlag(i.Command)
	return i
}

// addConfigFlag adds the coordinator's flags to a command, if they include a configuration file.
func (e *evaluation) addConfigFlag(words []string) []string {
	if !slices.Contains(e.Flags, "--config") || slices.Contains(words, "--config") {
		return words
	}
	if end := slices.Index(words, "--"); end >= 0 {
		return slices.Insert(words, end, e.Flags...)
	}
	return append(words, e.Flags...)
}

// findCause returns an incident of one of the kinds, or nil. If resources are given, the incident
// must affect one of them or the whole coordinator. The result is valid until the next addIncident.
func (e *evaluation) findCause(resources []string, kinds ...Alert) *Incident {
	for i, one := range e.found {
		concerns := len(resources) == 0 || len(one.Resources) == 0 ||
			slices.ContainsFunc(resources, func(name string) bool {
				return slices.Contains(one.Resources, name)
			})
		if concerns && slices.Contains(kinds, one.Alert) {
			return &e.found[i]
		}
	}
	return nil
}

// maxDetails bounds the details of an incident.
const maxDetails = 10

func (i *Incident) addDetail(format string, args ...any) {
	switch {
	case len(i.Details) < maxDetails:
		i.Details = append(i.Details, fmt.Sprintf(format, args...))
	case len(i.Details) == maxDetails:
		i.Details = append(i.Details, "The command shows more.")
	}
}

func (i *Incident) addResource(name string) {
	if !slices.Contains(i.Resources, name) {
		i.Resources = append(i.Resources, name)
		slices.Sort(i.Resources)
	}
}

func command(words ...string) []string { return append([]string{"gavel"}, words...) }

// databaseCommand is a command that connects to the coordinator's databases.
func (e *evaluation) databaseCommand(words ...string) []string {
	return append(command(words...), e.Flags...)
}
