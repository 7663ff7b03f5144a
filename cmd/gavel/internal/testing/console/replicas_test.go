//go:build integration || soak

package console_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/cmd/gavel/console"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/replica"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

// createLog sets up an installation, and puts the address of its log into the variable LOG.
func createLog(t *testing.T) (bank *rig.Database) {
	t.Helper()
	r := rig.New(t, rig.Config{Log: rig.LogInPostgres,
		Databases: []rig.DatabaseConfig{{Name: "bank"}}})
	t.Setenv("LOG", r.LogDatabase.URL(rig.LogRole))
	return r.Databases[0]
}

func newConfig(t *testing.T, bank *rig.Database, c replica.Console) replica.Config {
	manager, err := postgres.New(postgres.Config{Name: "bank", DSN: bank.ResourceURL()})
	rig.Must(t, err)
	t.Cleanup(func() { rig.Must(t, manager.Close()) })
	return replica.Config{Log: pglog.Config{DSN: "env:LOG"}, Listen: "127.0.0.1:0", NoWitness: true,
		Console: c, Coordinator: coordinator.Config{
			Logger:    slog.New(slog.NewTextHandler(t.Output(), nil)),
			Resources: []coordinator.Resource{{Name: "bank", Kind: "postgres", Manager: manager}}}}
}

func open(t *testing.T, bank *rig.Database, c replica.Console) *replica.Replica {
	r, err := replica.Open(t.Context(), newConfig(t, bank, c))
	rig.Must(t, err)
	t.Cleanup(func() { rig.Must(t, r.Close()) })
	return r
}

// httpClient keeps its connections open.
type httpClient struct {
	t          *testing.T
	url, token string
	transport  *http.Transport
}

func newHTTPClient(t *testing.T, c console.Config, token string) httpClient {
	b := httpClient{t: t, url: "http://" + c.HTTP, token: token, transport: &http.Transport{}}
	if !c.TLS.IsZero() {
		config, err := transport.ClientConfig(transport.TLS{CA: c.TLS.CA})
		rig.Must(t, err)
		b.url, b.transport.TLSClientConfig = "https://"+c.HTTP, config
	}
	t.Cleanup(b.transport.CloseIdleConnections)
	return b
}

// get returns the status and the body, or the text of the error.
func (b httpClient) get(path string) string {
	r, err := http.NewRequestWithContext(b.t.Context(), http.MethodGet, b.url+path, nil)
	rig.Must(b.t, err)
	if b.token != "" {
		r.Header.Set("Authorization", "Bearer "+b.token)
	}
	response, err := b.transport.RoundTrip(r)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return fmt.Sprintln(response.Status, string(body), err)
}

func (b httpClient) await(path, text string) {
	b.t.Helper()
	clitest.Eventually(b.t, path+" has "+text, func() bool {
		return strings.Contains(b.get(path), text)
	})
}

func awaitCommand(t *testing.T, line string, code exit.Code, text string) {
	t.Helper()
	clitest.Eventually(t, line+" prints "+text, func() bool {
		r := clitest.Run(t, strings.Fields(line)...)
		return r.Code == code && strings.Contains(r.Out+r.Err, text)
	})
}

const viewerToken = "a-viewer's-token"

func writeAccessFile(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "access.yaml")
	rig.Must(t, os.WriteFile(path, fmt.Appendf(nil, "principals:\n  operator: {role: operator}\n"+
		"  viewer: {role: viewer, token: 'sha256:%x'}\n",
		sha256.Sum256([]byte(viewerToken))), 0o600))
	return path
}

func TestStatusNeedsNoConsole(t *testing.T) {
	bank := createLog(t)
	awaitCommand(t, "status --replicas env:LOG", exit.Unreachable, "no replica owns")
	for _, r := range []*replica.Replica{open(t, bank, nil), open(t, bank, nil)} {
		awaitCommand(t, "status --replicas env:LOG", exit.OK, "All is well")
		awaitCommand(t, "status check --replicas env:LOG", exit.OK, "GAVEL OK")
		awaitCommand(t, "status top --once --every 1ms --replicas env:LOG", exit.OK, "bank")
		// A check that asks an HTTP address is skipped, with the advice to name another address.
		doctor := clitest.Run(t, "doctor", "--all", "--replicas", "env:LOG").
			Want(t, exit.OK, "its verdict has no incident")
		if strings.Contains(doctor.Out, "--http") {
			t.Errorf("doctor has asked an HTTP address:\n%s", doctor.Out)
		}
		rig.Must(t, r.Close())
	}
}

