//go:build soak

package clients

import (
	"regexp"
	"strings"
	"testing"
)

var joinsManager = regexp.MustCompile(`secondJpaManagerKeepsItsSettings\(\).*\[OK]`)

// TestJavaWithIncompatibleHibernate makes each use of Hibernate's internal classes fail to link.
// The sessions must work with Hibernate's own coordinator. If only the session's class fails, as
// before Hibernate 6.2, a session's own transaction must be refused.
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
			const check = "--select-method=checks.LocalSettingChecks#"
			out, _ := s.run(t, append([]string{classes}, path...), append(junit(),
				check+"secondJpaManagerKeepsItsSettings", check+"ownSessionEndsItsSettings")...)
			want := map[string]string{"builder": "gavel cannot see",
				"session": "gavel cannot follow"}
			if !joinsManager.MatchString(out) || !strings.Contains(out, want[name]) {
				t.Errorf("the manager must join, and the session must get %q\n%s", want[name], out)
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
		{"jta/LazyConnection", "borrower == Kind.HELPER", "false",
			"jdbiTransactionEndsItsSettings"},
		{"jta/LazyConnection", "borrower == Kind.HELPER", "session == null",
			helpers + "springCannotCommit"},
		{"jta/SessionCoordinator", "if (!isInSpringManager())", "if (true)",
			"secondJpaManagerKeepsItsSettings"},
		{"jta/SessionCoordinator", "transactions.reopenLast();", "",
			"ownSessionCompletesWithItsSettings"},
		{"jta/SessionTransactions", "flush.run();", "", "ownSessionFlushesWithItsSettings"},
		{"SettingStatements", " && deadline.isStarted()", " && false",
			"restoredTimeoutKeepsTheLimit"},
		{"Opening", "statements.addAll(sent);", "", "lockStillPrecedesTheSnapshot"},
		{"LocalSettings", "undoChanges(past, session, name, value);", "",
			"jdbiSavepointRestoresSettings"},
		{"LocalSettings", "switchTo(latest);", "", "deferredTriggerKeepsTheLastSettings"},
		{"LocalSettings", "!blockNames.contains(name)", "true",
			helpers + "wrapperSetsEachTenant"},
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
		{"Loan", "findUncommitted(inner == null ? loan : inner)", "null",
			helpers + "rollbackAfterAWriteFailsEverything"},
		{"Loan", "autoCommit != null && inner != null", "false && inner != null",
			helpers + "rollbackAfterAWriteFailsEverything"},
		{"Loan", "helper.calls.isEmpty()", "true", helpers + "rollbackDependsOnTheFunctions"},
		{"Helpers", "loan.isReadOnly", "loan.isReadOnly && false",
			helpers + "readOnlyEndsWithTheHelper"},
		{"jta/PoolHooks", "listTargetFields(owner)", "List.of()", helpers +
			"wrapperSetsEachTenant"},
		{"PoolGate", "pool.hasSpare && outermost", "false && outermost",
			helpers + "tenantPoolServesMoreCallersThanItHasConnections"},
		{"Interference", "mark.foreignWrite != null", "false",
			helpers + "savepointCannotUndoOthers"},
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
