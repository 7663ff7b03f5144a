//go:build soak

package clients

import (
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestJavaSessionsAtMySQL runs the slow checks and the mutants of driver/sessionchecks.
func TestJavaSessionsAtMySQL(t *testing.T) {
	t.Parallel()
	w := newMixedWorld(t, "mariadb-mysql")
	t.Run("slow", func(t *testing.T) {
		checks := append(junit(".ReconnectChecks", ".StateChecks"), "--include-tag=soak")
		languages.Output(t, w.javaSessionChecks(t, checks)...)
	})
	const reconnect = "ReconnectChecks#"
	for _, m := range []struct{ class, old, new, check string }{
		{"Failover", "? hasAutoReconnect()", "? false", reconnect + "autoReconnectCommitsNoPart"},
		{"Guard", `equals("isValid")`, `equals("")`,
			reconnect + "failoverOfMariaDbCommitsNoPart"},
		{"MysqlBranch", "replayGuard.markSession();", "",
			reconnect + "replayRepeatsOnlyTheTransaction"},
		{"MysqlBranch", " || mayHaveReplayed(error)", "", reconnect + "failedReplayCommitsNoPart"},
		{"XaBranch", "preventReplay();", "", reconnect + "replayCommitsOnlyOnce"},
		{"OrdinaryBranch", "preventReplay();", "", reconnect + "replayCommitsOnlyOnce"},
		{"MysqlBranch", "texts.stream().noneMatch(MysqlText::mayReadLastResult)", "true",
			"StateChecks#statementsSeeThePreviousResult"},
		{"AttachedBranches", "Eviction.canReplace(branch.source)",
			"branch.source != branch.connection",
			"StateChecks#singleConnectionIsIdleAfterASlowCommit"},
	} {
		_, method, _ := strings.Cut(m.check, "#")
		t.Run(method, func(t *testing.T) {
			classes := compileJavaMutant(t, languages.JavaClient(t, root), m.class, m.old, m.new)
			line := w.javaSessionChecks(t, append(junit(), "--select-method="+m.check), classes)
			expectFailedCheck(t, line, method, m.old)
		})
	}
	t.Run("long-backup", func(t *testing.T) {
		row := behaviour{name: "long-backup", only: "jdbc",
			check: atProduct("mariadb", javaReturnsDuringBackup)}
		w.runRows(t, []behaviour{row}, (*library).can)
	})
}

// javaReturnsDuringBackup: the program continues, and its XA COMMIT still waits afterwards.
func javaReturnsDuringBackup(c *trial, bank string) {
	returned := make(chan struct{})
	tx := ignore(c.transferThen().within(time.Minute), c.call(func() { close(returned) }))
	c.attemptDuringBackup(tx, []string{bank}, func() { c.waitFor("the commit's return", returned) })
	c.expectChanges(-30, 30)
}
