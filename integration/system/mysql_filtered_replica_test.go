//go:build soak

package system

import (
	"testing"

	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

// The replica starts after gavel init, whose XA trial would stop it at MySQL.
func TestMarkersLeaveAFilteredReplicaRunning(t *testing.T) {
	forEachDelegateServer(t, func(t *testing.T, primary *mariahost.Server) {
		r := newRig(t, rig.DatabaseConfig{Name: "a", Database: "bank", MariaDBServer: primary},
			rig.DatabaseConfig{Name: "b"})
		a, root := r.Databases[0], connectMySQL(t, primary, "root")
		server := testdb.StartMariaDB(t, mariahost.Config{Name: "filtered",
			Settings: []string{"server_id=2", "replicate-do-db=bank"}})
		createEffects(t, server)
		replica := connectMySQL(t, server, "root")
		replica.want(0, rig.MariaDBSchema()...)
		root.want(0, "CREATE USER copier", "GRANT REPLICATION SLAVE ON *.* TO copier",
			"FLUSH BINARY LOGS")
		logs := root.list("SHOW BINARY LOGS", 0)
		follow := "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_USER = 'copier', " +
			"MASTER_SSL = 0, MASTER_USE_GTID = no, MASTER_LOG_POS = 4, MASTER_LOG_FILE = '" +
			logs[len(logs)-1] + "', MASTER_PORT = "
		if primary.MySQL() {
			follow = "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_USER = " +
				"'copier', SOURCE_LOG_POS = 4, SOURCE_LOG_FILE = '" + logs[len(logs)-1] +
				"', SOURCE_PORT = "
		}
		replica.want(0, follow+root.list("SELECT @@port", 0)[0], "START REPLICA")

		must(t, a.InitMarkers(t.Context()))
		a.SQLTx = sqltx.NewMySQL(a.Name, a.SQL)
		before := root.readCounter("Com_xa_start")
		must(t, startNode(t, r).transfer(t.Context()))
		if n := root.readCounter("Com_xa_start") - before; n != 0 {
			t.Errorf("the transfer has used %d XA branches", n)
		}
		testmain.Await(t, "the replica has the transfer", func() bool {
			return len(replica.list("SELECT n FROM ledger", 0)) == 1
		})
	})
}
