//go:build integration || soak

package guides

import (
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestFirstProgramsAreComplete runs the first program of each guide with no code around it.
func TestFirstProgramsAreComplete(t *testing.T) {
	t.Parallel()
	r, python := startDev(t), languages.PythonEnvironment(t, root)
	r.env["PATH"] = filepath.Dir(python) + ":" + r.env["PATH"]
	r.env["PYTHONPATH"] = languages.PythonClient(t, root, python)
	for _, guide := range []struct{ program, transcript string }{
		{"{{python.md: import ConnectionPool}}", "{{python.md: $ python}}"},
		{"{{sqlalchemy.md: import gavel.sqlalchemy}}", "{{sqlalchemy.md: $ python}}"},
		{"{{django.md: settings.configure}}", "{{django.md: $ python}}"},
	} {
		r.write("transfer.py", guide.program)
		r.runTranscript(".", guide.transcript)
		r.expectChanges(transferred)
		r.expectAtomic("python transfer.py", transferred)
	}

	languages.TypeScriptClient(t, root)
	r.env["LIBRARIES"] = languages.NodeModules(t, root, "driver")
	r.run(`mkdir -p node_modules/@gavel-tx/client
		cp -r "$CLONE"/clients/typescript/{dist,package.json} node_modules/@gavel-tx/client
		ln -s "$LIBRARIES/pg" node_modules`)
	// A loaded machine can exceed the guide's timeout.
	r.replace("timeout: 5000", "timeout: 50000")
	r.write("transfer.mjs", "{{typescript.md: import pg}}")
	r.runTranscript(".", "{{typescript.md: $ node}}")
	r.expectChanges(transferred)
	r.expectAtomic("node transfer.mjs", transferred)

	r.setJDBCAddresses()
	r.write("application.yaml", "{{java.md: plain-commit: true}}")
	r.write("bank/Bank.java", "{{java.md: public void transfer}}")
	r.write("bank/Main.java", "{{java.md: class Main}}")
	r.buildJava("boot4")
	// The class path of the tests also has Flyway, which the guide's program does not use.
	r.expect("$JAVA bank.Main --spring.flyway.enabled=false", transferred,
		"{{java.md: alice has 940}}")
}
