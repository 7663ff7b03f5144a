//go:build integration || soak

package replica

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

func awaitSpares(t *testing.T, srv *pghost.Server, want int) {
	t.Helper()
	testmain.Await(t, fmt.Sprintf("%s has %d spare connections", srv.Name(), want), func() bool {
		return banktest.Scan[int](t, srv, `SELECT count(*) FROM pg_stat_activity
			WHERE application_name = 'gavel spare' AND state = 'idle'`) == want
	})
}

// TestCandidateRecoversAtAFullServer: the owner falls silent with a prepared branch and the
// resolver lock. The server of the only witness refuses every new connection, as if waiting
// applications took each connection that becomes free.
func TestCandidateRecoversAtAFullServer(t *testing.T) {
	b := newBank(t)
	srv := testdb.StartPostgres(t, pghost.Config{Name: "full"}, testdb.Accounts,
		`INSERT INTO acct VALUES ('alice', 100); CREATE ROLE gavel LOGIN PASSWORD 'secret'`,
		strings.Join(pgbranch.WitnessSchema("gavel"), ";"))
	useServer := func(c *Config) {
		c.Coordinator.Resources[0] = newResource(t, "bank_a", fmt.Sprintf(
			"postgres://gavel:secret@127.0.0.1:%d/postgres", srv.Port()))
	}
	owner := startReplica(b, useServer)
	begun, err := owner.Begin(t.Context(),
		txn.BeginRequest{Resources: []string{"bank_a", "bank_b"}, Timeout: time.Hour})
	must(t, err)
	testdb.Exec(t, srv, "postgres", fmt.Sprintf(`BEGIN; UPDATE acct SET bal = 0;
		SET LOCAL ROLE gavel; PREPARE TRANSACTION '%s'`, begun.Branches[0].Name))
	awaitSpares(t, srv, 0) // The owner has some after a slow start.
	candidate := startForwarder(b, useServer)
	awaitSpares(t, srv, 2)

	testdb.Exec(t, srv, "postgres", `ALTER DATABASE postgres CONNECTION LIMIT 0`)
	owner.toLog.Silence(proxy.ToTarget)
	owner.toB.Silence(proxy.ToTarget)
	silentAt := time.Now()
	candidate.resume()
	testmain.Await(t, "the candidate takes over", candidate.IsOwner)
	t.Log("takeover after", time.Since(silentAt))
	testmain.Await(t, "the branch is rolled back", func() bool {
		return banktest.Scan[int](t, srv, `SELECT count(*) FROM
			(SELECT FROM acct WHERE bal = 100 FOR UPDATE SKIP LOCKED) AS free`) == 1
	})
	t.Log("recovery after", time.Since(silentAt))
	awaitSpares(t, banktest.B, 0)
}
