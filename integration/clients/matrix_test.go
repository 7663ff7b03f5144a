//go:build integration || soak

package clients

import (
	"slices"
	"strings"
	"testing"
)

// libraryRows do not need a trait, but either branch on one, or pass through code that each library
// has for itself: its join, its errors, its commit and its savepoints.
var libraryRows = strings.Fields(`commits block-fails statement-fails error-ignored prepare-fails
	join-refuses isolation isolation-by-sql lock-table serializable-lock late-statement stray-commit
	stray-rollback nested-block aftermath barrier-fails barrier-refuses plain-commit late-join
	native-caught-error`)

// dependsOnLibrary reports whether a second library of a language can add anything to the row.
func (b behaviour) dependsOnLibrary() bool {
	return b.needs != "" || b.only != "" || slices.Contains(libraryRows, b.name)
}

// reduceMatrix keeps each row for the first chosen library of each language. The other libraries
// keep the rows that depend on the library.
func reduceMatrix(isChosen func(*library, behaviour) bool) func(*library, behaviour) bool {
	return func(l *library, b behaviour) bool {
		if !isChosen(l, b) || b.dependsOnLibrary() {
			return isChosen(l, b)
		}
		for _, language := range allLanguages {
			if i := slices.Index(language.libraries, l); i >= 0 {
				return !slices.ContainsFunc(language.libraries[:i],
					func(earlier *library) bool { return isChosen(earlier, b) })
			}
		}
		return true
	}
}

func TestReducedMatrixKeepsEachRowInEachLanguage(t *testing.T) {
	isChosen := reduceMatrix((*library).can)
	for _, b := range append(behaviours(), mysqlBehaviours()...) {
		for _, language := range allLanguages {
			able, chosen := 0, 0
			for _, l := range language.libraries {
				if l.can(b) {
					able++
				}
				if isChosen(l, b) {
					chosen++
				}
			}
			if !b.dependsOnLibrary() {
				able = min(able, 1)
			}
			if chosen != able {
				t.Errorf("%s runs with %d libraries of %s, want %d", b.name, chosen, language.name,
					able)
			}
		}
	}
	for _, name := range libraryRows {
		if _, found := findBehaviour(name); !found {
			t.Errorf("libraryRows names %s, which is no row", name)
		}
	}
}
