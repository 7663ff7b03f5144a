//go:build integration || soak

package guards

import (
	"errors"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/participant/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/participant/remote"
)

// openPostgres creates a role and a database with the resource's name.
func openPostgres(t *testing.T, srv *pghost.Server, name string) coordinator.Resource {
	t.Helper()
	testdb.CreateDatabase(t, srv, name, "CREATE ROLE "+name+" LOGIN PASSWORD 'old'")
	dsn, err := url.Parse(srv.TCPDSN(name))
	must(t, err)
	dsn.User = url.UserPassword(name, "old")
	r, err := postgres.New(postgres.Config{Name: name, DSN: dsn.String()})
	must(t, err)
	t.Cleanup(func() { must(t, r.Close()) })
	return coordinator.Resource{Name: name, Manager: r}
}

func openMariaDB(t *testing.T, srv *mariahost.Server, name string) coordinator.Resource {
	t.Helper()
	must(t, srv.Exec(t.Context(), "CREATE DATABASE "+name, "CREATE USER "+name+"@localhost",
		"GRANT ALL ON *.* TO "+name+"@localhost"))
	r, err := mysql.New(mysql.Config{Name: name, DSN: srv.DSN(name, name)})
	must(t, err)
	t.Cleanup(func() { must(t, r.Close()) })
	return coordinator.Resource{Name: name, Manager: r}
}

func serveBySidecar(t *testing.T, r coordinator.Resource) coordinator.Resource {
	t.Helper()
	sidecar, err := remote.NewServer(remote.Config{Resource: r.Manager,
		FenceFile: filepath.Join(t.TempDir(), "fence")})
	must(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	server, served := grpc.NewServer(grpc.WaitForHandlers(true)), make(chan error, 1)
	sidecar.Register(server)
	go func() { served <- server.Serve(listener) }()
	client, err := remote.Dial(listener.Addr().String())
	must(t, err)
	t.Cleanup(func() {
		server.Stop()
		must(t, errors.Join(client.Close(), <-served, sidecar.Close()))
	})
	return coordinator.Resource{Name: r.Name, Manager: client}
}

func setFsync(t *testing.T, srv *pghost.Server, value string) {
	t.Helper()
	must(t, srv.Configure(t.Context(), map[string]string{"fsync": value}))
	testdb.Exec(t, srv, "postgres", "SELECT pg_reload_conf()")
}

// TestFaultAfterRestartRefusesBegin restarts the coordinator on a log that knows the resource.
func TestFaultAfterRestartRefusesBegin(t *testing.T) {
	t.Parallel()
	srv, dir := testdb.StartPostgres(t, pghost.Config{Name: "restart"}), testdb.Log(t)
	bank := openPostgres(t, srv, "bank")
	c := openCoordinator(t, dir, bank)
	awaitAdmission(t, c, "bank")
	must(t, c.Close())
	setFsync(t, srv, "off")
	srv.Kill()
	must(t, srv.Restart(t.Context()))
	c = openCoordinator(t, dir, bank)
	if tryBegin(t, c, "bank") == nil {
		t.Fatal("a transaction has begun although fsync is off")
	}
	_ = awaitRefusal(t, c, "bank", "fsync is off")
	setFsync(t, srv, "on")
	awaitAdmission(t, c, "bank")

	testdb.Exec(t, srv, "postgres", "ALTER ROLE bank PASSWORD 'new'")
	srv.Kill()
	must(t, srv.Restart(t.Context()))
	_ = awaitRefusal(t, c, "bank", "28P01")
}

// TestFaultWithoutRestartRefusesBegin breaks all resources at once, because the periodic check
// takes half a minute. The coordinator's connections stay open.
func TestFaultWithoutRestartRefusesBegin(t *testing.T) {
	t.Parallel()
	pg := testdb.StartPostgres(t, pghost.Config{Name: "reload"})
	maria := testdb.StartMariaDB(t, mariahost.Config{Name: "reload"})
	must(t, maria.Exec(t.Context(), xabranch.Schema()...))
	store := filepath.Join(t.TempDir(), "kv")
	c := openCoordinator(t, testdb.Log(t), openStore(t, store),
		openPostgres(t, pg, "sync"), openPostgres(t, pg, "secret"),
		serveBySidecar(t, openPostgres(t, pg, "sidecar_sync")),
		serveBySidecar(t, openPostgres(t, pg, "sidecar_secret")),
		openMariaDB(t, maria, "maria_sync"), openMariaDB(t, maria, "maria_secret"))
	refusals := map[string]string{"sync": "fsync is off", "sidecar_sync": "fsync is off",
		"secret": "28P01", "sidecar_secret": "28P01", "kv": "file is missing",
		"maria_sync": "innodb_flush_log_at_trx_commit", "maria_secret": "Access denied"}
	configure := func(fsync, password, flush, mariaPassword string) {
		setFsync(t, pg, fsync)
		testdb.Exec(t, pg, "postgres", "ALTER ROLE secret PASSWORD '"+password+"'",
			"ALTER ROLE sidecar_secret PASSWORD '"+password+"'")
		must(t, maria.Exec(t.Context(), "SET GLOBAL innodb_flush_log_at_trx_commit = "+flush,
			"ALTER USER maria_secret@localhost IDENTIFIED BY '"+mariaPassword+"'"))
	}
	for name := range refusals {
		awaitAdmission(t, c, name)
	}
	must(t, c.Settle(t.Context()))
	configure("off", "new", "2", "new")
	must(t, os.Rename(store, store+".moved"))
	for name, says := range refusals {
		_ = awaitRefusal(t, c, name, says)
	}
	configure("on", "old", "1", "")
	must(t, os.Rename(store+".moved", store))
	for name := range refusals {
		awaitAdmission(t, c, name)
	}
}
