//go:build integration || soak

package clients

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// Python's helpers are the sessions of SQLAlchemy. A block refuses other connections of a pool.
var _ = registerHelpers(&helperLanguage{name: "python", command: commandPythonHelpers,
	libraries: []helperLibrary{
		{name: "sqlalchemy-psycopg", has: listSessionTraits(hasMySQL)},
		{name: "sqlalchemy-psycopg2", has: listSessionTraits(hasMySQL)},
		{name: "sqlalchemy-asyncpg", has: listSessionTraits()},
		{name: "sqlalchemy-psycopg-asyncio", has: listSessionTraits()},
	}})

func listSessionTraits(more ...trait) []trait {
	return append([]trait{hasBeginEvents, hasAcquireEvents, hasConcurrency}, more...)
}

func commandPythonHelpers(t *testing.T, tree, _ string) []string {
	path := filepath.Join(tree, "clients", "python") + string(os.PathListSeparator) +
		filepath.Join(root, "clients", "python", "tests")
	return []string{"env", "PYTHONDONTWRITEBYTECODE=1", "PYTHONPATH=" + path,
		languages.PythonEnvironment(t, root), "-m", "driver.helpers"}
}
