//go:build soak

package guides

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// TestSecuredClients: the clients prove their names by a certificate or a token, and are refused
// without either. The error for a wrong address names the cure.
func TestSecuredClients(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	const token = "a token of the test"
	policy := fmt.Sprintf("principals:\n  app: {role: client, resources: [store]}\n"+
		"  report: {role: client, resources: [store], token: \"sha256:%x\"}\n",
		sha256.Sum256([]byte(token)))
	if err := os.WriteFile(in("access.yaml"), []byte(policy), 0o600); err != nil {
		t.Fatal(err)
	}
	must(t, nil, gavel, "init", "certs", in("certs"))
	must(t, nil, gavel, "log", "init", in("log"))
	server := testproc.Serve(t, testproc.Command(
		nil, gavel, "coordinator", "--data", in("log"), "--tls",
		in("certs/coordinator"), "--access", in("access.yaml"), "--resource",
		"store=kv:"+in("kv")))
	url := "https://" + server.HTTP
	// Without a client's certificate.
	if err := os.Mkdir(in("authority"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Link(in("certs/app/ca.pem"), in("authority/ca.pem")); err != nil {
		t.Fatal(err)
	}
	for name, command := range securedPrograms(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			byCertificate := []string{"GAVEL_URL=" + url, "GAVEL_TLS=" + in("certs/app")}
			must(t, byCertificate, command...)
			nameless := []string{"GAVEL_URL=" + url, "GAVEL_TLS=" + in("authority")}
			must(t, append(nameless, "GAVEL_TOKEN="+token), command...)
			s := run(t, nameless, command...)
			if s.code == 0 || !strings.Contains(s.text, "Refused") {
				t.Errorf("a client without a name: exit %d\n%s", s.code, s.text)
			}
			// Only errors that end the call without retries have these texts.
			for cure, env := range map[string][]string{
				"a gRPC port:": {"GAVEL_URL=https://" + server.GRPC, byCertificate[1]},
				"requires TLS": {"GAVEL_URL=http://" + server.HTTP},
				"in GAVEL_TLS": {"GAVEL_URL=" + url},
			} {
				if s := run(t, env, command...); s.code == 0 || !strings.Contains(s.text, cure) {
					t.Errorf("%s: exit %d, want an error with %q\n%s", env, s.code, cure, s.text)
				}
			}
		})
	}
}

// securedPrograms make an empty transaction, with the settings of the environment.
func securedPrograms(t *testing.T) map[string][]string {
	t.Helper()
	python := languages.Python(t)
	module, err := filepath.Abs(filepath.Join(languages.TypeScriptClient(t, root), "dist/index.js"))
	if err != nil {
		t.Fatal(err)
	}
	java := languages.JavaClient(t, root)
	java = append(java, languages.Javac(t, root, java, "testdata/examples/Secured.java"))
	return map[string][]string{
		"java": append(languages.JVM(java...), "Secured"),
		"python": {"env", "PYTHONPATH=" + languages.PythonClient(t, root, python), python, "-c",
			"import gavel\nwith gavel.connect(plain_commit=False).transaction('store'): pass"},
		"typescript": {"node", "--input-type=module", "--eval",
			"import { connect } from '" + module + "';\n" +
				"await connect({}, { plainCommit: false })" +
				".transaction(['store'], async () => {});"},
	}
}
