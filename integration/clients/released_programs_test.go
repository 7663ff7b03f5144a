//go:build integration || soak

package clients

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/releases"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// exemptTests lists the released tests that must fail now, by release and language. For Java,
// the class of the checks takes the place of the language. Markers have separate entries.
func exemptTests() map[string][]string {
	// The tests that are exempt with markers were written for XA. They also fail with the clients
	// of 0.7.0.
	sessionsWithXA := []string{
		// Without XA, a SET TRANSACTION before the join takes effect.
		"test_level_before_the_join_is_refused", "test_mode_before_the_client_is_refused",
		"test_mode_before_the_first_join_is_refused",
		// Only XA keeps a procedure from committing. See the row markers-hidden-commit.
		"test_procedure_with_its_own_transaction_rolls_back", "test_swallowed_ddl_rolls_back",
		// The procedure's SET could have committed, so its deadlock is an unknown outcome.
		"test_swallowed_deadlock_is_retryable",
	}
	return map[string][]string{
		// Only an XA branch stays attached to its session.
		"0.7.0/sqlalchemy-mysql+markers": slices.Concat(sessionsWithXA,
			[]string{"test_waiting_commit_continues_in_the_background"}),
		// Without XA, the first database needs no name, so no timeout begins before the second.
		"0.7.0/NativeChecks+markers": {"procedureCannotHideItsOwnTransaction",
			"oneDatabaseOutlastsADeferredTimeout"},
		"0.6.0/sqlalchemy-mysql+markers": sessionsWithXA,
		"0.6.0/NativeChecks+markers":     {"procedureCannotHideItsOwnTransaction"},
		"0.4.0/python": {
			// The refusal is lifted, because it broke programs of 0.3.0.
			"test_begin_block_that_has_written_is_left_to_its_owner",
			// The test counts the client's cached plans, and SET_OWNER no longer needs a plan.
			"test_cached_plans_survive_their_deallocation",
		},
		// The refusals of MySQL and of a JdbcTransactionManager that joins are lifted.
		"0.3.0/SpringChecks": {"wrongSettingsStopTheStart", "otherManagersCannotCommitAlone"},
		"0.4.0/SpringChecks": {"otherManagersCannotCommitAlone"},
		"0.5.0/SpringChecks": {"otherManagersCannotCommitAlone"},
		// The test replaces a private method.
		"0.3.0/python": {"test_interrupted_commit_is_in_doubt"},
		// These tests join imitations of connections, which 0.3.0 already refused.
		"0.2.0/python": {"test_commits_at_the_end_of_the_block",
			"test_rolls_back_if_a_branch_is_not_prepared", "test_rolls_back_if_the_block_raises",
			"test_waits_for_slots_before_it_prepares"},
		"0.2.0/typescript": {
			"a transaction commits when its function has ended",
			"work that is sent without waiting for join comes after BEGIN",
			"a client that joins after the end goes back to its pool",
			"a transaction rolls back if its function throws, or a branch is not prepared",
		},
		// The test compares whole votes, which have two more fields since 0.2.0.
		"0.1.0/go": {"TestTwoWritersPrepareAndVoteOnce"},
	}
}

// TestReleasedPrograms runs examples and tests of each release, unchanged, with the libraries and
// the coordinator of this tree.
func TestReleasedPrograms(t *testing.T) {
	t.Parallel()
	newWorld(t).forEachSample(t, checkPrograms)
	t.Run("mysql", func(t *testing.T) { forEachMySQLSample(t, checkProgramsAtMySQL) })
}

func checkPrograms(t *testing.T, s sample) {
	t.Run("go", s.checkGo)
	if s.release.Version == "0.1.0" { // It had no other library.
		return
	}
	t.Run("python", s.checkPython)
	t.Run("typescript", s.checkTypeScript)
	t.Run("java", s.checkJava)
}

// sample runs the programs of one release.
type sample struct {
	w       *world
	release releases.Release
	// firstRun maps the content hashes of a program to the release under which it has run.
	firstRun map[string]string
}

func (w *world) forEachSample(t *testing.T, check func(*testing.T, sample)) {
	firstRun := map[string]string{}
	for _, r := range releases.All() {
		t.Run(r.Version, func(t *testing.T) { check(t, sample{w, r, firstRun}) })
	}
}

// extractProgram returns a directory with only these paths of the release. It reports false if an
// older release had identical files, which have already run.
func (s sample) extractProgram(t *testing.T, paths ...string) (dir string, isNew bool) {
	t.Helper()
	hashes := fmt.Sprint(paths, s.release.List(t, paths...))
	if version, ok := s.firstRun[hashes]; ok {
		t.Logf("unchanged since %s: %s", version, paths)
		return "", false
	}
	s.firstRun[hashes] = s.release.Version
	return s.release.Extract(t, paths...), true
}

