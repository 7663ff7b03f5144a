//go:build integration || soak

package clients

import (
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

var _ = registerHelpers(&helperLanguage{name: "java", command: javaHelperCommand,
	libraries: []helperLibrary{
		// The DataSource that sets the tenant is above gavel's DataSource, and then below it.
		{name: "jdbc", has: []trait{hasConnections, hasAcquireEvents, hasConcurrency,
			lacksTaskContext, hasMySQL}},
		{name: "jdbc-tenant-pool", has: []trait{hasConnections, hasAcquireEvents}},
		{name: "jdbi", has: []trait{hasConnections, hasConcurrency, lacksTaskContext, hasMySQL}},
		{name: "jooq", has: []trait{hasBeginEvents, hasConcurrency, lacksTaskContext, hasMySQL}},
		{name: "hibernate", has: []trait{hasConcurrency, lacksTaskContext, hasMySQL}},
	}})

// javaHelperCommand runs all libraries in one JVM, on Spring Boot 4.
func javaHelperCommand(t *testing.T, tree, _ string) []string {
	t.Helper()
	home := tree + "/clients/java"
	boot3 := languages.JavaLibraries(t, root, "boot3")
	client := languages.Javac(t, root, boot3, home+"/client/src/main")
	starter := languages.Javac(t, root,
		slices.Concat([]string{client}, boot3, languages.JavaLibraries(t, root, "boot3,jta,web")),
		home+"/jta/src/main", home+"/starter/src/main")
	path := append([]string{client, starter, home + "/starter/src/main/resources",
		home + "/jta/src/main/resources"}, languages.JavaLibraries(t, root, "boot4,mappers")...)
	driver := languages.Javac(t, root, path, root+"/clients/java/driver/helpers")
	return append(languages.JVM(append(path, driver)...), "helpers.Main")
}
