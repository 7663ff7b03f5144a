//go:build integration || soak

package sim

import "testing"

// TestFixedWorlds plays the same worlds each time. In a run of the usual size every kind of fault
// happens.
func TestFixedWorlds(t *testing.T) {
	for _, b := range []batch{
		{first: *seedFlag, worlds: *bareFlag}, {full: true, first: *seedFlag, worlds: *fullFlag},
	} {
		o := b.played(t)
		if b.worlds < usualFull || !b.full && b.worlds < usualBare {
			continue
		}
		if missing := o.count.missing(b.full); len(missing) > 0 {
			t.Errorf("never happened: %q", missing)
		}
	}
}
