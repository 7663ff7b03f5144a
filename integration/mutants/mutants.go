// Package mutants tests the tests. Each promise has a test that can falsify it, and each such test
// has a mutant: the product with one wrong line, which the test must notice, for the expected
// reason.
//
// A mutant earns its upkeep if its fault loses or corrupts data, blocks transactions, or grants
// access, or if it is the only mutant of a promise. To add a mutant, add one entry to the file of
// its area. The promises are listed in docs/internals/promises.md.
package mutants

import (
	"slices"
	"strconv"
	"strings"

	"github.com/gavel-tx/gavel/internal/testutil/overlay"
)

type mutant struct {
	// name selects the mutant in GAVEL_MUTANT, and fault describes what it does wrong.
	name, fault string
	edits       []edit
	tests       []test
}

// edit replaces a text that occurs exactly once in a file. One build holds the edits of all
// mutants, so the new text must behave as the old text unless mutant.On() is true. Edits must not
// overlap: mutants of the same text share one edit, which calls mutant.On("NAME") for each.
type edit struct{ file, before, after string }

// test is a test that must fail with the mutant.
type test struct {
	// promise is the promise that the mutant breaks first.
	promise string
	// name is the full name of a test or subtest, in any package. If several packages declare the
	// test, the name starts with the folder's base name, as in "pgxtx.TestCommit".
	name string
	// says is a part of the failure: the name of a checker, or a sentence.
	says string
}

// world is a world of the explorer in which a checker notices the mutant.
func world(promise, name, checker string) test {
	return test{promise, "explore.TestScenarios/" + name, checker + ": "}
}

// rule is a world of the explorer that shows the harm to users.
func rule(promise, name, checker string) test {
	return test{promise, "explore.TestRules/" + name, checker + ": "}
}

func allMutants() []mutant {
	return slices.Concat(protocolMutants, coordinatorMutants, clientMutants, participantMutants,
		connectionMutants, releaseMutants, grantMutants, mysqlDelegateMutants, mysqlSetupMutants,
		etcdlogMutants, witnessMutants, pglogMutants, fleetMutants, operationMutants, groupMutants,
		messageMutants, readMutants, isolationMutants, lockMutants, edgeMutants,
		guardMutants, serializableMutants, markMutants,
		failoverMutants, adoptionMutants, sessionMutants, restorePointMutants, moveMutants,
		ordinaryMutants, helperMutants)
}

// allEdits puts every mutant into the source.
func allEdits() overlay.Edits {
	edits := overlay.Edits{}
	for _, m := range allMutants() {
		for _, e := range m.edits {
			after := strings.ReplaceAll(e.after, "mutant.On()",
				"mutant.On("+strconv.Quote(m.name)+")")
			edits[e.file] = append(edits[e.file], overlay.Edit{e.before, after})
		}
	}
	return edits
}
