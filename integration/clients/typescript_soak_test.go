//go:build soak

package clients

import (
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestTypeScriptTracers checks what each tracer records, and runs the basic behaviours under it.
func TestTypeScriptTracers(t *testing.T) {
	t.Setenv("SOAK_MODULES", languages.NodeModules(t, root, "soak"))
	for _, tracer := range []string{"datadog", "opentelemetry", "sentry"} {
		t.Run(tracer, func(t *testing.T) {
			t.Setenv("TRACER", tracer)
			t.Run("traces", func(t *testing.T) { runNodeTests(t, "soak/traces.test.js") })
			newWorld(t).runRows(t, basicBehaviours(), func(l *library, b behaviour) bool {
				return slices.Contains(typeScript.libraries, l) && l.driver == "" && l.can(b)
			})
		})
	}
}

func TestKyselyCancellation(t *testing.T) {
	t.Setenv("SOAK_MODULES", languages.NodeModules(t, root, "soak"))
	runNodeTests(t, "soak/kysely.test.js")
}

// TestTypeScriptORMs compares the hooks and propagations of two libraries with and without gavel.
func TestTypeScriptORMs(t *testing.T) {
	t.Setenv("ORM_MODULES", languages.NodeModules(t, root, "orms"))
	t.Run("mikro-orm", func(t *testing.T) { runNodeTests(t, "orms/mikro-orm.test.js") })
	for _, storage := range []string{"ASYNC_LOCAL_STORAGE", "CLS_HOOKED"} {
		t.Run(storage, func(t *testing.T) {
			t.Setenv("STORAGE_DRIVER", storage)
			runNodeTests(t, "orms/typeorm-transactional.test.js")
		})
	}
}

// TestTypeScriptSessionMutants covers the tests of shared sessions at PostgreSQL. Each mutant names
// a test file in place of a behaviour.
func TestTypeScriptSessionMutants(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	const sequences, commits = "postgres/sequences", "Missing expected rejection"
	for _, m := range []mutant{
		nodeMutant("borrowers", sequences, `return "lastval";`, ";", commits),
		nodeMutant("borrowers", sequences, `return "currval";`, ";", commits),
		nodeMutant("cleanup", "postgres/branch", "=== inFailedTransaction", "=== 0", "are reused"),
	} {
		t.Run(m.behaviour, func(t *testing.T) {
			dir := copyClient(t, t.TempDir(), typeScript)
			m.write(t, dir)
			out := runFailing(t, append(w.nodeTestCommand(t, dir), "--test-name-pattern=^(pg|each)",
				dir+"/driver/"+m.behaviour+".test.js"))
			if !strings.Contains(out, m.says) {
				t.Errorf("the output lacks %q:\n%s", m.says, out)
			}
		})
	}
}

// TestTypeScriptSeams removes each private name of a library in turn, and checks the patches.
func TestTypeScriptSeams(t *testing.T) {
	t.Parallel()
	runNodeTests(t, "seams.test.js")
}