func TestEveryReplicaShowsTheOwnerUnderItsRules(t *testing.T) {
	bank := createLog(t)
	certs := filepath.Join(t.TempDir(), "certs")
	clitest.Run(t, "init", "certs", certs, "--server", "coordinator", "--client", "operator",
		"--client", "viewer").Want(t, exit.OK)
	c := console.Config{TLS: transport.Folder(certs + "/coordinator"), Access: writeAccessFile(t)}
	var all []*replica.Replica
	for range 3 {
		c.HTTP, c.GRPC = testmain.ReservedAddr(t), testmain.ReservedAddr(t)
		all = append(all, open(t, bank, c))
	}
	viewer, anonymous := newHTTPClient(t, c, viewerToken), newHTTPClient(t, c, "")
	as := " --coordinator " + c.GRPC + " --http " + c.HTTP + " --tls " + certs
	viewer.await("/console/coordinators", "STANDBY")
	viewer.await("/debug/pprof/goroutine?debug=1", "goroutine profile") // This binary has profiles.
	for i, r := range all {
		viewer.await("/console/", "All is well.")
		viewer.await("/console/messages", "No process sends the messages")
		anonymous.await("/console/", "303 See Other")
		awaitCommand(t, "resource drain bank"+as+"/viewer", exit.Refused, "its role is viewer")
		reason := fmt.Sprint("round-", i)
		awaitCommand(t, "resource drain bank --reason "+reason+as+"/operator", exit.OK, "draining")
		viewer.await("/console/audit", reason)
		viewer.await("/console/", "--replicas env:LOG")
		awaitCommand(t, "status"+as+"/viewer", exit.Failure, "bank")
		awaitCommand(t, "resource resume bank --replicas env:LOG", exit.OK, "normal")
		rig.Must(t, r.Close())
	}
}

func TestOwnerSeesTheAddressOfTheClient(t *testing.T) {
	bank := createLog(t)
	c := console.Config{HTTP: testmain.ReservedAddr(t), GRPC: testmain.ReservedAddr(t)}
	open(t, bank, console.Config{HTTP: "127.0.0.1:0"})
	open(t, bank, c)
	b := newHTTPClient(t, c, "")
	b.transport.DialContext = (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IP{127, 0, 0, 9}}}).
		DialContext
	b.await("/console/", "All is well.")
	response, err := (&http.Client{Transport: b.transport}).Post(
		b.url+"/gavel.v1.AdminService/SetResourceMode", "application/json",
		strings.NewReader(`{"name": "bank", "mode": "RESOURCE_MODE_DRAINING"}`))
	rig.Must(t, err)
	response.Body.Close()
	awaitCommand(t, "audit --coordinator "+c.GRPC+" --http "+c.HTTP, exit.OK, "127.0.0.9")
}

func TestOwnerWithoutAccessFileGetsNoGuardedClients(t *testing.T) {
	bank := createLog(t)
	c := console.Config{HTTP: testmain.ReservedAddr(t), Access: writeAccessFile(t)}
	old := open(t, bank, console.Config{HTTP: "127.0.0.1:0"})
	open(t, bank, c)
	if got := newHTTPClient(t, c, "").get("/console/"); !strings.HasPrefix(got, "303") {
		t.Fatalf("an anonymous browser got %.40s", got)
	}
	viewer := newHTTPClient(t, c, viewerToken)
	viewer.await("/console/", "200 OK")
	rig.Must(t, old.Close())
	viewer.await("/console/", "All is well.")
}

func TestFailuresOfEveryReplicaReachTheOwner(t *testing.T) {
	bank := createLog(t)
	c := console.Config{HTTP: testmain.ReservedAddr(t)}
	all := []*replica.Replica{open(t, bank, console.Config{HTTP: "127.0.0.1:0"}),
		open(t, bank, console.Config{HTTP: "127.0.0.1:0"}), open(t, bank, c)}
	b := newHTTPClient(t, c, "")
	for round := range 2 {
		// A report is sent at most once, and a takeover may lose it.
		clitest.Eventually(t, "the owner has the failures of all replicas", func() bool {
			metrics, hasAll := b.get("/metrics"), true
			for i, r := range all[round:] {
				code := fmt.Sprintf("XX0%d%d", round, i+5)
				hasAll = hasAll && strings.Contains(metrics, `sqlstate="`+code+`"`)
				if client.New(r).InTx(t.Context(), func(ctx context.Context) error {
					_, err := bank.Tx.Exec(ctx, "DO $$BEGIN RAISE SQLSTATE '"+code+"'; END$$")
					return err
				}) == nil {
					t.Fatal("the transaction has committed")
				}
			}
			return hasAll
		})
		rig.Must(t, all[round].Close())
	}
}

func TestOpenFailsWithTheConsole(t *testing.T) {
	bank := createLog(t)
	for text, c := range map[string]console.Config{
		"plaintext":    {HTTP: ":0"},
		"missing.yaml": {HTTP: "127.0.0.1:0", Access: filepath.Join(t.TempDir(), "missing.yaml")},
	} {
		_, err := replica.Open(t.Context(), newConfig(t, bank, c))
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%s: %v", text, err)
		}
	}
}
