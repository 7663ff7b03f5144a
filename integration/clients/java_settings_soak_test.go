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
	path := s.mappers(t, "boot3")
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
	const settings, helpers = "LocalSettingChecks#", "HelperChecks#"
	// Only Hibernate 7 needs the first line, and the other lines work with both versions.
	path := s.mappers(t, "boot4")
	for _, m := range []struct{ class, old, new, check string }{
		{"jta/SessionCoordinator", `isCalledBy(SESSION, "beginTransaction")`, "false",
			"ownSessionEndsItsSettings"},
		{"jta/LazyConnection", "Borrowers.isHelper()", "false", "jdbiTransactionEndsItsSettings"},
		{"jta/LazyConnection", "Borrowers.isHelper()", "true", helpers + "springCannotCommit"},
		{"jta/SessionCoordinator", "!isInSpringManager()", "true",
			"secondJpaManagerKeepsItsSettings"},
		{"jta/SessionCoordinator", "transactions.reopenLast();", "",
			"ownSessionCompletesWithItsSettings"},
		{"jta/SessionTransactions", "flush.run();", "", "ownSessionFlushesWithItsSettings"},
		{"SettingStatements", " && deadline.isStarted()", " && false",
			"restoredTimeoutKeepsTheLimit"},
		{"Opening", "statements.addAll(sent);", "", "lockStillPrecedesTheSnapshot"},
		{"LocalSettings", "undoChanges(past, session, name, value);", "", "jdbiSavepointRestoresSettings"},
		{"LocalSettings", "switchTo(latest);", "", "deferredTriggerKeepsTheLastSettings"},
		{"LocalSettings", "!blockNames.contains(name)", "true", helpers + "wrapperSetsEachTenant"},
		{"jta/Connections", "!PoolHooks.arePresent(source.pool)", "true",
			helpers + "wrapperSetsEachTenant"},
		{"LocalSettings", "!old.equals(value)", "false", helpers + "sessionSettingIsPrivate"},
		{"PostgresHelpers", "effects.has(Kind.SETS) || ", "", helpers + "hiddenSettingEnds"},
		{"SettingStatements", "hasQueried && ", "false && ", helpers + "extensionKeepsItsDefault"},
		{"PostgresHelpers", "objects.cleanUp(helper)", "{}", helpers + "objectsEndWithTheCommit"},
		{"TransactionObjects", "owner.inner != findInner(helper) && ", "false && ",
			helpers + "nestedHelperCannotShareObjects"},
		{"TransactionObjects", "!CLEAR.matcher(effects.code).lookingAt()", "false",
			helpers + "leftoverRowsAreRefused"},
		{"Loan", "work != null && ", "false && ", helpers + "rollbackAfterAWriteFailsEverything"},
		{"Loan", "autoCommit != null && inner != null", "false && inner != null",
			helpers + "rollbackAfterAWriteFailsEverything"},
		{"Interference", "mark.foreignWrite != null", "false", helpers + "savepointCannotUndoOthers"},
		{"Interference", "effects.has(Kind.RECALLS)", "false", helpers + "foreignValueIsRefused"},
		{"Turns", "(needsTurn || holder.excludesAll)", "false", helpers + "idleHolderFailsTheWait"},
	} {
		check := m.check
		if !strings.Contains(check, "#") {
			check = settings + check
		}
		_, method, _ := strings.Cut(check, "#")
		t.Run(method, func(t *testing.T) {
			classes := compileJavaMutant(t, path, m.class, m.old, m.new)
			out, err := s.run(t, append([]string{classes}, path...),
				append(junit(), "--select-method=checks."+check)...)
			if !hasFailedAssertion(out, method) {
				t.Errorf("the check does not notice the loss of %q (%v)\n%s", m.old, err, out)
			}
		})
	}
}
