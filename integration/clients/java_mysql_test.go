//go:build integration || soak

package clients

import (
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// javaSessionChecks returns the command for clients/java/driver/sessionchecks, which need the
// layout mariadb-mysql. The classes in first replace those of the client.
func (w *world) javaSessionChecks(t *testing.T, args []string, first ...string) []string {
	t.Helper()
	client := languages.JavaClient(t, root)
	checks := languages.Javac(t, root, client, root+"/clients/java/driver/sessionchecks")
	return w.withEnv(slices.Concat([]string{"DEAD_URL=http://" + testmain.RefusingAddr(t)},
		languages.JVM(slices.Concat(first, client, []string{checks})...), args)...)
}

// javaMarkerMutant changes a class of the client, and names the check that must notice it.
type javaMarkerMutant struct{ product, class, old, new, check string }

func listJavaMarkerMutants() []javaMarkerMutant {
	const delegate, checks, reconnect = "DelegateBranch", "MarkerChecks#", "MarkerReconnectChecks#"
	const hidden, fallback = checks + "hiddenCommitIsReported",
		checks + "coordinatorWithoutGrantGetsXa"
	return []javaMarkerMutant{
		{"mariadb", "BranchFactory", "return session.isKnownDelegate();", "return false;",
			checks + "transfersNeedNoXa"},
		{"mariadb", "BranchFactory", "isPlain ? !gavel.withoutGrant.contains(slot.resource())",
			"isPlain ? false", checks + "loneTransactionCallsNoCoordinator"},
		{"mariadb", "Guard", "branch.noteFramework();", "",
			checks + "loneFrameworkBehavesAsWithoutGavel"},
		{"mariadb", delegate, "text.effect == MysqlSql.ENDS", "false",
			checks + "ownBlockRefusesWhatCommits"},
		{"mariadb", delegate, "isInFramework && isAlone", "isInFramework",
			checks + "frameworkRefusesAfterTheSecondJoin"},
		{"mariadb", delegate, "text.effect > MysqlSql.KEEPS || ", "",
			checks + "commitBeforeTheSecondJoinIsReported"},
		{"mariadb", "Transaction", "delegate.checkContinuity();", "", hidden},
		{"mariadb", delegate, "!session.tryRelease(MysqlSql.CHECK_CALL_GUARD)", "false", hidden},
		{"mariadb", delegate, ` && now.get(1).equals("0")`, "", hidden},
		{"mariadb", delegate, "firstError != null || mayBeRolledBack", "true", hidden},
		{"mariadb", delegate, "unproven || !isIntact", "unproven || false",
			checks + "commitBeforeALostSessionIsReported"},
		{"mariadb", "MysqlBranch", " && !isUnproven()", "",
			checks + "harmlessProcedureRollsBackCleanly"},
		{"mariadb", delegate, "!mayHaveEnded || ", "",
			checks + "errorBeforeTheFirstTableIsHarmless"},
		{"mariadb", delegate, "session.checkIdle();", "", checks + "openTransactionCannotJoin"},
		{"mariadb", delegate, "!enlisted.mayDelegate()", "false", fallback},
		{"mariadb", delegate, "withoutGrant.add(slot.resource());", "", fallback},
		{"mariadb", "Enlistment", "gavel.withoutGrant.remove(slot.resource());", "", fallback},
		{"mariadb", delegate, `!session.hasIdentity(grant.get("at").get("identity"))`, "false",
			checks + "grantForAnotherServerIsRefused"},
		{"mariadb", "Enlistment", "throw evidence == null ?", "throw true ?",
			checks + "rollbackAfterTheMarkerIsHeuristic"},
		{"mariadb", delegate, "releaseLock();", "",
			reconnect + "commitInANewSessionProvesNothing"},
		{"mariadb", delegate, "mayHaveCommittedMarker = true;", "",
			reconnect + "replayKeepsTransfersAtomic"},
		{"mariadb", delegate, "isCommitProven ? evidence : null", "evidence",
			reconnect + "failoverKeepsTransfersAtomic"},
		{"mariadb", delegate, "preventReplay();\n      commitIn", "commitIn",
			reconnect + "replayCommitsALoneFrameworkOnlyOnce"},
		{"mariadb", delegate, "() && !slot.readOnly()", "() && !enlisted.readOnly()",
			checks + "readOnlyResourceLosesNoWrite"},
		{"mariadb", delegate, "if (isAutocommitOn)", "if (false)",
			checks + "hiddenCommitIsReported"},
		{"mariadb", delegate, "markedAt != null && ", "false && ",
			reconnect + "sessionIsClosedAfterALateCommit"},
		{"mysql", delegate, "isCommitProven ? evidence : null", "evidence",
			reconnect + "autoReconnectKeepsTransfersAtomic"},
		{"mysql", delegate, "!failover.mayReconnect()", "true",
			reconnect + "silentReconnectCommitsNoPartOfALoneFramework"},
		{"mysql", delegate, "session.mayHaveStatus(MysqlSession.AUTOCOMMIT)", "false",
			checks + "staleAutoCommitFlagCommitsNothing"},
		{"mysql", delegate, "streaming == null || streaming.isClosed()", "true",
			checks + "secondDatabaseJoinsWhileAResultStreams"},
	}
}

func TestJavaMarkerMutantsFit(t *testing.T) {
	for _, m := range listJavaMarkerMutants() {
		edit := mutant{file: findJavaSource("*", m.class), old: m.old, new: m.new}
		if _, _, err := edit.apply(root + "/clients/java"); err != nil {
			t.Errorf("%s: %v", m.check, err)
		}
	}
}
