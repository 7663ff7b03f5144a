package languages

import (
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// modules are what the examples in Python import.
const modules = "google.protobuf, grpc, psycopg, psycopg2, sqlalchemy"

// Pythons are where a Python may be. Debian's may not be the first one.
var Pythons = []string{"python3", "/usr/bin/python3"}

var findPython = sync.OnceValue(func() int {
	return slices.IndexFunc(Pythons, func(python string) bool {
		return exec.Command(python, "-c", "import "+modules).Run() == nil
	})
})

// Python returns the first of them that has what the examples import.
func Python(t testing.TB) string {
	t.Helper()
	if findPython() < 0 {
		t.Fatal("no python3 has the examples' packages; as root, .ci/run --install installs them")
	}
	return Pythons[findPython()]
}

// Bytecode lets Python cache compiled modules. Many container images turn that off, and then each
// process compiles the client again.
func Bytecode() testmain.Need {
	return testmain.Setup(func(*testmain.Shared) error {
		return os.Unsetenv("PYTHONDONTWRITEBYTECODE")
	})
}

// PythonClient copies the client for Python, compiles it with that interpreter, and returns the
// folder, which belongs into PYTHONPATH. The root is that of the module.
func PythonClient(t testing.TB, root, python string) string {
	t.Helper()
	dir := t.TempDir()
	source := os.DirFS(filepath.Join(root, "clients", "python", "gavel"))
	if err := os.CopyFS(filepath.Join(dir, "gavel"), source); err != nil {
		t.Fatal(err)
	}
	Output(t, python, "-m", "compileall", "-q", dir)
	return dir
}

// PythonEnvironment returns the interpreter of a virtual environment with the current versions of
// the libraries that the client supports. Extras name further requirement files of its tests.
func PythonEnvironment(t testing.TB, root string, extras ...string) string {
	t.Helper()
	script := filepath.Join(root, "clients", "python", "environment.sh")
	out := Output(t, append([]string{script}, extras...)...)
	// Warnings of pip may come first.
	lines := strings.Split(strings.TrimSpace(out), "\n")
	return filepath.Join(lines[len(lines)-1], "bin", "python")
}

// Node copies the examples for Node.js, installs their packages there, and returns the folder.
func Node(t testing.TB, root string) string {
	t.Helper()
	scratch := t.TempDir()
	dir := filepath.Join(scratch, "examples", "node")
	if err := os.CopyFS(dir, os.DirFS(filepath.Join(root, "examples", "node"))); err != nil {
		t.Fatal(err)
	}
	TypeScriptClient(t, root)
	// The copy sees the protos and our client where the examples see them.
	for _, name := range []string{"proto", "clients"} {
		to, err := filepath.Abs(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(to, filepath.Join(scratch, name)); err != nil {
			t.Fatal(err)
		}
	}
	Output(t, "npm", "--prefix", dir, "ci", "--ignore-scripts", "--no-audit", "--no-fund",
		"--prefer-offline", "--fetch-retries", "5")
	return dir
}

// QuickJVM is an option of java for programs that end at once: it compiles them only lightly.
const QuickJVM = "-XX:TieredStopAtLevel=1"

// JDBC returns the address of a PostgreSQL database for JDBC, which has another form.
func JDBC(t testing.TB, dsn string) string {
	t.Helper()
	at, err := url.Parse(dsn)
	if err != nil {
		t.Fatal(err)
	}
	password, _ := at.User.Password()
	return "jdbc:postgresql://" + at.Host + at.Path + "?" +
		url.Values{"user": {at.User.Username()}, "password": {password}}.Encode()
}

// Output returns what a program prints, and ends the test if it fails.
func Output(t testing.TB, command ...string) string {
	t.Helper()
	return testproc.MustRun(t, exec.CommandContext(t.Context(), command[0], command[1:]...))
}
