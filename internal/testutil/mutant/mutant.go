// Package mutant breaks one rule at a time, on purpose, so the tests can show that they would
// notice.
//
// The source of the product does not use it. Package integration/mutants builds copies that do: a
// process whose environment names a mutant in GAVEL_MUTANT behaves as if that one line had been
// written wrong. A new mutant is a constant here, an edit, and a row with its test.
package mutant

import "os"

// ID is the name of a mutant in the environment.
type ID string

var chosen = ID(os.Getenv("GAVEL_MUTANT"))

// On reports whether the environment names this mutant.
func On(id ID) bool { return chosen == id }
