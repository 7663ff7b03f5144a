//go:build soak

package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// jtaSuite runs clients/java/jtachecks.
type jtaSuite struct {
	w    *world
	home string
	// gavel is the class path of the client and the starter, without libraries.
	gavel []string
	// base has the classes of driver/checks.
	base string
}

func TestJTA(t *testing.T) {
	home, err := filepath.Abs(filepath.Join(root, "clients", "java"))
	if err != nil {
		t.Fatal(err)
	}
	b := buildJava(t, home)
	s := jtaSuite{w: newWorld(t), home: home, gavel: []string{b.client, b.starter, b.resources},
		base: languages.Javac(t, root, append(languages.JavaClient(t, root), b.starter),
			home+"/driver/checks")}
	t.Run("table", func(t *testing.T) {
		path := slices.DeleteFunc(s.peers(t, "boot4,narayana"),
			func(jar string) bool { return strings.Contains(jar, "/org/springframework/") })
		s.mustRun(t, slices.Concat(s.gavel, path), "checks.Checks", "JtaChecks")
	})
	t.Run("bank-atomikos", func(t *testing.T) {
		s.mustRun(t, s.peers(t, "boot4,atomikos"), "-Dspring.profiles.active=atomikos",
			"checks.Checks", "BankChecks")
	})
	t.Run("bank-gavel", func(t *testing.T) {
		s.mustRun(t, slices.Concat(s.gavel, s.peers(t, "boot4")), "checks.Checks", "BankChecks")
	})
	for _, boot := range []string{"boot3", "boot4"} {
		t.Run("spring-"+boot, func(t *testing.T) {
			s.mustRun(t, s.spring(t, boot), "-Dgavel.jta=true", "checks.Checks", "SpringChecks")
		})
		t.Run("shop-"+boot, func(t *testing.T) {
			s.mustRun(t, s.shop(t, boot), "checks.Checks",
				"JtaModeChecks", "ResourceLocalChecks", "BootChecks", "FilterChecks")
		})
		t.Run("factories-"+boot, func(t *testing.T) {
			path := append(s.shop(t, boot), languages.JavaLibraries(t, root, boot+",factories")...)
			s.mustRun(t, path, "checks.Checks", "FactoryChecks")
		})
		t.Run("aot-"+boot, func(t *testing.T) { s.checkAOT(t, boot) })
	}
	t.Run("mutants", s.checkMutants)
}

func TestStarterContract(t *testing.T) {
	rows := []behaviour{
		{name: "starter-trips", check: starterTrips, only: oneOfEachStarter},
		{name: "starter-reports", check: starterReports, only: oneOfEachStarter},
	}
	newWorld(t).runRows(t, rows, (*library).can)
}

// starterTrips: the starter and Hibernate add no round trips to those of the client.
func starterTrips(c *trial) {
	p, loads := c.usePlainCommit(), 0
	if slices.Contains(c.library.has, defersWrites) {
		loads = 1 // Hibernate loads the account before it updates it.
	}
	trips := 2 + loads
	// The first branch opens without an id, so its tag is a separate statement.
	c.expectCost(p, "a transfer", transaction(c.debit, c.credit),
		2*trips, 2*(maxStatements+loads)+1)
	c.expectCost(p, "a plain commit", single(c.debit), trips, maxPlainStatements+loads)
}

