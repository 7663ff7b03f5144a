package console

import (
	"net/url"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/txn"
)

// verdictView is the top of the overview.
type verdictView struct {
	Headline string
	IsWell   bool
	// Incidents are what needs an operator, the worst first.
	Incidents []incidentView
}

// incidentView is an incident with the pages that say more.
type incidentView struct {
	// ID keeps the details open when the page refreshes.
	ID            string
	Text, Command string
	Details       []string
	State         health.State
	// Link and LinkText lead to what it concerns, if a page shows that.
	Link, LinkText string
	Runbook        string
}

// Tone is the class of its colour.
func (i incidentView) Tone() string {
	if i.State == health.Critical {
		return "bad"
	}
	return "wait"
}

func newVerdictView(r health.Report) verdictView {
	v := verdictView{Headline: r.Headline(), IsWell: r.State == health.OK && len(r.Advisories) == 0}
	seen := map[string]int{}
	for _, i := range slices.Concat(r.Incidents, r.Advisories) {
		name := strings.ToLower(string(i.Alert))
		id := strings.Join(append([]string{name}, i.Resources...), "-")
		one := incidentView{ID: id + strings.Repeat("-again", seen[id]), Text: i.Text,
			Command: shellCommand(i.Command...), Details: i.Details,
			State: i.State, Runbook: "/console/docs/operations/runbooks#" + name}
		one.Link, one.LinkText = incidentLink(i)
		if i.Alert == health.TransactionsFailing && len(r.Failures) > 0 {
			one.Link, one.LinkText = "/console/#errors", "Show the errors"
		}
		seen[id]++
		v.Incidents = append(v.Incidents, one)
	}
	return v
}

func incidentLink(i health.Incident) (link, text string) {
	if i.Transaction != "" {
		return "/console/transactions/" + i.Transaction, "Show the transaction"
	}
	switch i.Alert {
	case health.ResourceDown, health.ResourcePaused, health.OtherLog, health.CommitsLost:
		return "/console/resources#" + url.PathEscape(i.Resources[0]), "Show the resource"
	case health.InDoubtOld, health.ManualAction, health.PreparedSlots, health.ForeignPrepared,
		health.SessionsBlocked:
		return "/console/in-doubt#at-" + url.PathEscape(i.Resources[0]), "Show the branches"
	case health.TransactionsFailing:
		return listFilter{Finished: true, State: "ROLLED_BACK"}.pageURL(), "Show the rollbacks"
	case health.StandbyLost:
		return "/console/coordinators", "Show the coordinators"
	case health.MessagesWaiting, health.MessagesDead:
		return "/console/messages", "Show the messages"
	}
	return "", ""
}

// applyInDoubt replaces the counts of all prepared branches by those of the verdict, which leaves
// out the branches of normal traffic.
func applyInDoubt(resources []txn.ResourceInfo, r health.Report) {
	for i := range resources {
		for _, one := range r.Resources {
			if one.Name == resources[i].Name {
				resources[i].InDoubt, resources[i].Oldest = one.InDoubt, one.Oldest
			}
		}
	}
}

// slotsClass is the colour of a resource's gauge.
func slotsClass(r txn.ResourceInfo) string {
	switch {
	case r.PreparedLimit == 0:
	case 100*r.Prepared >= health.CriticalSlots*r.PreparedLimit:
		return "bad"
	case 100*r.Prepared >= health.WarnSlots*r.PreparedLimit:
		return "wait"
	}
	return ""
}
