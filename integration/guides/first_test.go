//go:build integration || soak

package guides

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestFirstProgramsAreComplete runs the first program of each guide with no code around it.
func TestFirstProgramsAreComplete(t *testing.T) {
	t.Parallel()
	r, python := startDev(t), languages.PythonEnvironment(t, root)
	r.env["PATH"] = filepath.Dir(python) + ":" + r.env["PATH"]
	r.env["PYTHONPATH"] = t.TempDir()
	// pip builds the wheel, and installs it outside the clone.
	r.run(`python -m pip install --no-index --no-build-isolation --no-cache-dir \
		--target "$PYTHONPATH" "$CLONE/clients/python"`)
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
	r.writeSpringProgram("{{java.md: databases:}}")
	r.write("jta/Transfer.java", "{{jta.md: class Transfer}}")
	r.write("services/Main.java", "{{services.md: class Main}}")
	r.buildJava("boot4,web")
	r.expect("$JAVA bank.Main --spring.main.web-application-type=none"+withoutUnusedLibraries,
		transferred, "{{java.md: alice has 940}}")
	r.expectAtomic("$JAVA Transfer", transferred, "{{jta.md: alice has 940}}")

	const services = "$JAVA services.Main --server.address=127.0.0.1 --server.port=$SERVICE_PORT" +
		withoutUnusedLibraries
	r.expect(services, transferred, "{{services.md: alice has 940}}")
	r.exec(r.banks[0], "INSERT INTO veto DEFAULT VALUES")
	r.expect("! "+services, "", "vetoed by the test")
}

// buildJava compiles the reader's Java files with the starter and a profile of its driver's
// libraries. $JAVA then runs them.
func (r *reader) buildJava(profile string) {
	r.Helper()
	home, client := r.env["CLONE"]+"/clients/java", languages.JavaClient(r, root)
	starter := languages.Javac(r, root,
		slices.Concat(client, languages.JavaLibraries(r, root, "boot3,jta,web")),
		home+"/jta/src/main", home+"/starter/src/main")
	path := append([]string{"classes", client[0], starter, home + "/starter/src/main/resources",
		home + "/jta/src/main/resources"}, languages.JavaLibraries(r, root, profile)...)
	r.env["CLASSPATH"] = strings.Join(path, ":")
	// Without this property, ActiveMQ opens a socket to generate its ids.
	r.env["JAVA"] = strings.Join(languages.JVM(path...), " ") +
		" -Dactivemq.idgenerator.localport=1"
	r.run("javac -J" + languages.QuickJVM + " -Xlint:all,-classfile,-path -Werror -proc:none " +
		"-parameters -d classes */*.java")
}

// setJDBCAddresses points the Java guides' URLs and passwords to the banks.
func (r *reader) setJDBCAddresses() {
	r.Helper()
	for _, letter := range []string{"A", "B"} {
		bank := r.parseURL("BANK_" + letter)
		r.env[letter], _ = bank.User.Password()
		r.env["JDBC_"+letter] = languages.JDBC(r, bank.String())
		r.replace("//"+strings.ToLower(letter)+"/", "//"+bank.Host+"/")
	}
}
