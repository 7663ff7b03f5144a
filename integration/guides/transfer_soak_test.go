//go:build soak

package guides

import (
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// TestOtherTransfers has the examples that need long builds or further libraries.
func TestOtherTransfers(t *testing.T) {
	t.Parallel()
	r, python, node := startWithSidecars(t), languages.Python(t), languages.Node(t, root)
	env := listExampleEnv(t, r)
	sql := listExampleEnv(t, r, "PYTHONPATH="+makeStubs(t),
		"BANK_A="+r.Databases[0].Sidecar.GRPC, "BANK_B="+r.Databases[1].Sidecar.GRPC)
	commit := losingHTTP("CommitTransaction")
	checkExamples(t, r, []example{
		{name: "sqlc", move: program(env, buildExample(t, "sqlc"))},
		{name: "services", move: startServices(t, env)},
		{name: "pg", move: program(env, "node", node+"/transfer-pg.mjs"), losing: commit},
		{name: "JDBC", move: program(env, buildJDBCExample(t)...), losing: commit},
		{name: "python over gRPC", move: program(sql, python, examples+"python/transfer_grpc.py"),
			losing: losingGRPC, sessions: true},
		{name: "node over gRPC", move: program(sql, "node", node+"/transfer-grpc.mjs"),
			losing: losingGRPC, sessions: true},
	})
}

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

// buildJDBCExample returns the command of java/jdbc. TestJavaExamples builds
// both Java projects with Maven.
func buildJDBCExample(t *testing.T) []string {
	t.Helper()
	path := languages.JavaClient(t, root)
	path = append(path, languages.Javac(t, root, path, examples+"java/jdbc/src"))
	return append(languages.JVM(path...), "example.TransferJdbc")
}

// startServices starts the three services, and is what their customers do.
func startServices(t *testing.T, env []string) func(*testing.T, transfer, ...string) said {
	t.Helper()
	env = slices.Concat(env, []string{"LISTEN=127.0.0.1:0"})
	env = append(env, "DEBIT="+startService(t, "gRPC", env, buildExample(t, "services/debit")))
	env = append(env, "CREDIT="+startService(t, "HTTP", env, buildExample(t, "services/credit")))
	address := startService(t, "HTTP", env, buildExample(t, "services/front"))
	// What the answers come to as an exit code.
	codes := map[int]int{http.StatusOK: 0, http.StatusConflict: 1}
	return func(t *testing.T, x transfer, _ ...string) said {
		answer, err := http.PostForm("http://"+address+"/transfer",
			url.Values{"from": {x.from}, "to": {x.to}, "amount": {x.amount}})
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		text, err := io.ReadAll(answer.Body)
		if err != nil {
			t.Fatal(err)
		}
		code, ok := codes[answer.StatusCode]
		if !ok {
			code = 5
		}
		return said{code, string(text)}
	}
}

// startService starts an example, and returns the address that it prints after the title.
func startService(t *testing.T, title string, env []string, program string) string {
	t.Helper()
	address, err := testproc.Start(t, testproc.Command(env, program)).AwaitAddress(title)
	if err != nil {
		t.Fatal(err)
	}
	return address
}
