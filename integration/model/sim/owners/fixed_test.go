//go:build integration || soak

package owners

import "testing"

// TestFixedWorlds plays the same worlds each time. In a run of the usual size every kind of fault
// happens.
func TestFixedWorlds(t *testing.T) {
	o := played(t, *seedFlag, *worldsFlag)
	if missing := o.tally.missing(); *worldsFlag >= usual && len(missing) > 0 {
		t.Errorf("never happened: %q", missing)
	}
}

func TestWorldsWithAdoption(t *testing.T) {
	o := played(t, withAdoption+*seedFlag, *worldsFlag/10)
	for k := copyRefused; k < kinds && *worldsFlag >= usual; k++ {
		if o.tally[k] == 0 {
			t.Errorf("never happened: %s", k)
		}
	}
}
