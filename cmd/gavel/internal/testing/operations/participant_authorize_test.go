//go:build integration || soak

package operations_test

import (
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/session"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/participant/remote"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// certificates makes those of a first set-up, and returns their directory.
func certificates(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	clitest.Run(t, "init", "certs", dir).Want(t, exit.OK)
	return dir
}

// coordinate acts as a coordinator with these files.
func coordinate(t *testing.T, addr string, files transport.TLS) error {
	t.Helper()
	c, err := remote.Dial(addr, remote.WithTLS(files))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, err = c.List(t.Context(), txn.Fence{Log: 7, Epoch: 1, LSN: 1})
	return err
}

// readKey asks a store as a client with these files.
func readKey(t *testing.T, addr string, files transport.TLS) error {
	t.Helper()
	creds, err := transport.Client(files, addr, false)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(creds))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, err = gavelv1.NewKvServiceClient(conn).Get(t.Context(),
		&gavelv1.GetRequest{Keys: [][]byte{[]byte("k")}})
	return err
}

// wantDenied checks who is refused, and that the refusal names what to change.
func wantDenied(t *testing.T, who string, err error, flag string) {
	t.Helper()
	if flag == "" {
		if err != nil {
			t.Errorf("%s: %v", who, err)
		}
		return
	}
	if wire.ReasonOf(err) != wire.ReasonNotAdmitted || !strings.Contains(err.Error(), flag) {
		t.Errorf("%s: %v, want %s with %s", who, err, wire.ReasonNotAdmitted, flag)
	}
}

// TestNamesSayWhoMayDoWhat: a certificate is not enough where names are given. A coordinator may
// also do what clients may, since it runs SQL for them.
func TestNamesSayWhoMayDoWhat(t *testing.T) {
	t.Parallel()
	certs := certificates(t)
	for _, c := range []struct {
		flags []string
		// coordinates and reads have, for each name, the flag that refuses it.
		coordinates, reads map[string]string
	}{
		{nil, map[string]string{"coordinator": "", "app": ""},
			map[string]string{"coordinator": "", "app": ""}},
		{[]string{"--coordinator-name", "coordinator"},
			map[string]string{"coordinator": "", "app": "--coordinator-name"},
			map[string]string{"coordinator": "", "app": ""}},
		{[]string{"--coordinator-name", "x", "--coordinator-name", "coordinator",
			"--client-name", "app"},
			map[string]string{"coordinator": "", "app": "--coordinator-name"},
			map[string]string{"coordinator": "", "app": "", "operator": "--client-name"}},
	} {
		s := clitest.Start(t, append([]string{"participant", "--name", "stock", "--kv", t.TempDir(),
			"--tls", certs + "/sidecar"}, c.flags...)...)
		for name, flag := range c.coordinates {
			wantDenied(t, name, coordinate(t, s.GRPC, transport.Folder(certs+"/"+name)), flag)
		}
		for name, flag := range c.reads {
			wantDenied(t, name, readKey(t, s.GRPC, transport.Folder(certs+"/"+name)), flag)
		}
		s.Stop(t).Want(t, exit.OK)
	}
}

// TestAddressForClients: it leads to data, and to nothing that a coordinator does.
func TestAddressForClients(t *testing.T) {
	t.Parallel()
	certs := certificates(t)
	s := clitest.Start(t, "participant", "--name", "stock", "--kv", t.TempDir(), "--client-grpc",
		"127.0.0.1:0", "--tls", certs+"/sidecar")
	app := transport.Folder(certs + "/app")
	wantDenied(t, "client", readKey(t, s.Clients, app), "")
	wantDenied(t, "coordinator", coordinate(t, s.Clients, app), "--grpc")
	wantDenied(t, "coordinator", coordinate(t, s.GRPC, app), "")
	s.Stop(t).Want(t, exit.OK, "clients   "+s.Clients+"  (mutual TLS)")

	s = clitest.Start(t, "participant", "--name", "stock", "--kv", t.TempDir(), "--client-grpc",
		"127.0.0.1:0")
	wantDenied(t, "coordinator without TLS", coordinate(t, s.Clients, transport.TLS{}), "--grpc")
}

// TestNamesNeedCertificates, and flags for clients need something that clients can use.
func TestNamesNeedCertificates(t *testing.T) {
	t.Parallel()
	certs := certificates(t)
	store := []string{"participant", "--name", "a", "--kv", t.TempDir()}
	database := []string{"participant", "--name", "a", "--postgres", "postgres://h/d", "--data",
		t.TempDir()}
	for _, c := range []struct {
		of   []string
		args []string
		want string
	}{
		{store, []string{"--coordinator-name", "c"}, "need client certificates"},
		{store, []string{"--client-name", "c", "--tls-cert", certs + "/sidecar/cert.pem",
			"--tls-key", certs + "/sidecar/key.pem"}, "--tls-ca"},
		{store, []string{"--coordinator-name", "", "--tls", certs + "/sidecar"},
			"must not be empty"},
		{store, []string{"--client-grpc", "7452"}, "--client-grpc: "},
		{store, []string{"--client-grpc", "0.0.0.0:0"}, "--insecure"},
		{database, []string{"--client-grpc", "127.0.0.1:0"}, "--sql"},
		{database, []string{"--client-name", "c", "--tls", certs + "/sidecar"}, "--sql"},
	} {
		r := clitest.Run(t, append(append(c.of, "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0"),
			c.args...)...)
		if r.Code != exit.Usage && r.Code != exit.Refused || !strings.Contains(r.Err, c.want) {
			t.Errorf("%v: code %d, want %q in %s", c.args, r.Code, c.want, r.Err)
		}
	}
}

// TestNamesHoldForSQL: a certificate without a name there gets no session, and needs no database to
// be refused.
func TestNamesHoldForSQL(t *testing.T) {
	certs, dead := certificates(t), testmain.RefusingAddr(t)
	t.Setenv("APP", "postgres://app@"+dead+"/d")
	s := clitest.Start(t, "participant", "--name", "bank", "--postgres",
		"postgres://u@"+dead+"/d", "--sql", "env:APP", "--data", t.TempDir(), "--tls",
		certs+"/sidecar", "--client-name", "app")
	for name, admitted := range map[string]bool{"app": true, "operator": false} {
		c, err := remote.Dial(s.GRPC, remote.WithTLS(transport.Folder(certs+"/"+name)))
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.Attach(t.Context(),
			session.Attachment{Name: txn.Name{Log: 1, Seq: 1, Branch: 1}})
		refused := wire.ReasonOf(err) == wire.ReasonNotAdmitted
		if err == nil || refused == admitted {
			t.Errorf("%s: %v", name, err)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}
}
