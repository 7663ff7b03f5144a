// Package mutant breaks one rule at a time, on purpose, so the tests can show that they would
// notice.
//
// The source of the product does not use it. Package integration/mutants builds copies that do: a
// process whose environment names a mutant in GAVEL_MUTANT behaves as if that one line had been
// written wrong. That package also declares the mutants.
package mutant

import "os"

var chosen = os.Getenv("GAVEL_MUTANT")

// On reports whether the environment names this mutant.
func On(name string) bool { return chosen == name }