// hasDatabaseTests reports whether the release tested its other clients with real servers. The
// Maven artifacts came with those tests.
func (s sample) hasDatabaseTests() bool {
	return s.release.Version != "0.1.0" && s.release.Version != "0.2.0"
}

func (s sample) expectTransfer(t *testing.T, command ...string) {
	t.Helper()
	s.w.expectTransfer(t, testproc.Command(nil, append(command, "alice", "bob", "30")...))
}

// testOutput has the patterns of a test runner's lines.
type testOutput struct {
	// ran shows that tests have run.
	ran string
	// failed captures the name of a failed test.
	failed string
}

var (
	unittestOutput = testOutput{ran: `^Ran [1-9]`, failed: `^(?:FAIL|ERROR): (\w+)`}
	tapOutput      = testOutput{ran: `^# pass [1-9]`, failed: `^not ok \d+ - (.*)`}
	junitOutput    = testOutput{ran: junitPassed, failed: `(\w+)` + junitFailed}
)

// expectTests runs a command of env, and wants exactly the exempt tests to fail.
func (s sample) expectTests(t *testing.T, language string, lines testOutput, command ...string) {
	t.Helper()
	cmd := testproc.Command(nil, s.w.withEnv(command...)...)
	code, out := testproc.Run(t, cmd)
	var failed []string
	for _, match := range regexp.MustCompile("(?m)"+lines.failed).FindAllStringSubmatch(out, -1) {
		failed = append(failed, match[1])
	}
	slices.Sort(failed)
	if s.w.hasMarkers {
		language += "+markers"
	}
	exempt := slices.Sorted(slices.Values(exemptTests()[s.release.Version+"/"+language]))
	if !slices.Equal(slices.Compact(failed), exempt) || (code == 0) != (len(exempt) == 0) ||
		!regexp.MustCompile("(?m)"+lines.ran).MatchString(out) {
		t.Errorf("exit code %d, and %q have failed; want only %q:\n%s", code, failed, exempt, out)
	}
}

// checkGo names files outside the module, so they can import only its public packages.
func (s sample) checkGo(t *testing.T) {
	owner, err := s.w.awaitOwner()
	if err != nil {
		t.Fatal(err)
	}
	address := s.w.Coordinators[owner].GRPC
	const example = "examples/pgx/main.go"
	if dir, isNew := s.extractProgram(t, example); isNew {
		// The variable has had both names.
		s.expectTransfer(t, "env", "GAVEL="+address, "GAVEL_ADDR="+address,
			"go", "run", filepath.Join(dir, example))
	}
	if dir, isNew := s.extractProgram(t, "client/fakes_test.go", "client/commit_test.go",
		"client/doubt_test.go"); isNew {
		s.expectTests(t, "go", testOutput{ran: `^--- PASS`, failed: `^--- FAIL: (\w+)`},
			"sh", "-c", `go test -v -vet=off "$0"/client/*_test.go`, dir)
	}
}

func (s sample) checkPython(t *testing.T) {
	python := languages.PythonEnvironment(t, root)
	path := "PYTHONPATH=" + languages.PythonClient(t, root, python)
	for _, library := range []string{"psycopg", "sqlalchemy"} {
		example := "examples/python/transfer_" + library + ".py"
		if dir, isNew := s.extractProgram(t, example); isNew {
			s.expectTransfer(t, "env", path, python, filepath.Join(dir, example))
		}
	}
	tests := "clients/python/tests"
	files := []string{tests}
	if s.hasDatabaseTests() {
		tests += "/misuse"
		files = []string{tests + "/banks.py", tests + "/test_blocking.py"}
	}
	dir, isNew := s.extractProgram(t, files...)
	if !isNew {
		return
	}
	if s.hasDatabaseTests() {
		// The tests import two private names, and expect all private modules in one package.
		languages.Output(t, "sed", "-i", "-e", "s/^from gavel._commit /from gavel._core.commit /",
			"-e", "s/^from gavel._branch import/from gavel._errors import warn_once as/",
			"-e", `s/get("__package__") == "gavel"/get("__name__", "").startswith("gavel")/`,
			filepath.Join(dir, tests, "test_blocking.py"))
	}
	s.expectTests(t, "python", unittestOutput,
		path, python, "-m", "unittest", "discover", "--start-directory", filepath.Join(dir, tests))
}

