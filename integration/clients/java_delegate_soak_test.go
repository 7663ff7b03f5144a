//go:build soak

package clients

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

// javaDelegateSchema announces each entry. It also makes the query after the delegate's COMMIT
// fail for the role tenant.
const javaDelegateSchema = `CREATE FUNCTION announce() RETURNS trigger LANGUAGE plpgsql AS
		$$BEGIN PERFORM pg_notify('ledger', NEW.transfer); RETURN NULL; END$$;
	CREATE TRIGGER announce AFTER INSERT ON ledger FOR EACH ROW EXECUTE FUNCTION announce();
	REVOKE EXECUTE ON FUNCTION pg_stat_get_xact_tuples_inserted FROM PUBLIC;
	GRANT EXECUTE ON FUNCTION pg_stat_get_xact_tuples_inserted TO app`

// TestJavaDelegate checks the delegate at PostgreSQL with Spring, and with pgjdbc's settings.
func TestJavaDelegate(t *testing.T) {
	t.Parallel()
	w := newDelegateWorld(t, bankA)
	rig.Must(t, w.Database(bankA).Exec(t.Context(), javaDelegateSchema))
	s := newJTASuiteIn(t, w)
	path := s.shop(t, "boot3")
	t.Run("checks", func(t *testing.T) { s.mustRun(t, path, junit("DelegateChecks")...) })
	const delegate = "PostgresDelegate"
	for _, m := range []struct{ class, old, new, check string }{
		{delegate, "!state.equals(RETRYABLE)", "false", "errorAfterTheCommitIsNoRollback"},
		{delegate, "lateError = error;", "", "errorAtTheCommitKeepsItsState"},
		{delegate, `BranchSql.CLOSE_GUARD + ";" + COMMIT`, "COMMIT", "failedMarkerSkipsTheCommit"},
		{"Transaction", "allMatch(Branch::onlyReads)", "noneMatch(b -> b.hasWritten)",
			"isolatedReadersArePreparedOnlyBesideAWriter"},
	} {
		t.Run(m.check, func(t *testing.T) {
			classes := compileJavaMutant(t, path, m.class, m.old, m.new)
			out, err := s.run(t, append([]string{classes}, path...),
				append(junit(), "--select-method=checks.DelegateChecks#"+m.check)...)
			if !hasFailedAssertion(out, m.check) {
				t.Errorf("the check does not notice the loss of %q (%v)\n%s", m.old, err, out)
			}
		})
	}
}

// TestJavaDelegateMutants removes the protections that the shared contract checks.
func TestJavaDelegateMutants(t *testing.T) {
	t.Parallel()
	const delegate = "PostgresDelegate"
	w := newDelegateWorld(t, bankA)
	for _, m := range []mutant{
		javaPooled("delegate-trigger", delegate, "List.of(BranchSql.RUN_TRIGGERS)", "List.of()",
			"the grant precedes the deferred trigger"),
		javaPooled("delegate-other-server", delegate, `at.get("position").has("timeline")`, "false",
			"changed by -30 and +30"),
		javaPooled("delegate-still-prepared", "BranchFactory",
			"transaction.snapshots.needsMarks()", "false", "a serializable transaction"),
		javaPooled("delegate-lost-connection-after-commit", delegate, "mayHaveCommitted = true;",
			"", "changed by -30 and +0"),
		javaPooled("delegate-foreign-table", delegate, "session.query(BranchSql.REFUSE_FOREIGN);",
			"", "changed by -30 and +30"),
	} {
		t.Run(m.behaviour, func(t *testing.T) { w.killMutant(t, javaLanguage, m) })
	}
}

func TestJavaWithTwoDelegates(t *testing.T) {
	t.Parallel()
	w := newDelegateWorld(t, bankA)
	testdb.ChooseDelegate(t, w.Database(bankB).Server(), bankB)
	rig.Must(t, w.failOver())
	s := newJTASuiteIn(t, w)
	s.mustRun(t, s.shop(t, "boot3"), junit("TwoDelegatesChecks")...)
}

func TestJavaDelegateBesideMariaDB(t *testing.T) {
	t.Parallel()
	for layout, check := range map[string]string{"postgres-mariadb": "postgresDecidesBesideXa",
		"postgres-mariadb+markers": "branchWithoutXaStaysTheDelegate"} {
		t.Run(check, func(t *testing.T) {
			w := newMixedWorld(t, layout)
			testdb.ChooseDelegate(t, w.server, bankA)
			rig.Must(t, w.failOver())
			jvm := append(languages.JVM(newJTASuiteIn(t, w).shop(t, "boot3")...), junit()...)
			logJUnitCount(t, w.runProgram(t,
				append(jvm, "--select-method=checks.MixedDelegateChecks#"+check)...))
		})
	}
}

// TestJavaStandbyMutant ignores the warning that the wait for a standby was cancelled.
func TestJavaStandbyMutant(t *testing.T) {
	t.Parallel()
	m := javaPooled("", "Session", "BranchSql.STANDBY_WAIT_ROUTINE.equals(message.getRoutine())",
		"false", "a commit that the standby lacks")
	w, l := newDelegateWorld(t, bankA+"+standby"), javaLanguage.libraries[0]
	d := &drivers{t: t, language: javaLanguage, edit: m.write}
	err := w.newTrial(l, d.get(t, l), &party{size: 1}, mutantLimit).
		try(delegateRow("cancelled-wait", "", delegateCancelledWait))
	if err == nil || !strings.Contains(err.Error(), m.says) {
		t.Errorf("the failure is %v, want one with %q", err, m.says)
	}
}
