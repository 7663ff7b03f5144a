//go:build soak

package clients

import (
	"os"
	"slices"
	"testing"
)

// isMatrixReduced is set by make test-release. make soak runs each row with every library.
var isMatrixReduced = os.Getenv("GAVEL_REDUCED_MATRIX") != ""

func reduceIfAsked(isChosen func(*library, behaviour) bool) func(*library, behaviour) bool {
	if isMatrixReduced {
		return reduceMatrix(isChosen)
	}
	return isChosen
}

// TestContract also compares the page of the libraries with its results.
func TestContract(t *testing.T) {
	t.Parallel()
	isChosen := reduceIfAsked(func(l *library, b behaviour) bool {
		return l.can(b) && !slices.Contains(l.has, onlyMySQL)
	})
	runBehaviours(t, func(l *library, b behaviour) bool {
		// The page needs one row of each library for its version.
		isRepeat := isMatrixReduced && isSampled(l, b) && b.name != "commits"
		return isChosen(l, b) && !isRepeat
	}).checkPage(t)
}

// TestContractWithoutPlainCommit checks the basic rows with the option that turns plain commit off.
func TestContractWithoutPlainCommit(t *testing.T) {
	t.Parallel()
	newWorld(t).runRows(t, basicBehaviours(), reduceIfAsked((*library).can),
		func(c *trial) { c.settings.PlainCommit = false })
}

func TestEveryMutant(t *testing.T) {
	t.Parallel()
	for _, l := range allLanguages {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			killMutants(t, false, l)
		})
	}
}

func TestLongServiceStorm(t *testing.T) {
	t.Parallel()
	serviceStorm(t, 40, allLanguages...)
}

func TestLongStorm(t *testing.T) {
	t.Parallel()
	storms(t, 2000, allLanguages...)
}
