//go:build soak

package clients

import (
	"slices"
	"testing"
)

// TestContract also compares the page of the libraries with its results.
func TestContract(t *testing.T) {
	t.Parallel()
	runBehaviours(t, (*library).can).checkPage(t)
}

// TestPlainContract checks that plain commit takes no protection from a transaction at two banks.
func TestPlainContract(t *testing.T) {
	t.Parallel()
	runBehaviours(t, func(l *library, b behaviour) bool {
		isSame := func(basic behaviour) bool { return basic.name == b.name }
		return l.can(b) && slices.ContainsFunc(basicBehaviours(), isSame)
	}, func(c *trial) { c.settings.PlainCommit = true })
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
