//go:build soak

package mutants

import "testing"

// TestEveryMutant has a subtest for each test of each mutant, with the name of the mutant.
func TestEveryMutant(t *testing.T) { checkKills(t, allKills()) }
