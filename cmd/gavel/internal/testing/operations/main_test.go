//go:build integration || soak

// Package operations tests the commands that serve, inspect and repair an installation, on real
// servers. The name of a file starts with its command.
package operations_test

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// srv has the roles that a manual set-up needs. Tests leave its roles and settings alone.
var srv *pghost.Server

func TestMain(m *testing.M) {
	testmain.Run(m, rig.Share(), testdb.LongConnectTimeout(), clitest.NoDefaultCoordinator(),
		testdb.Postgres(&srv, pghost.Config{Name: "plain"}, `CREATE ROLE gavel LOGIN;
			CREATE ROLE "the app" LOGIN`))
}

func get(t *testing.T, url string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}

func writeFile(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "value")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func writeSettings(t *testing.T, lines ...string) string {
	t.Helper()
	return writeFile(t, strings.Join(lines, "\n"))
}

// withResources adds the flags that name the databases of an installation.
func withResources(r *rig.Rig, args ...string) []string {
	args = slices.Clone(args)
	for _, d := range r.Databases {
		args = append(args, "--resource", d.Name+"="+d.ResourceURL())
	}
	return slices.Clip(args)
}

// serveRig starts a coordinator for an installation in the test's process.
func serveRig(t *testing.T, r *rig.Rig, flags ...string) *clitest.Server {
	t.Helper()
	return clitest.Start(t, append(withResources(r, "coordinator", "--data", r.Log), flags...)...)
}

// startSidecars serves two key-value stores, and returns the flags that name them.
func startSidecars(t *testing.T, dirs [2]string) (sidecars []*clitest.Server, flags []string) {
	t.Helper()
	for i, name := range clitest.Names {
		s := clitest.Start(t, "participant", "--name", name, "--kv", dirs[i])
		sidecars, flags = append(sidecars, s), append(flags, "--resource", name+"=grpc://"+s.GRPC)
	}
	return sidecars, flags
}

// runAt runs a command that calls a coordinator.
func runAt(t *testing.T, s *clitest.Server, args ...string) clitest.Result {
	t.Helper()
	return clitest.Run(t, append(args, "--coordinator", s.GRPC)...)
}

func dialServer(t *testing.T, s *clitest.Server) *remote.Client {
	t.Helper()
	c, err := remote.Dial(s.GRPC)
	rig.Must(t, err)
	t.Cleanup(func() { rig.Must(t, c.Close()) })
	return c
}

func getPage(t *testing.T, s *clitest.Server, path string) string {
	t.Helper()
	_, body := get(t, "http://"+s.HTTP+path)
	return body
}

// createEtcdLog creates an empty log in the shared etcd.
func createEtcdLog(t *testing.T) (name string, store *logstore.Shared) {
	t.Helper()
	id, err := txn.NewLogID()
	rig.Must(t, err)
	name = id.String()
	store, err = logstore.Connect(t.Context(), rig.SharedEtcd(t).URL(name), logstore.Options{})
	rig.Must(t, err)
	t.Cleanup(func() { rig.Must(t, store.Close()) })
	rig.Must(t, store.Create(t.Context(), id, time.Now()))
	return name, store
}

// newPrivateRig has two databases with doneSchema, on one private server.
func newPrivateRig(t *testing.T) (*rig.Rig, *pghost.Server) {
	t.Helper()
	srv := testdb.StartPostgres(t, pghost.Config{})
	return rig.New(t, rig.Config{Schema: []string{doneSchema}, Databases: []rig.DatabaseConfig{
		{Server: srv, Database: rig.BankA}, {Server: srv, Database: rig.BankB}}}), srv
}
