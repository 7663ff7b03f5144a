//go:build soak

package system

import (
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// TestKillsAtEveryStep kills each party before and after each exchange of the application: the
// beginning, passes, probes, PREPARE and the decision.
func TestKillsAtEveryStep(t *testing.T) {
	t.Parallel()
	r, _ := startGroupCoordinator(t, bankNames[:])
	kills := 0
	for _, victim := range []string{"application", "coordinator", "bank_a", "bank_b"} {
		for _, peer := range []string{"coordinator", "bank_a", "bank_b"} {
			n := 0
			for killAt(t, r, victim, stop{peer, 1 + n/2, n%2 == 1}) {
				n++
			}
			if kills += n; n < 4 {
				t.Errorf("only %d stops at %s", n, peer)
			}
		}
	}
	t.Logf("%d kills, each with an audit of %d members", kills, members)
}

func TestAnswersOfManyMembersAreThoseOfOneOrder(t *testing.T) {
	t.Parallel()
	checkOrder(t, 100_000)
}

// Each member takes a fifth of the server's room for locks, as thousands of message keys would.
func TestFullLockTableFailsNoMember(t *testing.T) {
	t.Parallel()
	r, p := startGroupCoordinator(t, []string{"bank_a"})
	dbs, c := openDBs(t, r), client.New(dialPatiently(t, p))
	g := pgxtx.NewGroup(c, dbs, pgxtx.GroupConfig{Timeout: groupTimeout})
	share := rig.Value[int](t, r.Databases[0],
		`SELECT current_setting('max_locks_per_transaction')::int *
		(current_setting('max_connections')::int +
			current_setting('max_prepared_transactions')::int) / 5`)
	var callers sync.WaitGroup
	for i := range 32 {
		callers.Go(func() {
			var m pgxtx.Member
			m.Queue(dbs[0],
				`SELECT count(pg_advisory_xact_lock($1, i))
				FROM generate_series(1, $2) i`, -1-i, share)
			if err := g.Do(t.Context(), &m); err != nil {
				t.Error(err)
			}
		})
	}
	callers.Wait()
}
