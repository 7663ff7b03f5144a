//go:build integration || soak

package clients

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/releases"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// forEachMySQLSample has one bank at MariaDB and one at MySQL. It starts with 0.6.0, the first
// release whose Python and TypeScript clients support those servers.
func forEachMySQLSample(t *testing.T, check func(*testing.T, sample)) {
	newMixedWorld(t, "mariadb-mysql").forEachMySQLSample(t, check)
}

func (w *world) forEachMySQLSample(t *testing.T, check func(*testing.T, sample)) {
	firstRun, all := map[string]string{}, releases.All()
	for _, r := range all[slices.Index(all, releases.Find(t, "0.6.0")):] {
		t.Run(r.Version, func(t *testing.T) { check(t, sample{w, r, firstRun}) })
	}
}

func checkProgramsAtMySQL(t *testing.T, s sample) {
	t.Run("python", s.checkPythonAtMySQL)
	t.Run("typescript", s.checkTypeScriptAtMySQL)
	t.Run("java", s.checkJavaAtMySQL)
}

func (s sample) checkPythonAtMySQL(t *testing.T) {
	dir, isNew := s.extractProgram(t, "clients/python/tests")
	if !isNew {
		return
	}
	dir = filepath.Join(dir, "clients/python")
	current := languages.PythonClient(t, root, languages.PythonEnvironment(t, root))
	languages.Output(t, "ln", "-s", filepath.Join(current, "gavel"), dir)
	python := s.w.setUpPythonAtMySQL(t, dir, "pymysql")
	s.expectTests(t, "django-mysql", unittestOutput, python(djangoAtMySQL)...)
	s.expectTests(t, "sqlalchemy-mysql", unittestOutput, python(sessionsAtMySQL)...)
}

func (s sample) checkTypeScriptAtMySQL(t *testing.T) {
	const driver = "clients/typescript/driver/"
	dir, isNew := s.extractProgram(t, driver+"mysql.test.js", driver+"bank.js",
		driver+"package.json", driver+"libraries")
	if !isNew {
		return
	}
	linkCurrentNodeModules(t, dir)
	tests := filepath.Join(dir, driver, "mysql.test.js")
	// The last test calls the private SQL scanner.
	languages.Output(t, "sed", "-i", "-e", `\|"../dist/|d`,
		"-e", `/^test("quotes and comments/,/^});/d`, tests)
	s.expectTests(t, "typescript-mysql", tapOutput,
		append(s.w.listMySQLEnv(), "node", "--test-reporter=tap", tests)...)
}

func (s sample) checkJavaAtMySQL(t *testing.T) {
	dir, isNew := s.extractProgram(t, "clients/java/driver/mysqlchecks")
	if !isNew {
		return
	}
	path := languages.JavaClient(t, root)
	path = append(path, languages.Javac(t, root, path, dir))
	for bank, m := range s.w.mysql {
		env := []string{"GAVEL_URL=http://" + testmain.RefusingAddr(t),
			"JDBC_URL=" + formatJDBC(m, productOf(m), "stranger", bank)}
		s.expectTests(t, "MysqlChecks", junitOutput,
			slices.Concat(env, languages.JVM(path...), junit(".MysqlChecks"))...)
	}
}
