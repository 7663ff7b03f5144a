//go:build soak

package clients

import (
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// TestPythonUnderTracers runs the basic rows under each tracer. The traces must have the
// application's statements, and must lack the statements that guard and prepare a branch.
func TestPythonUnderTracers(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	python := languages.PythonEnvironment(t, root, "requirements-tracers.txt")
	libraries := slices.DeleteFunc(slices.Clone(pythonClient.libraries),
		func(l *library) bool { return l.title == "" })
	for _, tracer := range []string{"datadog", "opentelemetry", "sentry"} {
		t.Run(tracer, func(t *testing.T) {
			traces := &pythonTraces{}
			arguments := []string{python, "-m", "driver.traced", tracer,
				w.startServer(traces.collect).URL}
			for _, l := range libraries {
				arguments = append(arguments, l.name)
			}
			prepare := func(_ *testing.T, dir string) map[string][]string {
				command := append([]string{"env", pythonPath(dir)}, arguments...)
				return map[string][]string{"": command}
			}
			d := &drivers{t: t, language: &language{name: pythonClient.name, prepare: prepare}}
			driver := d.get(t, &library{})
			for _, l := range libraries {
				t.Run(l.name, func(t *testing.T) {
					w.runTracedPythonRows(t, l, driver)
					traces.checkAndClear(t, tracer, l)
				})
			}
		})
	}
}

func (w *world) runTracedPythonRows(t *testing.T, l *library, driver *testproc.Process) {
	for _, name := range []string{"commits", "block-fails", "statement-fails", "error-ignored",
		"prepare-fails", "isolation", "lock-table", "stray-commit", "nested-block", "context",
		"inner-transaction", "unjoined-work", "native-errors", "plain-commit", "test-mode"} {
		b, found := findBehaviour(name)
		if !found {
			t.Fatalf("the contract has no row %s", name)
		}
		if !l.can(b) {
			continue
		}
		if err := w.newTrial(l, driver, &party{size: 1}, hang).try(b); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// pythonTraces stands in for a tracer's server.
type pythonTraces struct {
	mu     sync.Mutex
	bodies strings.Builder
}

func (p *pythonTraces) collect(out http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, err := io.Copy(&p.bodies, r.Body); err != nil {
		http.Error(out, err.Error(), http.StatusBadRequest)
		return
	}
	_, _ = io.WriteString(out, "{}") // The tracer may have been stopped.
}

func (p *pythonTraces) checkAndClear(t *testing.T, tracer string, l *library) {
	p.mu.Lock()
	defer p.mu.Unlock()
	defer p.bodies.Reset()
	want := `UPDATE \W*acct`
	if tracer == "sentry" && strings.HasPrefix(l.name, "psycopg") {
		want = "program" // Sentry has no integration for these drivers.
	}
	if !regexp.MustCompile(want).MatchString(p.bodies.String()) {
		t.Errorf("%d bytes of traces lack %q", p.bodies.Len(), want)
	}
	own := regexp.MustCompile(`PREPARE TRANSACTION|gavel\.(branch|ordinary)|WITH HOLD|` +
		`pg_foreign_data_wrapper`)
	if found := own.FindString(p.bodies.String()); found != "" {
		t.Errorf("the traces have a statement of gavel with %q", found)
	}
}
