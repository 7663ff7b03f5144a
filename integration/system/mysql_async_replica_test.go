//go:build soak

package system

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/mybinlog"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestAsynchronousReplicaOfDelegateIsARisk(t *testing.T) {
	for _, tool := range []string{"mariadb-11.8", "mysql-8.4"} {
		t.Run(tool, func(t *testing.T) {
			primary := startMySQLPrimary(t, tool, true)
			root := connectMySQL(t, primary, "root")
			isReported := func() bool {
				risks, err := mybinlog.FindRisks(t.Context(), root.Conn,
					root.list("SELECT VERSION()", 0)[0], "bank")
				must(t, err)
				return len(risks) > 0 && strings.Contains(risks[0].What, "asynchronous")
			}
			if isReported() {
				t.Error("a server without replicas is reported")
			}
			startMySQLReplica(t, primary)
			testmain.Await(t, "the warning", isReported)
			if primary.MySQL() {
				return // Semisynchronous replication is a plugin.
			}
			root.want(0, "SET GLOBAL rpl_semi_sync_master_enabled = ON")
			if isReported() {
				t.Error("a semisynchronous server is reported")
			}
		})
	}
}
