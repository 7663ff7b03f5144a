//go:build integration || soak

package clients

import (
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestJavaLocalSettings compares the transactions of Jdbi, jOOQ, Hibernate and Spring with the same
// programs on a plain pool, under row security.
func TestJavaLocalSettings(t *testing.T) {
	t.Parallel()
	s := newJTASuite(t)
	path := s.mappers(t)
	units := languages.Javac(t, root, path,
		s.home+"/client/src/test/java/io/github/gaveltx/AssignmentTest.java")
	s.mustRun(t, append(path, units), junit("-Dtestdata="+s.home+"/../testdata",
		"LocalSettingChecks", "io.github.gaveltx.AssignmentTest")...)
}

// mappers returns the class path of jtachecks/mappers.
func (s jtaSuite) mappers(t *testing.T) []string {
	t.Helper()
	path := slices.Concat(s.shop(t, "boot3"), languages.JavaLibraries(t, root, "boot3,mappers"))
	return append(path, languages.Javac(t, root, path, s.home+"/jtachecks/mappers"))
}
