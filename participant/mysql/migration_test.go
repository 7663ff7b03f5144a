//go:build integration || soak

package mysql_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/participant"
)

// migrationRisk is part of the warning that every MariaDB gets.
const migrationRisk = "can lose the committed rows"

func TestMigrationAdviceKeepsOtherFlags(t *testing.T) {
	const flag = "LOCK_ALTER_TABLE_COPY"
	root := connect(t, srv, "root", "bank")
	if onMySQL || strings.HasPrefix(root.ask("SELECT @@version"), "10.") {
		d, err := openResource(t, config(srv)).Describe(t.Context())
		if err != nil || strings.Contains(fmt.Sprint(d.Checks), flag) {
			t.Errorf("advice for a server without the flag: %+v, %v", d.Checks, err)
		}
		return
	}
	defer root.run("SET GLOBAL old_mode = DEFAULT")
	for before, want := range map[string]string{
		"":                                 flag,
		"NO_PROGRESS_INFO,UTF8_IS_UTF8MB3": "NO_PROGRESS_INFO,UTF8_IS_UTF8MB3," + flag,
	} {
		root.run("SET GLOBAL old_mode = '" + before + "'")
		fix := findMigrationFix(t)
		if got := root.ask("SELECT @@global.old_mode"); got != before {
			t.Errorf("Describe has changed old_mode to %q", got)
		}
		root.run(fix)
		got := root.ask("SELECT @@global.old_mode")
		if got != want || !strings.HasSuffix(fix, "configuration: old_mode = "+want) {
			t.Errorf("old_mode is %q, want %q after the advice:\n%s", got, want, fix)
		}
		if fix := findMigrationFix(t); strings.Contains(fix, flag) {
			t.Errorf("the flag is set, and still advised:\n%s", fix)
		}
	}
}

func findMigrationFix(t *testing.T) string {
	t.Helper()
	d, _ := describe(t, config(srv))
	for _, c := range d.Checks {
		if c.Level == participant.LevelWarn && strings.Contains(c.What, migrationRisk) {
			return c.Fix
		}
	}
	t.Fatalf("no warning about migrations in %+v", d.Checks)
	return ""
}
