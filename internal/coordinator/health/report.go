package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// State is a coordinator's health. The values are Nagios exit codes.
type State int

// The states.
const (
	OK State = iota
	// Warning means that transactions continue, but an operator must act soon.
	Warning
	// Critical means that transactions are blocked or failing, or the databases disagree.
	Critical
	// Unknown means that no fault was found, but some checks could not run.
	Unknown
)

func stateNames() []string { return []string{"ok", "warning", "critical", "unknown"} }

// String returns the name of the state in JSON and metrics.
func (s State) String() string { return stateNames()[s] }

// MarshalText implements encoding.TextMarshaler.
func (s State) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText parses a state. An unrecognized name, as from a later version, becomes Unknown.
func (s *State) UnmarshalText(text []byte) error {
	*s = Unknown
	if i := slices.Index(stateNames(), string(text)); i >= 0 {
		*s = State(i)
	}
	return nil
}

// rank orders states from good to bad. A known fault is worse than an unknown state.
func (s State) rank() int { return [...]int{OK: 0, Unknown: 1, Warning: 2, Critical: 3}[s] }

// Alert is the kind of an incident. It is the name of a rule in deploy/prometheus, and of a section
// in docs/operations/runbooks.md.
type Alert string

// The kinds of incidents.
const (
	NoOwner             Alert = "GavelNoOwner"
	StandbyNotReady     Alert = "GavelStandbyNotReady"
	StandbyLost         Alert = "GavelStandbyLost"
	LogMissing          Alert = "GavelLogMissing"
	DiskFull            Alert = "GavelDiskFull"
	HeuristicOutcome    Alert = "GavelHeuristicOutcome"
	CommitsLost         Alert = "GavelCommitsLost"
	ResourceDown        Alert = "GavelResourceDown"
	ResourcePaused      Alert = "GavelResourcePaused"
	ManualAction        Alert = "GavelManualAction"
	InDoubtOld          Alert = "GavelInDoubtOld"
	SessionsBlocked     Alert = "GavelSessionsBlocked"
	PreparedSlots       Alert = "GavelPreparedSlots"
	Connections         Alert = "GavelConnections"
	TransactionsFailing Alert = "GavelTransactionsFailing"
	MessagesWaiting     Alert = "GavelMessagesWaiting"
	MessagesDead        Alert = "GavelMessagesDead"
	OtherLog            Alert = "GavelOtherLog"
	ForeignPrepared     Alert = "GavelForeignPrepared"
	KeysFull            Alert = "GavelKeysFull"
	FsyncSlow           Alert = "GavelFsyncSlow"
	CertificateExpires  Alert = "GavelCertificateExpires"
	HealthUnknown       Alert = "GavelHealthUnknown"
)

// Incident is one cause that needs an operator.
type Incident struct {
	Alert Alert `json:"alert"`
	State State `json:"state"`
	// Resources lists the affected resources.
	Resources []string `json:"resources,omitempty"`
	// Text is one sentence: what is wrong, since when, and whether data is safe. It contains no
	// text from databases or clients, except topic names and SQLSTATEs.
	Text string `json:"text"`
	// Since is when the incident began or, if that is unknown, when it was first detected.
	Since time.Time `json:"since"`
	// Command is the command to run next, split into arguments.
	Command []string `json:"command,omitempty"`
	// Transaction is the id of the oldest affected transaction, if any.
	Transaction string `json:"transaction_id,omitempty"`
	// Details lists the underlying errors and the consequences.
	Details []string `json:"details,omitempty"`
}

// Report is a coordinator's health, with summary statistics.
type Report struct {
	State State     `json:"state"`
	Role  Role      `json:"role"`
	At    time.Time `json:"at"`
	// Incidents is sorted by severity, worst first.
	Incidents []Incident `json:"incidents"`
	Running   int        `json:"running"`
	Traffic   Traffic    `json:"traffic"`
	Resources []Resource `json:"resources"`
	// Failures has the errors in the window of Traffic, most frequent first.
	Failures []Failure `json:"failures,omitempty"`
	// Advisories need an operator like Incidents, but do not affect State.
	Advisories []Incident `json:"advisories,omitempty"`
	// LostStandbys counts the standbys that left without an orderly stop, and were not replaced.
	LostStandbys int `json:"lost_standbys,omitempty"`
	// Standbys counts the standbys that are connected to this owner. It is nil if that is unknown.
	Standbys *int `json:"standbys,omitempty"`
}

// AddIncidents adds incidents, sorts them by severity, and sets r.State to the worst state.
func (r *Report) AddIncidents(more ...Incident) {
	r.Incidents = append(r.Incidents, more...)
	slices.SortStableFunc(r.Incidents, func(a, b Incident) int {
		return cmp.Compare(b.State.rank(), a.State.rank())
	})
	if len(r.Incidents) > 0 {
		r.State = r.Incidents[0].State
	}
}

// IsDeciding reports whether the process owns the log, and decides transactions.
func (r Report) IsDeciding() bool {
	return r.Role == RoleOwner &&
		!slices.ContainsFunc(r.Incidents, func(i Incident) bool { return i.Alert == NoOwner })
}

// Headline summarizes the report in a few words.
func (r Report) Headline() string {
	switch n := len(r.Incidents) + len(r.Advisories); {
	case r.State == OK && r.LostStandbys > 0:
		return "The owner is well, but " + describeLost(r.LostStandbys) + "."
	case n == 1:
		return "1 thing needs you."
	case n > 1:
		return fmt.Sprintf("%d things need you.", n)
	case r.Role == RoleStandby:
		return "This is a standby."
	case r.Role == RoleOwner && r.State == OK:
		return "All is well."
	}
	return "The state is not known."
}

// Redact returns the report for an unauthenticated client. It keeps only data that the metrics also
// expose: resource and topic names, SQLSTATEs, states, and counts.
func (r Report) Redact() Report {
	r.Incidents, r.Advisories = redactIncidents(r.Incidents), redactIncidents(r.Advisories)
	r.Resources = slices.Clone(r.Resources)
	for i := range r.Resources {
		r.Resources[i].Problem, r.Resources[i].Fix = "", ""
	}
	return r
}

func redactIncidents(all []Incident) []Incident {
	all = slices.Clone(all)
	for i := range all {
		all[i].Command, all[i].Transaction, all[i].Details = nil, "", nil
	}
	return all
}
