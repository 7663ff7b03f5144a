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

	r.checkFirstGoPrograms()
	r.checkFirstJavaPrograms()
}

func (r *reader) checkFirstGoPrograms() {
	r.Helper()
	// The clone stands in for the reader's module.
	r.replace("go run main.go", `go run -C "$CLONE" "$PWD/main.go"`)
	for _, guide := range []struct{ program, transcript string }{
		{"{{go.md: package main}}", "{{go.md: $ go run}}"},
		{"{{services.md: package main}}", "{{services.md: $ go run}}"},
	} {
		r.write("main.go", guide.program)
		r.runTranscript(".", guide.transcript)
		r.expectChanges(transferred)
		r.expectAtomic(`go run -C "$CLONE" "$PWD/main.go"`, transferred)
	}
}

// withoutUnusedLibraries turns off Flyway and JPA, which only the class path of the tests has.
const withoutUnusedLibraries = " --spring.flyway.enabled=false --spring.autoconfigure.exclude=" +
	"org.springframework.boot.hibernate.autoconfigure.HibernateJpaAutoConfiguration" +
	" --spring.data.jpa.repositories.enabled=false"

func (r *reader) writeSpringProgram(settings string) {
	r.Helper()
	r.write("application.yaml", settings)
	r.write("bank/Bank.java", "{{java.md: public void transfer}}")
	r.write("bank/Main.java", "{{java.md: class Main}}")
}

func (r *reader) checkFirstJavaPrograms() {
	r.Helper()
	r.setJDBCAddresses()
	r.reserveService("http://localhost:8080")
	r.writeSpringProgram("{{java.md: plain-commit: true}}")
	r.write("jta/Transfer.java", "{{jta.md: class Transfer}}")
	r.write("services/Main.java", "{{java-services.md: class Main}}")
	r.buildJava("boot4,web")
	r.expect("$JAVA bank.Main --spring.main.web-application-type=none"+withoutUnusedLibraries,
		transferred, "{{java.md: alice has 940}}")
	r.expectAtomic("$JAVA Transfer", transferred, "{{jta.md: alice has 940}}")

	const services = "$JAVA services.Main --server.address=127.0.0.1 --server.port=$SERVICE_PORT" +
		withoutUnusedLibraries
	r.expect(services, transferred, "{{java-services.md: alice has 940}}")
	r.exec(r.banks[0], "INSERT INTO veto DEFAULT VALUES")
	r.expect("! "+services, "", "vetoed by the test")
}