func (s sample) checkTypeScript(t *testing.T) {
	const example, home = "examples/node/transfer-pg.mjs", "clients/typescript/"
	if dir, isNew := s.extractProgram(t, example); isNew {
		linkCurrentNodeModules(t, dir)
		s.expectTransfer(t, "node", filepath.Join(dir, example))
	}
	tests, names, files := home+"test/client.test.js", ".", []string{home + "test"}
	if s.hasDatabaseTests() {
		// Some other tests depend on when the client sends a statement, and can wait indefinitely.
		tests, names = home+"driver/mistakes.test.js", "join|query|await|SET |ROLLBACK|heuristic"
		files = []string{tests, home + "driver/package.json", home + "driver/libraries"}
	}
	if dir, isNew := s.extractProgram(t, files...); isNew {
		linkCurrentNodeModules(t, dir)
		s.expectTests(t, "typescript", tapOutput,
			"node", "--test-reporter=tap", "--test-name-pattern="+names, filepath.Join(dir, tests))
	}
}

// linkCurrentNodeModules lets the released files in dir import this tree's client and libraries.
func linkCurrentNodeModules(t *testing.T, dir string) {
	libraries := languages.NodeModules(t, root, "driver")
	languages.Output(t, "sh", "-ec", `cd "$0"; echo '{"type": "module"}' >package.json
		mkdir -p node_modules/@gavel-tx examples/node clients/typescript/driver
		ln -s "$1" node_modules/@gavel-tx/client
		ln -s "$2" examples/node; ln -s "$2" clients/typescript/driver`,
		dir, copyClient(t, t.TempDir(), typeScript), libraries)
}

func (s sample) checkJava(t *testing.T) {
	if !s.hasDatabaseTests() {
		// The libraries of that release were the files to copy.
		copied := languages.Java(t, root)
		classes := languages.Javac(t, root, []string{copied}, s.release.Extract(t,
			"examples/java/TransferJdbc.java", "examples/java/TransferSpring.java"))
		for _, example := range []string{"TransferJdbc", "TransferSpring"} {
			s.expectTransfer(t, append(languages.JVM(classes, copied), example)...)
		}
		return
	}
	const source = "clients/java/driver/user/src/main"
	if dir, isNew := s.extractProgram(t, source); isNew {
		app, path := filepath.Join(dir, source), currentStarter(t)
		path = append(path, languages.Javac(t, root, path, app), app+"/resources")
		// The shared class path has Flyway and JPA, which the application does not use.
		s.expectTransfer(t, append(languages.JVM(path...), "-Dspring.flyway.enabled=false",
			"-Dspring.data.jpa.repositories.enabled=false", "bank.Bank")...)
	}
	s.runJavaChecks(t, "ClientChecks")
}

// currentStarter returns the class path of this tree's client and starter, on Spring Boot 3.
func currentStarter(t *testing.T) []string {
	b := buildJava(t, filepath.Join(root, "clients/java"))
	return append(languages.JavaClient(t, root), b.starter, b.resources)
}

// javaLauncher runs one class of checks. The main method of 0.3.0 always runs all of them.
const javaLauncher = `package checks;
final class Launcher {
  public static void main(String[] args) {
    int failures = 1;
    try {
      Object checks = Class.forName("checks." + args[0]).getDeclaredConstructor().newInstance();
      failures = ((Checks) checks).runAll();
    } catch (ReflectiveOperationException e) {
      e.printStackTrace();
    }
    System.exit(failures == 0 ? 0 : 1);
  }
}`

func (s sample) runJavaChecks(t *testing.T, class string) {
	const source = "clients/java/driver/checks"
	dir, isNew := s.extractProgram(t, source)
	if !isNew {
		return
	}
	checks, path, schema := filepath.Join(dir, source), currentStarter(t), newName()
	launcher, lines := junit(class), junitOutput
	if s.release.Version == "0.3.0" || s.release.Version == "0.4.0" {
		// Their checks have their own runner.
		launcher = []string{"checks.Launcher", class}
		lines = testOutput{ran: `^ok `, failed: `^FAIL (\w+)`}
		if err := os.WriteFile(checks+"/Launcher.java", []byte(javaLauncher), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	path = append(path, languages.Javac(t, root, path, checks), checks+"/resources")
	_, err := s.w.admin[bankA].Exec(t.Context(), "CREATE SCHEMA "+schema+" AUTHORIZATION app")
	if err != nil {
		t.Fatal(err)
	}
	s.expectTests(t, class, lines,
		slices.Concat([]string{"SCHEMA=" + schema}, languages.JVM(path...), launcher)...)
}
