//go:build integration || soak

package guides

import (
	"net/url"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// makeStubs makes the Python classes of our messages, as the example says, and returns their
// folder.
func makeStubs(t *testing.T) string {
	t.Helper()
	protos, err := filepath.Glob(filepath.Join(root, "proto/gavel/v1/*.proto"))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	must(t, nil, append([]string{"protoc", "--proto_path=" + filepath.Join(root, "proto"),
		"--python_out=" + dir}, protos...)...)
	return dir
}

// java returns the environment of the examples in Java, which do not reach a Unix socket.
func (w *world) java() []string {
	env := []string{"GAVEL_URL=" + w.url(), "CLASSPATH=" + languages.Java(w.t, root)}
	for i, variable := range []string{"JDBC_A", "JDBC_B"} {
		w.banks[i].exec(w.t, `ALTER ROLE app PASSWORD 'secret'`)
		at, err := url.Parse(w.banks[i].dsn)
		if err != nil {
			w.t.Fatal(err)
		}
		env = append(env, variable+"="+languages.JDBC(w.t,
			"postgres://app:secret@127.0.0.1:"+at.Query().Get("port")+at.Path))
	}
	return env
}

// buildJDBCExample returns the command of java/jdbc. TestJavaExamples builds
// both Java projects with Maven.
func buildJDBCExample(t *testing.T) []string {
	t.Helper()
	path := languages.JavaClient(t, root)
	path = append(path, languages.Javac(t, root, path, examples+"java/jdbc/src"))
	return append(languages.JVM(path...), "example.TransferJdbc")
}
