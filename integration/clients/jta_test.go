//go:build soak

package clients

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

func TestJTA(t *testing.T) {
	t.Parallel()
	s := newJTASuite(t)
	t.Run("table", func(t *testing.T) {
		path := slices.DeleteFunc(s.peers(t, "boot4,narayana"),
			func(jar string) bool { return strings.Contains(jar, "/org/springframework/") })
		s.mustRun(t, slices.Concat(s.gavel, path), junit("JtaChecks")...)
	})
	t.Run("bank-atomikos", func(t *testing.T) {
		s.mustRun(t, s.peers(t, "boot4,atomikos"),
			junit("-Dspring.profiles.active=atomikos", "BankChecks")...)
	})
	t.Run("bank-gavel", func(t *testing.T) {
		s.mustRun(t, slices.Concat(s.gavel, s.peers(t, "boot4")), junit("BankChecks")...)
	})
	for _, boot := range []string{"boot3", "boot4"} {
		t.Run("spring-"+boot, func(t *testing.T) {
			s.mustRun(t, s.spring(t, boot), junit("SpringChecks")...)
		})
		t.Run("shop-"+boot, func(t *testing.T) {
			s.mustRun(t, s.shop(t, boot),
				junit("JtaModeChecks", "BootChecks", "FilterChecks", "ManagerChecks",
					"RuntimeChecks", "SettingsChecks", "CostChecks")...)
		})
		t.Run("factories-"+boot, func(t *testing.T) {
			path := append(s.shop(t, boot), languages.JavaLibraries(t, root, boot+",factories")...)
			s.mustRun(t, path, junit("FactoryChecks")...)
		})
		t.Run("aot-"+boot, func(t *testing.T) { s.checkAOT(t, boot) })
	}
	t.Run("pools-boot4", func(t *testing.T) { s.checkPools(t, "boot4") })
	t.Run("mutants", s.checkMutants)
}

// TestJavaCheckMutants gives each mutant a JVM that runs one check.
func TestJavaCheckMutants(t *testing.T) {
	t.Parallel()
	const guard, runtime, borrow = "GuardChecks#", "RuntimeChecks#", "BorrowChecks#"
	const managers, deferred = "ManagerChecks#managersWork", "DeferredChecks#"
	s := newJTASuite(t)
	path := s.shop(t, "boot3")
	for _, m := range []struct{ class, old, new, check string }{
		{"FirstStatement", "text.indexOf(';') < 0 && ", "", guard + "textCannotCommit"},
		{"Guard", `method.getName().equals("unwrap") || `, "",
			guard + "unwrappedObjectCannotCommit"},
		{"Guard", "|| result instanceof Array", "", guard + "arrayCannotCommit"},
		{"Guard", "|| result instanceof ResultSet", "", guard + "refcursorCannotCommit"},
		{"FirstStatement", "|WITH", "|WITH|SAVEPOINT", guard + "guardSurvivesASavepoint"},
		{"PostgresBranch", " && transaction.options.readOnly()", "",
			guard + "keptDriverCannotCommit"},
		{"PostgresBranch", "lacksGuard &= !session.isIdle();", "",
			guard + "readerNoticesAHiddenEnd"},
		{"PostgresBranch", "lacksGuard = false;", "lacksGuard = session.hasFailed();",
			guard + "replacementOfAFailedTransactionCannotCommit"},
		{"PostgresBranch", " && pool.size() > 0", "",
			guard + "sharedConnectionHasItsGuardFromTheStart"},
		{"PostgresBranch", "List.of(Sql.CHECK_GUARD)", "List.of()",
			deferred + "replacedTransactionGetsNoMarker"},
		{"PostgresBranch", "!session.query(Sql.FIND_GUARD).isEmpty()", "true",
			deferred + "replacedTransactionGetsNoMarker"},
		{"PostgresBranch", "sendLateMarker();\n    return result;", "return result;",
			deferred + "limitsReturnAfterASavepoint"},
		{"PostgresBranch", " && session.beginsReadOnly()", "",
			deferred + "modesApplyWithEachSettingOfTheDriver"},
		{"BranchFactory", "last.applyTimeout();", "",
			deferred + "eachParticipantSetsTheLimitsAtOnce"},
		{"Transaction", "(deadline.start())", "(deadline.start() && false)",
			deferred + "secondDatabaseStartsTheTimer"},
		{"Transaction", " || !mayStayAlone", "",
			deferred + "coordinatedTransactionHasLimitsFromTheStart"},
		{"Transaction", "earlier.noteRefusal();", "", borrow + "refusedCleanupCostsTheConnection"},
		{"Transaction", " && globalLevel() == GlobalLevel.NONE", "",
			borrow + "readOnlyTransactionUsesTheReadOnlyPool"},
		{"GavelException", "Disconnects.disguise(this, cause)", "cause",
			runtime + "errorsAreNotTakenForDisconnects"},
		{"Endpoint", "isWrongAddress = true;", "",
			runtime + "grpcPortIsRefusedUnlessAnotherAddressIsRight"},
		{"Gavel", "background.close();", "", runtime + "threadsEndWithTheContext"},
		{"spring/OtherManagers", " && isRequestOfSpring()", "", managers},
		{"spring/Workflow", "OtherManagers.checkNoneSuspended(jta);", "", managers},
		{"spring/DialectInterceptor", "proxy.addAdvice(this);", "", managers},
		{"spring/OtherManagers", "jta.getTransaction() != transaction", "false", managers},
	} {
		_, method, _ := strings.Cut(m.check, "#")
		t.Run(method, func(t *testing.T) {
			classes := compileJavaMutant(t, path, m.class, m.old, m.new)
			out, err := s.run(t, append([]string{classes}, path...),
				append(junit(), "--select-method=checks."+m.check)...)
			if !hasFailedAssertion(out, method) {
				t.Errorf("the check does not notice the loss of %q (%v)\n%s", m.old, err, out)
			}
		})
	}
}

