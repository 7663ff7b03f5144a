//go:build integration || soak

package clients

import (
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestJavaHelpers compares the transactions of JDBC, Jdbi, jOOQ, Hibernate and Spring with the same
// programs on a plain pool, under row security.
func TestJavaHelpers(t *testing.T) {
	t.Parallel()
	s := newJTASuite(t)
	_, err := s.w.admin[bankB].Exec(t.Context(), `CREATE ROLE guest; GRANT guest TO app;
		REVOKE SELECT ON pg_policy FROM PUBLIC; GRANT SELECT ON pg_policy TO app`)
	if err != nil {
		t.Fatal(err)
	}
	t.Run("boot3", func(t *testing.T) {
		path := s.mappers(t, "boot3")
		const units = "/client/src/test/java/io/github/gaveltx/"
		path = append(path, languages.Javac(t, root, path, s.home+units+"AssignmentTest.java",
			s.home+units+"EffectsTest.java"))
		s.mustRun(t, path, junit("-Dtestdata="+s.home+"/../testdata", "LocalSettingChecks",
			"HelperChecks", "io.github.gaveltx.AssignmentTest", "io.github.gaveltx.EffectsTest")...)
	})
	t.Run("boot4", func(t *testing.T) {
		s.mustRun(t, s.mappers(t, "boot4"), junit("LocalSettingChecks")...)
	})
}

// mappers returns the class path of jtachecks/mappers.
func (s jtaSuite) mappers(t *testing.T, boot string) []string {
	t.Helper()
	path := slices.Concat(s.shop(t, boot), languages.JavaLibraries(t, root, boot+",mappers"))
	path = append(path, slices.DeleteFunc(
		languages.JavaLibraries(t, root, "boot3,jta,web,wrappers,mappers"),
		func(jar string) bool { return !strings.Contains(jar, "datasource-proxy") })...)
	return append(path, languages.Javac(t, root, path, s.home+"/jtachecks/mappers"))
}
