//go:build integration || soak

package clients

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

var pythonClient = register(&language{name: "python", title: "Python", libraries: pythonLibraries(),
	prepare: preparePython, mutants: slices.Concat(pythonMutants, djangoMutants),
	has: []trait{cures, reportsFailures}})

// plainPsycopg2 is a connection without gavel's connection_factory. TestPlainPsycopg2 has its rows.
var plainPsycopg2 = &library{name: "psycopg2-plain", has: []trait{texts, statementLists},
	refusals: map[string]string{"pool": "pool.getconn()"}}

func pythonLibraries() []*library {
	const twice, autocommit = "has joined transaction", "AUTOCOMMIT cannot join"
	const mysql, unawaited = "MariaDB and MySQL", "await tx.join"
	bare := []trait{texts, seesAll, joinsLate, statementLists}
	session := []trait{hooksBefore, hooksAfter}
	plainSession := []trait{hooksBefore, hooksAfter, hiddenCalls}
	blocking := map[string]string{"twice": twice, "lookalike": "pass a connection of psycopg"}
	connection := map[string]string{"twice": twice, "autocommit": autocommit,
		"engine": "engine.connect()"}
	return addPythonApplicationTraits([]*library{
		{name: "psycopg", title: "psycopg", has: bare, refusals: map[string]string{
			"twice": twice, "lookalike": "pass a connection of psycopg", "aiomysql": mysql,
			"pool": "pool.connection()", "pipeline": "then enter pipeline()"}},
		{name: "psycopg-asyncio", title: "psycopg for asyncio", has: bare,
			refusals: map[string]string{"twice": twice, "blocking": "block the event loop",
				"unawaited": unawaited}},
		{name: "psycopg2", title: "psycopg2", has: bare,
			refusals: map[string]string{"twice": twice, "pool": "pool.getconn()"}},
		{name: "asyncpg", title: "asyncpg", has: bare,
			refusals: map[string]string{"twice": twice, "pool": "pool.acquire()",
				"begun": "join it first", "unawaited": unawaited}},
		{name: "sqlalchemy-connection", title: "SQLAlchemy, connection", driver: "orm",
			has: []trait{texts, seesAll, joinsLate, hooksBefore}, refusals: connection},
		{name: "sqlalchemy-session", title: "SQLAlchemy, session", driver: "orm",
			has: plainSession,
			refusals: map[string]string{"twice": "bind=engine",
				"autocommit": autocommit, "twophase": "leave that option out", "cymysql": mysql}},
		{name: "sqlalchemy-binds", title: "SQLAlchemy, session with several binds", driver: "orm",
			has:      session,
			refusals: map[string]string{"twice": "bind=engine", "half": "bind=engine"}},
		{name: "sqlalchemy-asyncio-connection", title: "SQLAlchemy for asyncio, connection",
			driver: "orm", has: []trait{hooksBefore}, refusals: connection},
		{name: "sqlalchemy-asyncio-session", title: "SQLAlchemy for asyncio, session",
			driver:   "orm",
			has:      []trait{hooksBefore, hooksAfter, defersWrites},
			refusals: map[string]string{"autocommit": autocommit, "unawaited": "has not joined"}},
		{name: "django", title: "Django", driver: "orm", has: []trait{texts, hooksAfter},
			refusals: map[string]string{"autocommit_off": "set_autocommit(True)"}},

		{name: "pymysql", driver: "mysql", has: []trait{texts, onlyMySQL}, refusals: blocking},
		{name: "mysqlclient", driver: "mysql", has: []trait{texts, onlyMySQL}, refusals: blocking},
		{name: "psycopg-autocommit", has: []trait{texts}, refusals: blocking},
		{name: "psycopg-traced", refusals: blocking},
		{name: "django-registered", driver: "django", has: []trait{texts, hooksAfter},
			refusals: map[string]string{"inside_atomic": "the outermost block"}},
		{name: "debian-psycopg", driver: "debian", has: bare, refusals: blocking},
		{name: "debian-sqlalchemy", driver: "debian", has: plainSession,
			refusals: map[string]string{"autocommit": autocommit}},
	})
}

func addPythonApplicationTraits(libraries []*library) []*library {
	pool := []trait{ambient, nativeErrors, versionChecks}
	session := []trait{testMode, beginListeners, outcomeSignals, outerBlocks}
	service := []trait{callsServices, servesCalls}
	django := slices.Concat(service,
		[]trait{testMode, outerBlocks, interrupts, outcomeSignals, atomicRequests})
	traits := map[string][]trait{
		"psycopg": slices.Concat(service,
			[]trait{testMode, outerBlocks, interrupts}),
		"psycopg-asyncio":   {testMode, outerBlocks},
		"psycopg2":          {testMode, interrupts},
		"asyncpg":           slices.Concat(service, []trait{testMode, outerBlocks}),
		"django":            django,
		"django-registered": django,

		"sqlalchemy-connection":         {testMode, beginListeners, interrupts},
		"sqlalchemy-session":            slices.Concat(session, service, []trait{interrupts}),
		"sqlalchemy-binds":              {testMode, beginListeners, outcomeSignals},
		"sqlalchemy-asyncio-connection": {testMode, beginListeners},
		"sqlalchemy-asyncio-session":    slices.Concat(session, []trait{servesCalls}),
		"debian-sqlalchemy":             {beginListeners, outcomeSignals, outerBlocks},
	}
	for _, l := range libraries {
		if more, ok := traits[l.name]; ok {
			l.has = slices.Concat(l.has, pool, more)
		}
	}
	return libraries
}

// preparePython runs the current libraries in a virtual environment, and the older ones with the
// interpreter of the examples.
func preparePython(t *testing.T, dir string) map[string][]string {
	current := languages.PythonEnvironment(t, root)
	commands := map[string][]string{}
	for driver, python := range map[string]string{
		"": current, "orm": current, "django": current, "mysql": current,
		"debian": languages.Python(t)} {
		commands[driver] = []string{"env", "GAVEL_URL=http://" + testmain.RefusingAddr(t),
			pythonPath(dir), python, "-m", "driver"}
	}
	for _, l := range append(pythonLibraries(), plainPsycopg2) {
		commands[l.driver] = append(commands[l.driver], l.name)
	}
	return commands
}

func pythonPath(dir string) string {
	return "PYTHONPATH=" + dir + string(os.PathListSeparator) + filepath.Join(dir, "tests")
}

// TestPythonMisuse runs the client's tests of ordinary mistakes, which need real servers.
func TestPythonMisuse(t *testing.T) {
	t.Parallel()
	w, dir := newWorld(t), copyClient(t, t.TempDir(), pythonClient)
	w.runProgram(t, pythonPath(dir),
		languages.PythonEnvironment(t, root), "-m", "unittest", "discover", "--verbose",
		"--start-directory", filepath.Join(dir, "tests", "misuse"))
}
