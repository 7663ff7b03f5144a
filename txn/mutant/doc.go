// Package mutant lists the faults that gavel's own tests once planted. Its names and values are
// frozen, because they were released. Without the build tag mutants, [On] is false.
//
// Deprecated: gavel does not use this package, and it has no replacement for applications.
package mutant
