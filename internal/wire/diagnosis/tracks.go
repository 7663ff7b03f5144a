package diagnosis

import (
	"github.com/gavel-tx/gavel/txn"
)

// Track is one row of the timeline of a transaction.
type Track struct {
	// Branch is the zero value in the track of the log.
	Branch txn.BranchStatus
	// Name is that of the resource, or "log".
	Name string
	// Steps are in the order in which they began. Failed tries that follow each
	// other are one step.
	Steps []txn.Step
}

// Tracks arranges the steps of a transaction for a drawing. Each branch has a track, even without a
// step, and the log comes last if it has one. There are no tracks if no step is known.
func Tracks(d txn.Details) (all []Track) {
	if len(d.Steps) == 0 {
		return nil
	}
	for _, b := range d.Branches {
		all = append(all, Track{Branch: b, Name: b.Resource, Steps: stepsOf(d, b.Branch)})
	}
	if steps := stepsOf(d, 0); len(steps) > 0 {
		all = append(all, Track{Name: "log", Steps: steps})
	}
	return all
}

func stepsOf(d txn.Details, no txn.BranchNo) (all []txn.Step) {
	for _, s := range d.Steps {
		if s.Branch != no {
			continue
		}
		s.Took = max(s.Took, 0)
		if n := len(all); n > 0 && s.Error != "" && all[n-1].Error != "" &&
			all[n-1].Kind == s.Kind {
			sum := &all[n-1]
			sum.Took = max(sum.Took, s.Start+s.Took-sum.Start)
			sum.Tries, sum.Error = sum.Tries+s.Tries, s.Error
			continue
		}
		all = append(all, s)
	}
	return all
}
