// Package mutants tests the tests. Each promise has a test that can falsify it, and each such test
// has a mutant: the product with one wrong line, which the test must notice, for the expected
// reason.
//
// To add a mutant, add one entry to the file of its area. Then write docs/internals/promises.md
// with
//
//	go test ./integration/mutants -run TestPage -rewrite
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
	// pkg is the folder of the test, and name its full name, which may be that of a subtest.
	pkg, name string
	// says is a part of the failure: the name of a checker, or a sentence.
	says string
}

const explorer = "integration/model/explore"

// world is a world of the explorer in which a checker notices the mutant.
func world(promise, name, checker string) test {
	return test{promise, explorer, "TestScenarios/" + name, checker + ": "}
}

// rule is a world of the explorer that shows the harm to users.
func rule(promise, name, checker string) test {
	return test{promise, explorer, "TestRules/" + name, checker + ": "}
}

func allMutants() []mutant {
	return slices.Concat(protocolMutants, coordinatorMutants, clientMutants, participantMutants,
		connectionMutants, releaseMutants,
		etcdlogMutants, witnessMutants, pglogMutants, fleetMutants, operationMutants, groupMutants,
		messageMutants, readMutants, isolationMutants, lockMutants, edgeMutants,
		guardMutants, serializableMutants, markMutants,
		adoptionMutants)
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

// kill is one test with the name of its mutant.
type kill struct {
	mutant string
	test
}

func allKills() (kills []kill) {
	for _, m := range allMutants() {
		for _, t := range m.tests {
			kills = append(kills, kill{m.name, t})
		}
	}
	return kills
}

// sampleKills returns the first mutant of each promise in each of a few packages. A package costs a
// build.
func sampleKills() (kills []kill) {
	packages := []string{explorer, "coordinator/protocol", "coordinator", "txlog", "txlog/etcdlog",
		"client", "client/internal/serializable", "participant/postgres/pgbranch"}
	taken := map[[2]string]bool{}
	for _, k := range allKills() {
		key := [2]string{k.promise, k.pkg}
		if slices.Contains(packages, k.pkg) && !taken[key] {
			kills, taken[key] = append(kills, k), true
		}
	}
	return kills
}
