//go:build integration || soak

package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// exemptTests lists the released tests that must fail now, by release and language. For Java,
// the class of the checks takes the place of the language.
func exemptTests() map[string][]string {
	return map[string][]string{
		"0.4.0/python": {
			// The refusal is lifted, because it broke programs of 0.3.0.
			"test_begin_block_that_has_written_is_left_to_its_owner",
			// The test counts the client's cached plans, and SET_OWNER no longer needs a plan.
			"test_cached_plans_survive_their_deallocation",
		},
		// The refusal of MySQL is lifted.
		"0.3.0/SpringChecks": {"wrongSettingsStopTheStart"},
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
// the coordinator of this tree. integration/released/sample.sh chooses them.
func TestReleasedPrograms(t *testing.T) {
	forEachSample(t, func(t *testing.T, s sample) {
		t.Run("go", s.checkGo)
		if s.release == "0.1.0" { // It had no other library.
			return
		}
		t.Run("python", s.checkPython)
		t.Run("typescript", s.checkTypeScript)
		t.Run("java", s.checkJava)
	})
}

// sample is a folder with some files of a release, at their released paths.
type sample struct {
	w            *world
	release, dir string
}

func forEachSample(t *testing.T, check func(*testing.T, sample)) {
	w, testdata := newWorld(t), filepath.Join(root, "integration/released/testdata")
	entries, err := os.ReadDir(testdata)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if e.IsDir() {
			t.Run(e.Name(), func(t *testing.T) {
				dir := unpackSample(t, filepath.Join(testdata, e.Name(), "programs.txt"))
				check(t, sample{w: w, release: e.Name(), dir: dir})
			})
		}
	}
}

func unpackSample(t *testing.T, file string) string {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	dir, heading := t.TempDir(), regexp.MustCompile(`(?m)^-- (\S+) --\n`)
	bodies := heading.Split(string(text), -1)[1:]
	for i, match := range heading.FindAllStringSubmatch(string(text), -1) {
		name := filepath.Join(dir, match[1])
		if err = os.MkdirAll(filepath.Dir(name), 0o755); err == nil {
			err = os.WriteFile(name, []byte(bodies[i]), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// hasDatabaseTests reports whether the release tested its other clients with real servers. The
// Maven artifacts came with those tests.
func (s sample) hasDatabaseTests() bool { return s.release != "0.1.0" && s.release != "0.2.0" }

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

// expectTests runs a command of env, and wants exactly the exempt tests to fail.
func (s sample) expectTests(t *testing.T, language string, lines testOutput, command ...string) {
	t.Helper()
	cmd, a, b := exec.Command("env", command...), dsn(direct(), bankA), dsn(direct(), bankB)
	cmd.Env = append(cmd.Environ(), "BANK_A="+a, "BANK_B="+b, "POOLED_A="+dsn(pooler, bankA),
		"JDBC_A="+languages.JDBC(t, a), "JDBC_B="+languages.JDBC(t, b),
		"GAVEL_URL="+s.w.coordinators[0].Load().URL()+","+s.w.coordinators[1].Load().URL())
	code, out := testproc.Run(t, cmd)
	var failed []string
	for _, match := range regexp.MustCompile("(?m)"+lines.failed).FindAllStringSubmatch(out, -1) {
		failed = append(failed, match[1])
	}
	slices.Sort(failed)
	exempt := slices.Sorted(slices.Values(exemptTests()[s.release+"/"+language]))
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
	address := testproc.Address(s.w.coordinators[owner].Load().Output(), "gRPC")
	if address == "" {
		t.Fatal("the coordinator has printed no gRPC address")
	}
	// The variable has had both names.
	s.expectTransfer(t, "env", "GAVEL="+address, "GAVEL_ADDR="+address,
		"go", "run", s.dir+"/examples/pgx/main.go")
	s.expectTests(t, "go", testOutput{ran: `^--- PASS`, failed: `^--- FAIL: (\w+)`},
		"sh", "-c", `go test -v -vet=off "$0"/client/*_test.go`, s.dir)
}

func (s sample) checkPython(t *testing.T) {
	python := languages.PythonEnvironment(t, root)
	path := "PYTHONPATH=" + languages.PythonClient(t, root, python)
	for _, example := range []string{"transfer_psycopg.py", "transfer_sqlalchemy.py"} {
		s.expectTransfer(t, "env", path, python, s.dir+"/examples/python/"+example)
	}
	tests := s.dir + "/clients/python/tests"
	if s.hasDatabaseTests() {
		tests += "/misuse"
		// The tests import two private names, and expect all private modules in one package.
		languages.Output(t, "sed", "-i", "-e", "s/^from gavel._commit /from gavel._core.commit /",
			"-e", "s/^from gavel._branch /from gavel._legacy /",
			"-e", `s/get("__package__") == "gavel"/get("__name__", "").startswith("gavel")/`,
			tests+"/test_blocking.py")
	}
	s.expectTests(t, "python", testOutput{ran: `^Ran [1-9]`, failed: `^(?:FAIL|ERROR): (\w+)`},
		path, python, "-m", "unittest", "discover", "--start-directory", tests)
}

func (s sample) checkTypeScript(t *testing.T) {
	libraries := languages.NodeModules(t, root, "driver")
	languages.Output(t, "sh", "-ec", `cd "$0"; echo '{"type": "module"}' >package.json
		mkdir -p node_modules/@gavel-tx clients/typescript/driver
		ln -s "$1" node_modules/@gavel-tx/client
		ln -s "$2" examples/node; ln -s "$2" clients/typescript/driver`,
		s.dir, copyClient(t, t.TempDir(), typeScript), libraries)
	s.expectTransfer(t, "node", s.dir+"/examples/node/transfer-pg.mjs")
	tests, names := "test/client.test.js", "."
	if s.hasDatabaseTests() {
		// Some other tests depend on when the client sends a statement, and can wait indefinitely.
		tests, names = "driver/mistakes.test.js", "join|query|await|SET |ROLLBACK|heuristic"
	}
	s.expectTests(t, "typescript", testOutput{ran: `^# pass [1-9]`, failed: `^not ok \d+ - (.*)`},
		"node", "--test-reporter=tap", "--test-name-pattern="+names,
		s.dir+"/clients/typescript/"+tests)
}

func (s sample) checkJava(t *testing.T) {
	if s.hasDatabaseTests() {
		app, path := s.dir+"/clients/java/driver/user/src/main", currentStarter(t)
		path = append(path, languages.Javac(t, root, path, app), app+"/resources")
		// The shared class path has Flyway and JPA, which the application does not use.
		s.expectTransfer(t, append(languages.JVM(path...), "-Dspring.flyway.enabled=false",
			"-Dspring.data.jpa.repositories.enabled=false", "bank.Bank")...)
		s.runJavaChecks(t, "ClientChecks")
		return
	}
	// The libraries of that release were the files to copy.
	copied := languages.Java(t, root)
	classes := languages.Javac(t, root, []string{copied}, s.dir+"/examples/java")
	for _, example := range []string{"TransferJdbc", "TransferSpring"} {
		s.expectTransfer(t, append(languages.JVM(classes, copied), example)...)
	}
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
	checks, path, schema := s.dir+"/clients/java/driver/checks", currentStarter(t), newName()
	launcher, lines := junit(class), testOutput{ran: junitPassed, failed: `(\w+)` + junitFailed}
	if s.release == "0.3.0" || s.release == "0.4.0" { // Their checks have their own runner.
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
