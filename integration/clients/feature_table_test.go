//go:build integration || soak

package clients

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// featureRows names the behaviour that tests a feature at PostgreSQL, and then any behaviour that
// replaces it at MySQL.
var featureRows = map[string][]string{
	"Atomic commit":                   {"commits"},
	"Retries":                         {"retries"},
	"Plain commit":                    {"plain-commit"},
	"Read committed across databases": {"barrier-waits", "mysql-barrier-waits"},
	"Session locks":                   {"lock-token"},
	"Messages":                        {"publish"},
	"Groups":                          {"execute"},
	"Services over HTTP":              {"callee", "mysql-services"},
	"PgBouncer":                       {"pgbouncer"},
}

// listDatabases returns the databases at which the language runs one of the named behaviours.
func (l *language) listDatabases(names []string) string {
	runsAny := func(rows []behaviour) bool {
		return slices.ContainsFunc(rows, func(b behaviour) bool {
			return slices.Contains(names, b.name) &&
				slices.ContainsFunc(l.libraries, func(lib *library) bool { return lib.can(b) })
		})
	}
	refusesMySQL := func(lib *library) bool { return lib.refusals["mysql"] != "" }
	switch {
	case !runsAny(behaviours()):
		return "no"
	case slices.ContainsFunc(l.libraries, refusesMySQL) || !runsAny(mysqlContract()):
		return "PostgreSQL"
	}
	return "PostgreSQL, MySQL"
}

// TestFeatureTable compares the manual's table of features with the tables of behaviours.
func TestFeatureTable(t *testing.T) {
	page, err := os.ReadFile(root + "/docs/reference/features.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := regexp.MustCompile(`(?m)^\| (?:Feature|\[(.+)\]\(\S+\)) \| (.+) \|$`).
		FindAllStringSubmatch(string(page), -1)
	// The contract has no behaviour for these features.
	rows = slices.DeleteFunc(rows, func(row []string) bool {
		return row[1] == "Idempotency keys" || row[1] == "Snapshots and serializable"
	})
	if len(rows) != 1+len(featureRows) {
		t.Fatalf("got %d rows, want a header and %d features", len(rows), len(featureRows))
	}
	for _, l := range allLanguages {
		column := slices.Index(strings.Split(rows[0][2], " | "), l.title)
		if column < 0 {
			t.Fatalf("the table has no column for %s", l.title)
		}
		for _, row := range rows[1:] {
			got := strings.Split(row[2], " | ")[column]
			if want := l.listDatabases(featureRows[row[1]]); got != want {
				t.Errorf("%s in %s: the page says %q, want %q", row[1], l.title, got, want)
			}
		}
	}
}
