package health

import (
	"fmt"
	"strings"

	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/txn"
)

func (e *evaluation) checkAvailability() {
	for _, r := range e.Resources {
		i := Incident{Resources: []string{r.Name}, Command: e.databaseCommand("doctor")}
		switch {
		case r.IsReplaced:
			i.Alert, i.State, i.Details = ResourceDown, Critical, []string{r.Problem}
			i.Command = append(shell.AcceptIdentity(e.listReplaced()), e.Flags...)
			e.addIncident(i, r.DownFor, r.Name+" is not available, because it is another database",
				describeEffect(r, "no decision is lost")+"; "+shell.AcceptIdentityCondition)
		case r.Problem != "":
			i.Alert, i.State, i.Details = ResourceDown, Critical, []string{r.Problem}
			e.addIncident(i, r.DownFor, r.Name+" is not available", describeEffect(r,
				"no decision is lost, and its prepared branches are finished when it is back"))
		case r.Mode != txn.ResourceNormal:
			i.Alert, i.State = ResourcePaused, Warning
			i.Command = resourceCommand("resume", r.Name)
			e.addIncident(i, unknownAge, r.Name+" is "+r.Mode.String(),
				dataSafe+", but new transactions that use it are refused")
		case !r.Up:
			i.Alert, i.State = HealthUnknown, Unknown
			e.addIncident(i, unknownAge, r.Name+" has not answered yet",
				"no decision is lost, but its prepared branches are not known")
		}
	}
}

func (e *evaluation) listReplaced() (names []string) {
	for _, r := range e.Resources {
		if r.IsReplaced {
			names = append(names, r.Name)
		}
	}
	return names
}

// resourceCommand is a command about a resource, whose name may look like a flag.
func resourceCommand(verb, name string) []string {
	if strings.HasPrefix(name, "-") {
		return command("resource", verb, "--", name)
	}
	return command("resource", verb, name)
}

func (e *evaluation) checkSlots() {
	for _, r := range e.Resources {
		if !r.Up || r.Limit == 0 || 100*r.Prepared < WarnSlots*r.Limit {
			continue
		}
		what := fmt.Sprintf("%s uses %d of its %d slots for prepared transactions", r.Name,
			r.Prepared, r.Limit)
		cause := e.findCause([]string{r.Name}, NoOwner, ManualAction, InDoubtOld)
		if cause != nil && cause.State == Critical && 2*r.InDoubt > r.Prepared {
			cause.addDetail("%s.", what)
			continue
		}
		i := Incident{Alert: PreparedSlots, State: Warning, Resources: []string{r.Name},
			Command: e.databaseCommand("doctor", "--older-than", "1m")}
		if 100*r.Prepared >= CriticalSlots*r.Limit {
			i.State = Critical
		}
		if r.Foreign > 0 {
			i.addDetail("Prepared transactions of other programs or logs: %d.", r.Foreign)
		}
		e.addIncident(i, unknownAge, what, dataSafe+", but transactions that get no slot roll back")
	}
}

// checkForeignActivity reports other logs and programs that use the resources.
func (e *evaluation) checkForeignActivity() {
	logs := Incident{Alert: OtherLog, State: Warning, Command: e.databaseCommand("doctor")}
	for _, r := range e.Resources {
		name := []string{r.Name}
		switch {
		case !r.Up:
		case r.OtherLogs != "":
			logs.addResource(r.Name)
			logs.addDetail("%s", r.OtherLogs)
		case r.Foreign > 0 && r.ForeignFor >= maxForeignAge &&
			e.findCause(name, PreparedSlots, ManualAction) == nil:
			e.addIncident(Incident{Alert: ForeignPrepared, State: Warning, Resources: name,
				Command: e.databaseCommand("doctor", "--older-than", "1h")}, r.ForeignFor,
				r.Name+" has "+formatCount(r.Foreign, "prepared transaction",
					"prepared transactions")+" of other programs",
				dataSafe+", but locks stay and vacuum stops")
		}
	}
	if len(logs.Resources) > 0 {
		e.addIncident(logs, unknownAge, "A coordinator with another log works at "+
			formatNames(logs.Resources), "commits stay atomic, but locks, idempotency keys and "+
			"consistent reads are not shared")
	}
}
