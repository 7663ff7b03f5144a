package diagnosis

import (
	"fmt"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// Facts help an operator to repair a transaction of which a branch ended against the decision.
type Facts struct {
	// Branches are those that may have changed data.
	Branches []BranchFacts
	// Unknown says what is not known and why, one sentence each.
	Unknown []string
}

// BranchFacts say how to find the changes of one branch.
type BranchFacts struct {
	txn.BranchFacts

	Resource string
	State    txn.BranchState
	// Prepared is when the branch was prepared, and Ended when the coordinator learned how it
	// ended. Each is zero if it is not known.
	Prepared, Ended time.Time
	// Query is SQL to run at the resource, which changes nothing. It is empty if there is none.
	Query string
	// Notes say what the query finds and what it cannot find, or where else to look.
	Notes []string
}

// Changes says in a word whether the resource has the changes of the branch.
func (b BranchFacts) Changes() string {
	switch b.State {
	case txn.BranchCommitted, txn.BranchHeuristicCommit:
		return "committed"
	case txn.BranchRolledBack, txn.BranchHeuristicRollback:
		return "missing"
	}
	return "unknown"
}

// FactsOf returns no branches unless one ended against the decision.
func FactsOf(d txn.Details) (f Facts) {
	for _, known := range d.Facts {
		i := slices.IndexFunc(d.Branches, func(b txn.BranchStatus) bool {
			return b.Branch == known.Branch
		})
		if i < 0 {
			continue
		}
		b := BranchFacts{BranchFacts: known, Resource: d.Branches[i].Resource,
			State: d.Branches[i].State}
		b.setTimes(d)
		if b.Changes() != "missing" && !d.Branches[i].Pending() {
			b.Query, b.Notes = searchFor(d.Branches[i], known)
		}
		f.Branches = append(f.Branches, b)
	}
	if len(f.Branches) > 0 {
		f.Unknown = listUnknown(d, f.Branches)
	}
	return f
}

func (b *BranchFacts) setTimes(d txn.Details) {
	isOpen := txn.BranchStatus{State: b.State}.Pending()
	for _, s := range d.Steps {
		if s.Branch != b.Branch || s.Running || d.Begun.IsZero() {
			continue
		}
		switch end := d.Begun.Add(s.Start + s.Took); {
		case s.Kind == txn.StepPrepare && s.Error == "":
			b.Prepared = end
		case s.Kind != txn.StepPrepare && s.Kind != txn.StepWork && !isOpen && end.After(b.Ended):
			b.Ended = end
		}
	}
}

func listUnknown(d txn.Details, branches []BranchFacts) []string {
	all := []string{"gavel does not record statements or rows. Only the application knows what " +
		"a rolled back branch would have changed."}
	if d.Recovered || len(d.Steps) == 0 {
		all = append(all, "The original times are lost: a coordinator keeps them only in memory.")
	}
	isRecovered := d.Recovered || d.Begun.IsZero()
	switch {
	case isRecovered && d.Plan == txn.PlanUnset:
		all = append(all, "A rollback has no record in the log, so the label, the client and the "+
			"branches that were rolled back may be missing here.")
	case d.Principal == "":
		all = append(all, "The client is not known: a coordinator records it only if it "+
			"separates its clients, as with --access.")
	}
	if isRecovered && d.Plan == txn.PlanDelegate {
		all = append(all, "The database that decided may be missing here, because the record of "+
			"the commit lists only the others. It has the changes if the decision was to commit.")
	}
	for _, b := range branches {
		if b.Evidence.XID == 0 {
			all = append(all, fmt.Sprintf("The coordinator has no transaction number of %s.",
				b.Resource))
		}
	}
	return all
}