// compile returns the class path of some folders of jtachecks, without gavel and libraries.
func (s jtaSuite) compile(t *testing.T, profiles string, names ...string) []string {
	t.Helper()
	var folders []string
	for _, name := range names {
		folders = append(folders, filepath.Join(s.home, "jtachecks", name))
	}
	path := slices.Concat(s.gavel, []string{s.base}, languages.JavaLibraries(t, root, profiles))
	return append(folders, languages.Javac(t, root, path, folders...), s.base, s.home+"/jtachecks")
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

func (s jtaSuite) shop(t *testing.T, boot string) []string {
	t.Helper()
	profiles := map[string]string{"boot3": "boot3,jta,web", "boot4": "boot4,jta,web,slices"}[boot]
	return slices.Concat(s.gavel, s.compile(t, profiles, "starter", boot),
		languages.JavaLibraries(t, root, profiles))
}

// run gives a JVM a new schema, and a new directory for the logs of other transaction managers.
func (s jtaSuite) run(t *testing.T, classPath []string, args ...string) (string, error) {
	t.Helper()
	schema := newName()
	for _, bank := range banks {
		_, err := s.w.admin[bank].Exec(t.Context(), "CREATE SCHEMA "+schema+" AUTHORIZATION app")
		if err != nil {
			t.Fatal(err)
		}
	}
	command := append(languages.JVM(classPath...), args...)
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Dir = t.TempDir()
	cmd.Env = append(cmd.Environ(), "SCHEMA="+schema,
		"GAVEL_URL="+s.w.coordinators[0].Load().URL()+","+s.w.coordinators[1].Load().URL(),
		"JDBC_A="+languages.JDBC(t, dsn(direct(), bankA)),
		"JDBC_B="+languages.JDBC(t, dsn(direct(), bankB)))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s jtaSuite) mustRun(t *testing.T, classPath []string, args ...string) {
	t.Helper()
	out, err := s.run(t, classPath, args...)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Logf("%d checks passed", strings.Count("\n"+out, "\nok "))
}

// checkAOT does what spring-boot:process-aot does, and runs the result.
func (s jtaSuite) checkAOT(t *testing.T, boot string) {
	path, dir := s.shop(t, boot), t.TempDir()
	s.mustRun(t, path, "org.springframework.boot.SpringApplicationAotProcessor", "shop.Shop",
		dir+"/sources", dir+"/resources", dir+"/classes", "example", "shop")
	path = append(path, dir+"/resources", dir+"/classes")
	path = append(path, languages.Javac(t, root, path, dir+"/sources"))
	s.mustRun(t, path, "-Dspring.aot.enabled=true", "checks.Checks", "AotChecks")
}

// checkMutants removes protections that do not depend on each other, so one JVM can test them all.
func (s jtaSuite) checkMutants(t *testing.T) {
	mutants := []struct{ class, old, new, check string }{
		{"TrackedSessions", "closedWithChanges || ", "", "ownSessionsAreRefused"},
		{"TrackedSessions", " || session.getActionQueue().hasBeforeTransactionActions()", "",
			"unwrittenAuditIsRefused"},
		{"RouteCheck", "!connected.equals(chosen)", "false",
			"shardMustBeChosenBeforeTheTransaction"},
		{"Workflow", "scope(status).sessions.joinExisting();", "",
			"sessionOfTheViewJoinsWithoutACall"},
		{"Workflow", "(!status.isNewTransaction())", "(false)", "hooksWaitForTheUserTransaction"},
		{"Scope", "(!committing)", "(false)", "jtaCannotCommitForSpring"},
		{"UnmanagedBeans", " || !names.isEmpty()", "", "jmsMustBeIndependent"},
		{"UnmanagedBeans", "!usesGavel(name)", "false",
			"secondManagerAndUnguardedPoolMustBeIndependent"},
		{"UnmanagedBeans", "this::hasHiddenPool", "name -> false",
			"templateWithHiddenPoolMustBeIndependent"},
		{"JpaFactories", "mode == Mode.JTA", "false", "jtaFactoryWithHiddenPoolMustBeIndependent"},
		{"SessionTracker", "loadedEntities().watch(session);", "",
			"changeOfAnIndependentEntityMustBeSaved"},
		{"Workflow", "outer.unwrap().hasFailed()", "false",
			"forgottenUserTransactionRefusesLaterMethods"},
		{"Workflow", "scope(status).sessions.recordRoutes();", "",
			"auditReachesItsShardOrIsRefused"},
		{"SliceAutoConfiguration", `!settings.containsProperty("spring.datasource.url")`, "true",
			"sliceKeepsItsOwnDatabase"},
	}
	path, dir := s.shop(t, "boot3"), t.TempDir()
	sources := os.DirFS(s.home + "/starter/src/main/java/io/github/gaveltx/spring")
	if err := os.CopyFS(dir, sources); err != nil {
		t.Fatal(err)
	}
	for _, m := range mutants {
		file := filepath.Join(dir, m.class+".java")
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
		"checks.Checks", "JtaModeChecks", "ResourceLocalChecks", "BootChecks", "FilterChecks")
	for _, m := range mutants {
		if !strings.Contains(out, "FAIL "+m.check+"\n") {
			t.Fatalf("%s does not notice the loss of %q (%v)\n%s", m.check, m.old, err, out)
		}
	}
}
