package commands_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// unpack reads the files of a bundle. Profiles are decompressed.
func unpack(t *testing.T, name string) map[string]string {
	t.Helper()
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	zip, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for archive := tar.NewReader(zip); ; {
		head, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}
		var from io.Reader = archive
		if strings.HasSuffix(head.Name, ".pprof") {
			if from, err = gzip.NewReader(archive); err != nil {
				t.Fatal(err)
			}
		}
		body, err := io.ReadAll(from)
		if err != nil {
			t.Fatal(err)
		}
		files[strings.TrimPrefix(head.Name, "gavel-debug/")] = string(body)
	}
}

// TestBundleHasNoPassword: it has all that it announces, and the passwords of two databases, which
// stand in the settings, in the environment and in a server log, are nowhere.
func TestBundleHasNoPassword(t *testing.T) {
	const inFile, inVariable = "hunter2-Pa%24s", "correct horse"
	dir, db := t.TempDir(), testmain.RefusingAddr(t)
	t.Setenv("BANK_B", fmt.Sprintf("postgres://u:%s@%s/d?gavel_owner_role=r",
		strings.ReplaceAll(inVariable, " ", "%20"), db))
	config, log := filepath.Join(dir, "gavel.yaml"), filepath.Join(dir, "server.log")
	for name, text := range map[string]string{
		config: fmt.Sprintf("data: %s\ncall-timeout: 1s\nresource:\n"+
			"  bank_a: postgres://u:%s@%s/d\n  bank_b: env:BANK_B\n", clitest.Log(t), inFile, db),
		log: "a proxy said: login " + inVariable + ", then hunter2-Pa$s\n",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := clitest.Start(t, "coordinator", "--config", config, "--sweep", "20ms")
	t.Setenv("GAVEL_ADDR", s.GRPC)
	out := filepath.Join(dir, "bundle.tar.gz")
	args := []string{"debug", "bundle", "--config", config, "--http", s.HTTP, "--out", out,
		"--server-log", log}
	r := clitest.Run(t, args...).Want(t, exit.OK, "read it before you share it")
	files := unpack(t, out)
	folder := "coordinator-" + strings.ReplaceAll(s.HTTP, ":", "-") + "/"
	for name, has := range map[string]string{"version.json": "version", "log.json": "log_id",
		"settings.yaml": "bank_b: postgres://u@" + db, "doctor.json": "bank_a",
		"prepared.json": "bank_a", "server.log": "login [password], then [password]",
		folder + "metrics.txt": "gavel_log_owner 1", folder + "ready.txt": "resource bank_a",
		folder + "transactions.json": "{", folder + "goroutines.txt": "goroutine profile",
		folder + "heap.pprof": "inuse_space", folder + "cpu.pprof": "cpu"} {
		if !strings.Contains(files[name], has) || !strings.Contains(r.Out, name) {
			t.Errorf("%s has no %q: %.500s", name, has, files[name])
		}
	}
	for name, body := range files {
		for _, secret := range []string{inFile, "hunter2", inVariable, "correct%20horse", "horse"} {
			if bytes.Contains([]byte(body), []byte(secret)) || strings.Contains(r.Out, secret) {
				t.Errorf("%s has the password %q", name, secret)
			}
		}
	}
	clitest.Run(t, args...).Want(t, exit.Usage, "file exists", "--out")
}

// TestBundleOfAStoppedCoordinator says why the running one is missing.
func TestBundleOfAStoppedCoordinator(t *testing.T) {
	t.Parallel()
	out, gone := filepath.Join(t.TempDir(), "bundle.tar.gz"), testmain.RefusingAddr(t)
	clitest.Run(t, "debug", "bundle", "--http", gone, "--out", out).Want(t, exit.OK)
	name := "coordinator-" + strings.ReplaceAll(gone, ":", "-") + "/error.txt"
	if files := unpack(t, out); !strings.Contains(files[name], "connection refused") {
		t.Errorf("%v", files)
	}
}

func TestBundleHasNoSecretOfABroker(t *testing.T) {
	t.Parallel()
	dir, gone := t.TempDir(), testmain.RefusingAddr(t)
	config, log := filepath.Join(dir, "gavel.yaml"), filepath.Join(dir, "server.log")
	for name, text := range map[string]string{
		config: fmt.Sprintf("data: %s\npublish:\n  a: kafka://u:hunter2@%[2]s,%[2]s\n"+
			"  b: http://%[2]s/hook/hunter3\n  c: env:BROKER\n"+
			"  d: u:hunter4@%[2]s\n  e: nats://hunter5@%[2]s\n", clitest.Log(t), gone),
		log: "a proxy said: login hunter2, then hunter5\n",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	out := filepath.Join(dir, "bundle.tar.gz")
	clitest.Run(t, "debug", "bundle", "--config", config, "--http", gone, "--out", out,
		"--server-log", log).Want(t, exit.OK)
	files := unpack(t, out)
	for name, body := range files {
		if strings.Contains(body, "hunter") {
			t.Errorf("%s has a secret: %s", name, body)
		}
	}
	if got := files["settings.yaml"]; !strings.Contains(got, "kafka://") ||
		!strings.Contains(got, "env:BROKER") {
		t.Errorf("the settings do not name the kinds of brokers: %s", got)
	}
}
