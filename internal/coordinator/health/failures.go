package health

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

const (
	// maxFailureKinds bounds the pairs of resource and SQLSTATE in a bucket and in a report.
	// Further failures are counted without their cause.
	maxFailureKinds = 16
	// recoveryGrace is how long failures still belong to an outage that has ended. Reports arrive
	// late, and pools must replace their connections.
	recoveryGrace = 5 * time.Second
)

// Failure counts the recent transactions that one kind of error at one resource has ended.
type Failure struct {
	Resource string `json:"resource"`
	SQLState string `json:"sqlstate,omitempty"`
	Count    int    `json:"count"`
}

// String names the resource and the error.
func (f Failure) String() string {
	if f.SQLState == "" {
		return f.Resource + ", no SQLSTATE (such as a failed connection or a timeout)"
	}
	text := f.Resource + ", SQLSTATE " + f.SQLState
	if name := describeSQLState(f.SQLState); name != "" {
		text += " (" + name + ")"
	}
	return text
}

// describeSQLState names a common code or its class, or returns "".
func describeSQLState(code string) string {
	names := map[string]string{
		"08": "connection failed", "22": "invalid data", "23": "constraint violated",
		"25006": "read-only database or transaction", "28": "login refused",
		"40": "conflict or deadlock", "42": "invalid statement or missing permission",
		"42501": "permission denied", "42703": "unknown column", "42P01": "unknown table",
		"53": "insufficient resources", "53100": "disk full", "53300": "too many connections",
		"55P03": "lock not available", "57": "server stopped or session terminated",
		"57014": "statement cancelled",
	}
	return cmp.Or(names[code], names[code[:min(2, len(code))]])
}

// isViolation reports whether an error enforces a rule of the application: a constraint, or an
// exception that a trigger or procedure raises. A missing value (23502) is usually a defect.
func isViolation(code string) bool {
	return strings.HasPrefix(code, "23") && code != "23502" || code == "P0001" || code == "45000"
}

// mainFailure returns the first failure that is not a violation, or else the first violation.
func mainFailure(all []Failure) Failure {
	return all[max(0, slices.IndexFunc(all, func(f Failure) bool {
		return !isViolation(f.SQLState)
	}))]
}

// bucket holds the counts of one bucketWidth. A count can be negative, because a report moves
// transactions that an earlier bucket has counted.
type bucket struct {
	Traffic

	failures [maxFailureKinds]Failure
	kinds    int
}

// mergeFailure adds f to its entry. It appends an entry only if the list has fewer than limit.
func mergeFailure(all []Failure, f Failure, limit int) []Failure {
	for i, one := range all {
		if one.Resource == f.Resource && one.SQLState == f.SQLState {
			all[i].Count += f.Count
			return all
		}
	}
	if len(all) < limit {
		return append(all, f)
	}
	return all
}

// AddReport counts the report of a client.
func (m *Meter) AddReport(now time.Time, r txn.FailureReport) {
	m.add(now, Traffic{LocalCommits: int(r.LocalCommits)})
	for _, f := range r.Failures {
		m.add(now, Traffic{Failed: int(f.Count), Canceled: -int(f.Begun)})
		m.addCause(now, Failure{f.Resource, f.SQLState, int(f.Count)})
	}
}

// ExplainRollback adds the cause of a rollback that [Meter.AddOutcome] has counted. isOwn marks a
// No vote that the application has asked for.
func (m *Meter) ExplainRollback(now time.Time, r txn.Result, isOwn bool) {
	switch {
	case r.Resource == "", r.Cause == txn.CauseNoSlot:
	case isOwn, r.Plan == txn.PlanDelegate && r.Cause == txn.CauseVotedNo && r.SQLState == "":
		// In the delegate plan, a client rolls back with No votes.
		m.add(now, Traffic{Failed: -1, Canceled: 1})
	case r.Cause == txn.CauseVotedNo && r.SQLState == txn.SerializationFailure:
		// The client usually retries a conflict, and reports the conflict if it gives up.
		m.add(now, Traffic{Failed: -1, Canceled: 1})
	default:
		m.addCause(now, Failure{r.Resource, r.SQLState, 1})
	}
}

// addCause records the cause of transactions that are counted as failed.
func (m *Meter) addCause(now time.Time, f Failure) {
	m.advanceBuckets(now)
	if isViolation(f.SQLState) {
		m.add(now, Traffic{Failed: -f.Count, Canceled: f.Count, Violations: f.Count})
	}
	b := &m.buckets[m.newest%maxBuckets]
	b.kinds = len(mergeFailure(b.failures[:b.kinds], f, maxFailureKinds))
}

// FillFacts sets f.Traffic and f.Failures. It reads f.Now and f.Resources.
func (m *Meter) FillFacts(f *Facts) {
	t, first := m.measureWindow(f.Now)
	var all []Failure
	recent := Traffic{Usual: t.Usual, HasUsual: t.HasUsual}
	for n := first; n <= m.newest; n++ {
		b := &m.buckets[n%maxBuckets]
		for _, one := range b.failures[:b.kinds] {
			all = mergeFailure(all, one, maxBuckets*maxFailureKinds)
		}
		age := f.Now.Sub(m.start) - time.Duration(n)*bucketWidth
		fromOutage := b.countOutageFailures(age, f.Resources)
		t.Explained += fromOutage
		if n >= m.newest-1 { // The newest bucket may have just begun.
			recent.addCounts(b.Traffic)
			recent.Failed -= b.Explained + fromOutage
		}
	}
	t.isStillFailing = recent.Failed >= minFailuresWithoutCommit && recent.isAbnormal()
	slices.SortStableFunc(all, func(a, b Failure) int { return cmp.Compare(b.Count, a.Count) })
	f.Traffic, f.Failures = t, all[:min(len(all), maxFailureKinds)]
}

// countOutageFailures counts the failures that belong to an outage that has ended. If a resource
// recovered after the bucket began, these are all failures that do not name another resource.
func (b *bucket) countOutageFailures(age time.Duration, resources []Resource) int {
	var recovered []string
	for _, r := range resources {
		if r.RecoveredFor > 0 && r.RecoveredFor <= age+recoveryGrace {
			recovered = append(recovered, r.Name)
		}
	}
	if len(recovered) == 0 {
		return 0
	}
	n := b.Failed - b.Explained
	for _, f := range b.failures[:b.kinds] {
		if !isViolation(f.SQLState) && !slices.Contains(recovered, f.Resource) {
			n -= f.Count
		}
	}
	return n
}
