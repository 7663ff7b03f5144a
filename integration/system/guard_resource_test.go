//go:build integration || soak

package system

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

func setFsync(t *testing.T, srv *pghost.Server, value string) {
	t.Helper()
	must(t, srv.Configure(t.Context(), map[string]string{"fsync": value}))
	testdb.Exec(t, srv, "postgres", "SELECT pg_reload_conf()")
}

// TestFaultAfterRestartRefusesBegin restarts the coordinator on a log that knows the resource.
func TestFaultAfterRestartRefusesBegin(t *testing.T) {
	t.Parallel()
	r := newRig(t, rig.DatabaseConfig{Name: "bank", Private: true})
	srv := r.Databases[0].Server()
	c := openCoordinator(t, r)
	awaitAdmission(t, c, "bank")
	must(t, c.Close())
	setFsync(t, srv, "off")
	srv.Kill()
	must(t, srv.Restart(t.Context()))
	c = openCoordinator(t, r)
	if tryBegin(t, c, "bank") == nil {
		t.Fatal("a transaction has begun although fsync is off")
	}
	_ = awaitRefusal(t, c, "bank", "fsync is off")
	setFsync(t, srv, "on")
	awaitAdmission(t, c, "bank")

	testdb.Exec(t, srv, "postgres", "ALTER ROLE gavel PASSWORD 'new'")
	srv.Kill()
	must(t, srv.Restart(t.Context()))
	_ = awaitRefusal(t, c, "bank", "28P01")
}

// TestFaultWithoutRestartRefusesBegin breaks all resources at once, because the periodic check
// takes half a minute. The coordinator's connections stay open.
func TestFaultWithoutRestartRefusesBegin(t *testing.T) {
	t.Parallel()
	unsynced, rotated := startPrivateServer(t), startPrivateServer(t)
	maria := testdb.StartMariaDB(t, mariahost.Config{Name: "reload"})
	r := rig.New(t, rig.Config{Databases: []rig.DatabaseConfig{
		{Name: "sync", Server: unsynced}, {Name: "sidecar_sync", Server: unsynced},
		{Name: "secret", Server: rotated}, {Name: "sidecar_secret", Server: rotated},
		{Name: "maria_sync", MariaDBServer: maria}, {Name: "maria_secret", MariaDBServer: maria}}})
	// With a second account, the password changes for only one of the server's resources.
	must(t, maria.Exec(t.Context(), "CREATE USER maria_secret@localhost",
		"GRANT ALL ON *.* TO maria_secret@localhost"))
	second, err := mysql.New(mysql.Config{Name: "maria_secret",
		DSN: r.Database("maria_secret").URL("maria_secret")})
	must(t, err)
	closeOnCleanup(t, second)
	store := filepath.Join(t.TempDir(), "kv")
	c := openCoordinator(t, r, withStore(t, store), withManager("maria_secret", second),
		serveSidecar(t, r.Database("sidecar_sync")), serveSidecar(t, r.Database("sidecar_secret")))
	refusals := map[string]string{"sync": "fsync is off", "sidecar_sync": "fsync is off",
		"secret": "28P01", "sidecar_secret": "28P01", "kv": "file is missing",
		"maria_sync": "innodb_flush_log_at_trx_commit", "maria_secret": "Access denied"}
	configure := func(fsync, password, flush, mariaPassword string) {
		setFsync(t, unsynced, fsync)
		testdb.Exec(t, rotated, "postgres", "ALTER ROLE gavel PASSWORD '"+password+"'")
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
	configure("on", rig.Password, "1", "")
	must(t, os.Rename(store+".moved", store))
	for name := range refusals {
		awaitAdmission(t, c, name)
	}
}
