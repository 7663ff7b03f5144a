//go:build soak

package clients

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

var djangoDrivers = []string{"DRIVER=psycopg", "DRIVER=psycopg2"}

// TestDjangoUpstream runs the transaction tests of Django's source distribution.
func TestDjangoUpstream(t *testing.T) {
	t.Parallel()
	w, python := newWorld(t), languages.PythonEnvironment(t, root)
	for _, driver := range djangoDrivers {
		got := w.runDjango(t, driver, python, "-m", "project.upstream", unpackDjangoTests(t))
		const want = "plain: 106 passed, 0 failed; two-phase: 106 passed, 0 failed\n"
		if !strings.HasSuffix(got, want) {
			t.Errorf("with %s, the output is\n%s\nwant %s", driver, got, want)
		}
	}
}

func unpackDjangoTests(t *testing.T) string {
	out := languages.Output(t, filepath.Join(root, "clients/python/tests/django-tests.sh"))
	// Warnings of pip may come first.
	lines := strings.Split(strings.TrimSpace(out), "\n")
	return lines[len(lines)-1]
}

// TestPythonMatchesMySQLBackends compares Django and SQLAlchemy with their own backends.
func TestPythonMatchesMySQLBackends(t *testing.T) {
	t.Parallel()
	for _, layout := range []string{"mariadb-mariadb", "mysql-mysql"} {
		t.Run(layout, func(t *testing.T) {
			w := newMixedWorld(t, layout)
			for _, driver := range []string{"pymysql", "mysqldb"} {
				t.Run(driver, func(t *testing.T) { w.compareMySQLBackends(t, driver) })
			}
		})
	}
}

func (w *world) compareMySQLBackends(t *testing.T, driver string) {
	python := w.setUpPythonAtMySQL(t, copyClient(t, t.TempDir(), pythonClient), driver)
	for name, arguments := range map[string]string{
		"sqlalchemy": "unittest at_mysql",
		"django":     djangoAtMySQL + " project.engine.differential",
		"test-mode":  "django test --settings=project.engine.settings --noinput project.mysql",
	} {
		t.Run(name, func(t *testing.T) {
			url := "GAVEL_URL=" + w.URL()
			if name == "test-mode" {
				url = w.forbiddenURL()
			}
			languages.Output(t, python(arguments, url, "SEEDS=20")...)
		})
	}
	t.Run("upstream", func(t *testing.T) {
		got := languages.Output(t, append(python("project.upstream"), unpackDjangoTests(t))...)
		const want = "plain: 104 passed, 0 failed; two-phase: 104 passed, 0 failed\n"
		if !strings.HasSuffix(got, want) {
			t.Errorf("the output is\n%s\nwant %s", got, want)
		}
	})
}

// TestLongDjangoEngine is TestDjangoEngine with both drivers, more programs and pytest-django.
func TestLongDjangoEngine(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, driver := range djangoDrivers {
		w.runDjangoEngine(t, driver, "PROGRAMS=200")
	}
	python := languages.PythonEnvironment(t, root, "requirements-django.txt")
	w.runDjango(t, w.forbiddenURL(), python, "-m", "pytest", "-p", "no:cacheprovider",
		"--ds=project.engine.settings", "--pyargs", "project.engine.tests")
}
