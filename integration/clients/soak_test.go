//go:build soak

package clients

import "testing"

// TestContract also compares the page of the libraries with its results.
func TestContract(t *testing.T) { runBehaviours(t, (*library).can).checkPage(t) }

func TestEveryMutant(t *testing.T) { killMutants(t, false) }

func TestLongStorm(t *testing.T) { storms(t, 2000, allLanguages...) }
