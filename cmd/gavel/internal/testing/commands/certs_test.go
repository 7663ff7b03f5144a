package commands_test

import (
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
)

// files are the contents of all files below a directory. Only their owner may see any of it.
func files(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		if info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		if e.IsDir() {
			return nil
		}
		text, err := os.ReadFile(path)
		all[path] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// TestCertificatesSecureProcesses: a coordinator lets in the clients of its authority, and neither
// those of another one nor those without a certificate. A renewal needs no restart.
func TestCertificatesSecureProcesses(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "certs")
	other := filepath.Join(t.TempDir(), "certs")
	clitest.Run(t, "init", "certs", dir).Want(t, exit.OK, "coordinator localhost", "VALID UNTIL",
		"next:  add --tls "+dir+"/coordinator to gavel coordinator, or to gavel init")
	clitest.Run(t, "init", "certs", other).Want(t, exit.OK)
	files(t, dir)
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--tls", dir+"/coordinator")
	list := func(args ...string) clitest.Result {
		return clitest.Run(t, append([]string{"tx", "ls", "--coordinator", s.GRPC}, args...)...)
	}
	for range 2 {
		list("--tls", dir+"/app").Want(t, exit.OK)
		list("--tls", dir+"/sidecar").Want(t, exit.OK)
		clitest.Run(t, "init", "certs", dir, "--renew").Want(t, exit.OK, "renewed")
	}
	list("--tls", other+"/app").Want(t, exit.Unreachable, "authority")
	list("--tls-ca", dir+"/ca/cert.pem").Want(t, exit.Unreachable, "requires a client certificate")
	list("--tls", other+"/app", "--tls-ca", dir+"/ca/cert.pem").
		Want(t, exit.Unreachable, "refused this client's certificate")
}

// TestClientCannotServe: the certificate of an application does not make it a coordinator.
func TestClientCannotServe(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	clitest.Run(t, "init", "certs", dir).Want(t, exit.OK)
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--tls", dir+"/app")
	clitest.Run(t, "tx", "ls", "--coordinator", s.GRPC, "--tls", dir+"/operator").
		Want(t, exit.Unreachable, "certificate")
}

// TestNothingIsOverwritten: a later call adds certificates, and changes no file.
func TestNothingIsOverwritten(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "it's", "new")
	first := []string{"init", "certs", dir, "--server", "bank-a,db-a.example.org,10.0.0.7",
		"--client", "shop"}
	clitest.Run(t, first...).Want(t, exit.OK, "db-a.example.org localhost 10.0.0.7",
		"bank-a' to gavel participant", `it'\''s`)
	before := files(t, dir)
	clitest.Run(t, first...).Want(t, exit.OK, "exists")
	for _, args := range [][]string{{"--client", "bank-a"}, {"--server", "shop"},
		{"--client", "new", "--server", "bank-a"}} {
		clitest.Run(t, append([]string{"init", "certs", dir}, args...)...).
			Want(t, exit.Usage, "nothing was overwritten")
	}
	if diff := cmp.Diff(before, files(t, dir)); diff != "" {
		t.Error(diff)
	}
	r := clitest.Run(t, "init", "certs", dir, "--client", "new", "-o", "json").Want(t, exit.OK)
	var answer struct {
		Certificates []struct{ Name, Kind, State, Directory string }
	}
	if err := json.Unmarshal([]byte(r.Out), &answer); err != nil || len(answer.Certificates) != 1 ||
		answer.Certificates[0].State != "new" {
		t.Errorf("%+v, %v", answer, err)
	}
	after := files(t, dir)
	for path, text := range before {
		if after[path] != text {
			t.Errorf("%s was changed", path)
		}
	}
	if len(after) != len(before)+3 {
		t.Errorf("%d files, and %d before", len(after), len(before))
	}
}

// TestCertsUsage: what cannot be a name is refused, is not repeated, and leaves no file.
func TestCertsUsage(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "certs")
	for _, args := range [][]string{
		{"--client", ""}, {"--client", "../x"}, {"--client", "ca"}, {"--client", "Local"},
		{"--client", "a", "--server", "A"}, {"--client", strings.Repeat("x", 65)},
		{"--client", "postgres://u:hunter2@h/d"}, {"--server", "10.0.0.7"}, {"--server", "::1"},
		{"--server", "a,"}, {"--server", "a,h:7440"}, {"--server", "a,u:hunter2@h"},
		{"--server", "a@b"}, {"--renew"}, {"--renew", "--client", "a"},
	} {
		r := clitest.Run(t, append([]string{"init", "certs", dir}, args...)...).Want(t, exit.Usage)
		if strings.Contains(r.Out+r.Err, "hunter2") {
			t.Errorf("%v: %s", args, r.Err)
		}
	}
	clitest.Run(t, "init", "certs", "").Want(t, exit.Usage)
	if _, err := os.Stat(dir); err == nil {
		t.Error("a refused call made the directory")
	}
}
