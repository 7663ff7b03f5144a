//go:build integration || soak

package clients

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestTypeScriptRegistration covers late and repeated registration, and the libraries' hooks.
func TestTypeScriptRegistration(t *testing.T) { runNodeTests(t, "registration.test.js") }

// TestTypeScriptBegin covers idempotency keys, and the names of unavailable databases.
func TestTypeScriptBegin(t *testing.T) { runNodeTests(t, "begin.test.js") }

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
