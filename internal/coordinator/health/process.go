package health

import (
	"cmp"
	"fmt"
)

// dataSafe starts the data safety clause of an incident that loses no data.
const dataSafe = "data is safe"

func (e *evaluation) checkLog() {
	doctor := e.databaseCommand("doctor")
	if e.NoAnswer != "" {
		e.addIncident(Incident{Alert: NoOwner, State: Critical, Command: doctor,
			Details: []string{e.NoAnswer}}, unknownAge, "No coordinator answers", "decisions stay "+
			"in the log, and prepared branches keep their locks until one runs")
		return
	}
	if e.Log.Stopped != "" || e.Role == RoleNone {
		why := cmp.Or(e.Log.Stopped, "the process has not opened its log")
		e.addIncident(Incident{Alert: NoOwner, State: Critical, Command: doctor,
			Details: []string{why}},
			e.Log.StoppedFor, "No coordinator decides transactions", "decisions stay in the "+
				"log, and prepared branches keep their locks")
	}
	if e.IsDraining && e.Role == RoleOwner {
		e.addIncident(Incident{Alert: HealthUnknown, State: Unknown, Command: command("tx", "ls")},
			unknownAge, "This coordinator is shutting down",
			dataSafe+", but it refuses new transactions")
	}
	if e.Log.Unreadable != "" {
		e.addIncident(Incident{Alert: StandbyNotReady, State: Warning, Command: doctor,
			Details: []string{e.Log.Unreadable}}, unknownAge, "This standby cannot read the log",
			dataSafe+", but this process cannot take over")
	}
	if e.Log.Missing != "" {
		e.addIncident(Incident{Alert: LogMissing, State: Critical, Command: doctor,
			Details: []string{e.Log.Missing}}, unknownAge,
			"The log's directory was deleted or moved",
			"data is not safe: a crash now loses the decisions that are not applied yet, so "+
				"new transactions are refused")
	}
	if e.Log.Full != "" {
		e.addIncident(Incident{Alert: DiskFull, State: Critical, Command: doctor,
			Details: []string{e.Log.Full}}, unknownAge, "The log has no room",
			dataSafe+", but new transactions are refused")
	}
	switch l := e.Log; {
	case l.KeyFault != "":
		e.addIncident(Incident{Alert: KeysFull, State: Critical, Command: doctor,
			Details: []string{l.KeyFault}}, unknownAge, "Idempotency keys cannot be looked up",
			dataSafe+", but transactions with a key are refused")
	case l.MaxKeys > 0 && 100*l.Keys >= maxKeysPercent*l.MaxKeys:
		e.addIncident(Incident{Alert: KeysFull, State: Warning, Command: doctor}, unknownAge,
			fmt.Sprintf("The log retains %d of at most %d idempotency keys", l.Keys, l.MaxKeys),
			dataSafe+", but beyond the limit transactions with a key are refused")
	}
}

func (e *evaluation) checkCertificates() {
	for _, c := range e.Certificates {
		i := Incident{Alert: CertificateExpires, Command: e.databaseCommand("doctor")}
		switch left := c.Expiry.Sub(e.Now); {
		case left < 0:
			i.State = Critical
			e.addIncident(i, -left, "The certificate of "+c.Setting+" has expired",
				dataSafe+", but new connections are refused")
		case left < certRenewalWindow:
			i.State = Warning
			e.addIncident(i, certRenewalWindow-left, "The certificate of "+c.Setting+" expires in "+
				formatDuration(left), dataSafe+", but new connections will then be refused")
		}
	}
}