// compileJavaMutant returns a folder with one changed class.
func compileJavaMutant(t *testing.T, path []string, class, old, new string) string {
	t.Helper()
	dir := t.TempDir()
	edit := mutant{file: findJavaSource("*", class), old: old, new: new}
	file, text, err := edit.apply(root + "/clients/java")
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, filepath.Base(file)), text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return languages.Javac(t, root, path, dir)
}

func hasFailedAssertion(junitOutput, method string) bool {
	return regexp.MustCompile(method + junitFailed + " .*[eE]xpected").MatchString(junitOutput)
}

func TestStarterContract(t *testing.T) {
	t.Parallel()
	rows := []behaviour{
		{name: "starter-trips", check: starterTrips, only: oneOfEachStarter},
		{name: "starter-reports", check: starterReports, only: oneOfEachStarter},
	}
	newWorld(t).runRows(t, rows, (*library).can)
}

// starterTrips: the starter and Hibernate add no round trips to those of the client. With a
// deferred timeout, the second join takes one to check the guard and set the limits at bank_a.
func starterTrips(c *trial) {
	debit, credit := add(bankA, c.account, -1), add(bankB, c.account, 1)
	p, limits := c.usePlainCommit(), maxCosts[c.library.name]
	c.expectCost(p, "a plain commit", single(debit), limits.plain)
	// The driver sets no timeout on a transaction with longTimeout.
	c.expectCost(p, "a transfer with a timeout", transaction(debit, credit).within(longTimeout/2),
		limits.transfer)
	limits.transfer.trips++
	c.expectCost(p, "a transfer", transaction(debit, credit), limits.transfer)
}

// peers returns the class path of the comparisons, without gavel.
func (s jtaSuite) peers(t *testing.T, profiles string) []string {
	t.Helper()
	return append(s.compile(t, "boot4,narayana,atomikos", "peers"),
		languages.JavaLibraries(t, root, profiles)...)
}

func (s jtaSuite) spring(t *testing.T, boot string) []string {
	t.Helper()
	return slices.Concat(s.gavel, []string{s.base, s.home + "/driver/checks/resources"},
		languages.JavaLibraries(t, root, boot))
}

