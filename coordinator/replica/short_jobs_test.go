//go:build integration || soak

package replica

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txn"
)

// TestShortJobsRollBackOrphans runs jobs that end before the grace period does. On a busy machine,
// one job's drain may be too short.
func TestShortJobsRollBackOrphans(t *testing.T) {
	b := newBank(t)
	longGrace := func(c *Config) { c.Coordinator.Grace = time.Hour }
	killed := startReplica(b, longGrace, func(c *Config) { c.Drain = time.Nanosecond })
	begun, err := killed.Begin(t.Context(),
		txn.BeginRequest{Resources: []string{"bank_a", "bank_b"}})
	must(t, err)
	must(t, killed.Close())
	name := begun.Branches[1].Name
	must(t, banktest.B.Exec(t.Context(), "postgres",
		fmt.Sprintf("BEGIN; UPDATE acct SET bal = 0; SET ROLE %s; PREPARE TRANSACTION '%s'",
			rig.OwnerRole, name)))

	count := fmt.Sprintf("SELECT count(*) FROM pg_prepared_xacts WHERE gid = '%s'", name)
	for jobs := 0; banktest.Scan[int](t, banktest.B, count) > 0; jobs++ {
		if jobs == 10 {
			t.Error("the orphan has survived 10 jobs")
			must(t, banktest.B.Exec(context.Background(), "postgres",
				fmt.Sprintf("ROLLBACK PREPARED '%s'", name)))
		}
		must(t, startReplica(b, longGrace).Close())
	}
	wantTransfers(b, 0)
}
