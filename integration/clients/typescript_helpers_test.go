//go:build integration || soak

package clients

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

var _ = registerHelpers(&helperLanguage{name: "typescript", command: nodeHelpersCommand,
	libraries: []helperLibrary{
		{"pg", []trait{hasConcurrency, hasMySQL, hasConnections, hasAcquireEvents}},
		{"knex", []trait{hasConcurrency, hasMySQL}},
		{"kysely", []trait{hasConcurrency, hasMySQL, hasConnections}},
		{"kysely-0.29", []trait{hasConcurrency, hasMySQL, hasConnections}},
		{"drizzle", []trait{hasConcurrency, hasMySQL}},
		{"typeorm",
			[]trait{hasConcurrency, hasMySQL, hasConnections, hasAcquireEvents, hasBeginEvents}},
		{"typeorm-0.3", []trait{hasConcurrency, hasConnections, hasAcquireEvents, hasBeginEvents}},
		{"sequelize", []trait{hasConcurrency, hasMySQL}},
		{"prisma", []trait{hasConcurrency}},
		{"mikro-orm", []trait{hasConcurrency, hasBeginEvents}},
		{"mikro-orm-7", []trait{hasConcurrency, hasBeginEvents}},
	}})

// nodeHelperDrivers has the folder of each test's driver. All libraries share its process.
var nodeHelperDrivers sync.Map

func nodeHelpersCommand(t *testing.T, tree, _ string) []string {
	t.Helper()
	dir, isKnown := nodeHelperDrivers.Load(t)
	if !isKnown {
		copied := copyClient(t, t.TempDir(), typeScript)
		languages.LinkNodeLibraries(t, root, copied)
		if tree != root {
			dist := filepath.Join(copied, "dist")
			rig.Must(t, os.RemoveAll(dist))
			rig.Must(t, os.CopyFS(dist,
				os.DirFS(filepath.Join(languages.TypeScriptClient(t, tree), "dist"))))
		}
		dir, _ = nodeHelperDrivers.LoadOrStore(t, copied)
	}
	return []string{"env", "ORM_MODULES=" + languages.NodeModules(t, root, "orms"),
		"NEWEST_MODULES=" + languages.NodeModules(t, root, "newest"),
		"node", dir.(string) + "/driver/helpers/main.js"}
}