// checkAOT does what spring-boot:process-aot does, and runs the result.
func (s jtaSuite) checkAOT(t *testing.T, boot string) {
	path, dir := s.shop(t, boot), t.TempDir()
	s.mustRun(t, path, "org.springframework.boot.SpringApplicationAotProcessor", "shop.Shop",
		dir+"/sources", dir+"/resources", dir+"/classes", "example", "shop")
	path = append(path, dir+"/resources", dir+"/classes")
	path = append(path, languages.Javac(t, root, path, dir+"/sources"))
	s.mustRun(t, path, junit("-Dspring.aot.enabled=true", "AotChecks")...)
}

// checkMutants removes protections that do not depend on each other, so one JVM can test them all.
func (s jtaSuite) checkMutants(t *testing.T) {
	mutants := []struct{ class, old, new, check string }{
		{"TrackedSessions", "closedWithChanges || ", "",
			"independentFactoryNeedsItsOwnTransaction"},
		{"Workflow", "scope(status).sessions.joinExisting();", "",
			"sessionOfTheViewJoinsWithoutACall"},
		{"Workflow", "(!status.isNewTransaction())", "(false)", "hooksWaitForTheUserTransaction"},
		{"Scope", "(!committing)", "(false)", "jtaCannotCommitForSpring"},
		{"UnmanagedBeans", `"jakarta.jms.ConnectionFactory", `, "", "jmsMustBeIndependent"},
		{"UnmanagedBeans", "!usesGavel(name)", "false",
			"secondManagerAndUnguardedPoolMustBeIndependent"},
		{"UnmanagedBeans", "this::hasHiddenPool", "name -> false",
			"templateWithHiddenPoolMustBeIndependent"},
		{"JpaFactories", "DataSources.isHidden(source)", "false",
			"factoryWithHiddenPoolMustBeIndependent"},
		{"SessionTracker", "!services.requireService(TransactionCoordinatorBuilder.class).isJta()",
			"false", "resourceLocalFactoryMustBeIndependent"},
		{"Settings", "refuseRemoved(environment);", "", "removedSettingNamesItsSuccessor"},
		{"SessionTracker", "loadedEntities().watch(session);", "",
			"changeOfAnIndependentEntityMustBeSaved"},
		{"Workflow", "outer.unwrap().hasFailed()", "false",
			"forgottenUserTransactionRefusesLaterMethods"},
		{"Workflow", "scope(status).sessions.recordRoutes();", "",
			"auditReachesItsShardOrIsRefused"},
		{"BoundConnections", "bindings.watch(method, this::checkPool);", "",
			"hiddenPoolIsRefusedBeforeItsWrite"},
		{"BoundConnections", "!Objects.equals(first, chosen)", "false",
			"templateCannotSwitchDatabases"},
		{"SliceAutoConfiguration", `!settings.containsProperty("spring.datasource.url")`, "true",
			"sliceKeepsItsOwnDatabase"},
	}
	path, dir := s.shop(t, "boot3"), t.TempDir()
	sources := os.DirFS(s.home + "/starter/src/main")
	if err := os.CopyFS(dir+"/starter/src/main", sources); err != nil {
		t.Fatal(err)
	}
	for _, m := range mutants {
		file := filepath.Join(dir, findJavaSource("starter", "spring/"+m.class))
		text, err := os.ReadFile(file)
		if err != nil || strings.Count(string(text), m.old) != 1 {
			t.Fatalf("%s must contain %q once (%v)", m.class, m.old, err)
		}
		changed := strings.Replace(string(text), m.old, m.new, 1)
		if err := os.WriteFile(file, []byte(changed), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	classes := languages.Javac(t, root, slices.Concat(path, javaWebClient(t)), dir)
	out, err := s.run(t, append([]string{classes}, path...),
		junit("JtaModeChecks", "BootChecks", "FilterChecks", "RouterChecks", "OwnFactoryChecks",
			"SettingsChecks")...)
	for _, m := range mutants {
		if !regexp.MustCompile(" " + m.check + junitFailed).MatchString(out) {
			t.Fatalf("%s does not notice the loss of %q (%v)\n%s", m.check, m.old, err, out)
		}
	}
}
