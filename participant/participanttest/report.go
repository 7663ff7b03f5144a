package participanttest

import (
	"fmt"
	"strings"
	"testing"
)

// Answer is the result of a case.
type Answer string

// The results of a case.
const (
	// Passed means that the resource did everything that the case demands.
	Passed Answer = "passed"
	// PassedInstead means that the resource lacks the trait and met the requirement Case.Instead.
	PassedInstead Answer = "passed without the trait"
	// NotAsked means that the case did not run because the resource lacks the trait.
	NotAsked Answer = "not asked"
	// Failed means that the case was run and failed.
	Failed Answer = "failed"
	// NotRun means that the flags of go test excluded the case.
	NotRun Answer = "not run"
)

// Result is a case with its result.
type Result struct {
	Case   string
	Answer Answer
}

// Report has the results of the suite for one adapter.
type Report struct {
	// Kind and Version describe the resource under test. They are empty if the case "describe" was
	// not run.
	Kind, Version string
	Traits        Traits
	// Owners reports whether the resource has branches that an adapter may not finish.
	Owners  bool
	Results []Result
}

// Complete reports whether every case that applies was run and passed.
func (r *Report) Complete() bool {
	for _, x := range r.Results {
		if x.Answer == Failed || x.Answer == NotRun {
			return false
		}
	}
	return true
}

// String returns the table of the results, one line for each case.
func (r *Report) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s: %s, shared %v, owners %v, one phase %v, delegate %v\n", r.Kind,
		r.Version, r.Traits.Proof, r.Traits.Shared, r.Owners, r.Traits.OnePhase, r.Traits.Delegate)
	for _, x := range r.Results {
		fmt.Fprintf(&b, "  %-50s %s\n", x.Case, x.Answer)
	}
	return b.String()
}

// Ask runs one case as a subtest and records the result. Suites such as servicetest use Ask to add
// their own cases.
func (r *Report) Ask(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	r.runCase(t, name, Passed, test)
}

func (r *Report) runCase(t *testing.T, name string, good Answer, test func(*testing.T)) {
	t.Helper()
	// t.Run also returns true for a subtest that the flags excluded.
	ran := false
	ok := t.Run(name, func(t *testing.T) {
		ran = true
		test(t)
	})
	answer := good
	switch {
	case !ran:
		answer = NotRun
	case !ok:
		answer = Failed
	}
	r.Results = append(r.Results, Result{name, answer})
}

func (h Harness) hasTrait(trait Trait) bool {
	switch trait {
	case TraitProof:
		return h.Traits.Proof != ProofNone
	case TraitOwners:
		return h.Foreign != nil
	case TraitShared:
		return h.Traits.Shared
	case TraitDecided:
		return !h.Traits.Undecided
	case TraitOnePhase:
		return h.Traits.OnePhase
	case TraitDelegate:
		return h.Traits.Delegate
	}
	return true
}
