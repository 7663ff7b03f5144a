//go:build soak

package clients

import "testing"

func TestTextMutants(t *testing.T) {
	t.Parallel()
	w := newMixedWorld(t, "postgres-mariadb+markers")
	for l, mutants := range listTextMutants() {
		for _, m := range mutants {
			t.Run(m.behaviour+"/"+m.library, func(t *testing.T) { w.killMutant(t, l, m) })
		}
	}
}
