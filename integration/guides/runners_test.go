//go:build soak

package guides

import (
	"fmt"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// TestRunnersStartACoordinator runs an application's tests on databases that were never set up.
// The clients find gavel on the PATH.
func TestRunnersStartACoordinator(t *testing.T) {
	t.Parallel()
	r, servers := newReader(t), map[string]*pghost.Server{}
	for _, bank := range []string{"ADMIN_A", "ADMIN_B"} {
		servers[bank] = testdb.StartPostgres(t,
			pghost.Config{Settings: map[string]string{"fsync": "off"}},
			"CREATE TABLE acct AS SELECT 100 AS bal")
		r.env[bank] = servers[bank].TCPDSN("postgres")
	}
	r.env["XDG_STATE_HOME"], r.env["TMPDIR"] = t.TempDir(), t.TempDir()
	r.copyProgram("runners")
	moved := 0
	expectTransfers := func(count int, command string) {
		t.Helper()
		r.run(command)
		moved += count
		const assert = "DO 'BEGIN ASSERT (SELECT bal FROM acct) = %d; END'"
		testdb.Exec(t, servers["ADMIN_A"], "postgres", fmt.Sprintf(assert, 100-moved))
		testdb.Exec(t, servers["ADMIN_B"], "postgres", fmt.Sprintf(assert, 100+moved))
	}

	r.write("conftest.py", "{{testing-your-application.md: pytest.fixture}}")
	r.write("coordinated.py", "{{testing-your-application.md: TransactionTestCase}}")
	r.env["PYTHON"] = languages.PythonEnvironment(t, root)
	r.env["PYTHONPATH"] = languages.PythonClient(t, root, r.env["PYTHON"])
	expectTransfers(1, `"$PYTHON" -m pytest pytest_suite.py`)
	r.run(`"$PYTHON" -m django test --settings django_settings --parallel 2 django_suite`,
		"Ran 6 tests")

	r.write("coordinator.mjs", "{{testing-your-application.md: startTestCoordinator}}")
	languages.TypeScriptClient(t, root)
	r.env["STOCK"] = languages.NodeModules(t, root, "stock")
	r.env["RUNNERS"] = languages.NodeModules(t, root, "runners")
	r.run(`mkdir -p node_modules/@gavel-tx/client
		cp -r "$CLONE"/clients/typescript/{dist,package.json} node_modules/@gavel-tx/client
		ln -s "$STOCK/pg" node_modules
		cp bank.test.cjs second.test.cjs`)
	expectTransfers(2, `"$STOCK/.bin/jest" --maxWorkers=2`)
	expectTransfers(2, `"$RUNNERS/.bin/vitest" run`)
	expectTransfers(1, "node --test node-suite.mjs")

	r.write("spring/CoordinatedTest.java",
		"{{testing-your-application.md: @DynamicPropertySource}}")
	for bank := range servers {
		r.env[bank] = languages.JDBC(t, r.env[bank])
	}
	r.buildJava("boot3,jta,web")
	expectTransfers(1, "$JAVA SpringSuite")
}
