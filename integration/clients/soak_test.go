//go:build soak

package clients

import (
	"slices"
	"testing"
)

// TestContract also compares the page of the libraries with its results.
func TestContract(t *testing.T) { runBehaviours(t, (*library).can).checkPage(t) }

// TestPlainContract checks that plain commit takes no protection from a transaction at two banks.
func TestPlainContract(t *testing.T) {
	runBehaviours(t, func(l *library, b behaviour) bool {
		isSame := func(basic behaviour) bool { return basic.name == b.name }
		return l.can(b) && !l.copied && slices.ContainsFunc(basicBehaviours(), isSame)
	}, func(c *trial) { c.settings.PlainCommit = true })
}

func TestEveryMutant(t *testing.T) { killMutants(t, false) }

func TestLongServiceStorm(t *testing.T) { serviceStorm(t, 40, allLanguages...) }

func TestLongStorm(t *testing.T) { storms(t, 2000, allLanguages...) }
