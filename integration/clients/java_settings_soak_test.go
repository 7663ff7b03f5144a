//go:build soak

package clients

import (
	"strings"
	"testing"
)

// TestJavaWithIncompatibleHibernate makes each use of Hibernate's internal classes fail to link.
// The sessions must work with Hibernate's own coordinator.
func TestJavaWithIncompatibleHibernate(t *testing.T) {
	t.Parallel()
	s := newJTASuite(t)
	path := s.mappers(t)
	for name, line := range map[string]string{
		"builder": "this.platform = platform;",
		"session": "var listeners = session.getEventListenerManager();",
	} {
		t.Run(name, func(t *testing.T) {
			classes := compileJavaMutant(t, path, "jta/SessionCoordinator", line,
				line+" if (true) throw new NoSuchMethodError();")
			out, err := s.run(t, append([]string{classes}, path...), append(junit(),
				"--select-method=checks.LocalSettingChecks#secondJpaManagerKeepsItsSettings")...)
			if err != nil || !strings.Contains(out, "in this version of Hibernate") {
				t.Errorf("the check must pass with a warning (%v)\n%s", err, out)
			}
		})
	}
}

// TestJavaSettingMutants gives each mutant a JVM that runs one check.
func TestJavaSettingMutants(t *testing.T) {
	t.Parallel()
	s := newJTASuite(t)
	path := s.mappers(t)
	for _, m := range []struct{ class, old, new, check string }{
		{"jta/JdbiHandle", "isJdbi ? new JdbiHandle() : null", "null",
			"jdbiTransactionEndsItsSettings"},
		{"jta/JdbiHandle", "!frame.getClassName().equals(SPRING)", "true",
			"joinedWorkKeepsItsSettings"},
		{"jta/SessionCoordinator", "transactions.begin();", "", "ownSessionEndsItsSettings"},
		{"jta/SessionCoordinator", " && !isInSpringManager()", "",
			"secondJpaManagerKeepsItsSettings"},
		{"jta/SessionCoordinator", "transactions.reopenLast();", "",
			"ownSessionCompletesWithItsSettings"},
		{"jta/SessionTransactions", "flush.run();", "", "ownSessionFlushesWithItsSettings"},
		{"SettingStatements", " && deadline.isStarted()", " && false",
			"restoredTimeoutKeepsTheLimit"},
		{"Opening", "statements.addAll(sent);", "", "lockStillPrecedesTheSnapshot"},
		{"LocalSettings", "undoChanges(past, name, value);", "", "jdbiSavepointRestoresSettings"},
		{"LocalSettings", "switchTo(latest);", "", "deferredTriggerKeepsTheLastSettings"},
	} {
		t.Run(m.check, func(t *testing.T) {
			classes := compileJavaMutant(t, path, m.class, m.old, m.new)
			out, err := s.run(t, append([]string{classes}, path...),
				append(junit(), "--select-method=checks.LocalSettingChecks#"+m.check)...)
			if !hasFailedAssertion(out, m.check) {
				t.Errorf("the check does not notice the loss of %q (%v)\n%s", m.old, err, out)
			}
		})
	}
}
