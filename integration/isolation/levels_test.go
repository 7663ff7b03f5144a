//go:build integration || soak

package isolation_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/integration/isolation/cycles"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// reads is how many reads of a level must show nothing that it rules out. The level below has
	// mostReads to show that.
	reads     = 400
	mostReads = 20 * reads
)

// never is what no level shows, and writers least of all.
var never = []cycles.Class{cycles.Garbage, cycles.Order, cycles.Internal, cycles.G1a, cycles.G1b,
	cycles.LostUpdate, cycles.G0, cycles.G1c, cycles.G0Real, cycles.G1cReal}

// step is from one level to the next.
type step struct {
	below, level client.Level
	// shown is what the level below shows, and this one rules out. It also rules out more.
	shown, more []cycles.Class
	ack         txn.AckLevel
}

func steps() []step {
	return []step{
		{below: client.Eventual, level: client.ReadCommitted, ack: txn.AckApplied,
			shown: []cycles.Class{cycles.Stale}},
		{below: client.ReadCommitted, level: client.RepeatableRead, ack: txn.AckApplied,
			shown: []cycles.Class{cycles.Changed, cycles.Fractured},
			more:  []cycles.Class{cycles.Stale, cycles.Vanished}},
		{below: client.RepeatableRead, level: client.Strict, ack: txn.AckDecided,
			shown: []cycles.Class{cycles.Stale},
			// TestStrictReadsRuleOutCycles shows the cycles at the level below.
			more: []cycles.Class{cycles.GSingle, cycles.G2, cycles.Changed, cycles.Vanished,
				cycles.Fractured}},
		// A transaction that is acknowledged before it is applied, while a read begins, can be
		// missing there although a later local one is seen. The order in time holds without that.
		{below: client.RepeatableRead, level: client.Strict, ack: txn.AckApplied,
			more: []cycles.Class{cycles.Stale, cycles.GSingle, cycles.G2, cycles.Changed,
				cycles.Vanished, cycles.Fractured, cycles.GSingleReal, cycles.G2Real}},
	}
}

// TestLevels: no level shows what it rules out, and the same workload shows it one level below.
func TestLevels(t *testing.T) { checkLevels(t, reads/4) }

// checkLevels makes a number of reads at each level. RepeatableRead always gets the full number,
// because a vanished transaction is rare.
func checkLevels(t *testing.T, count int) {
	// The standby shows each commit a moment later than its primary.
	settings := map[string]string{"recovery_min_apply_delay": "20ms"}
	c := openStageAt(t, installLists(t, rig.DatabaseConfig{Settings: settings}, "b", "c"))
	rig.Must(t, c.Database("a").StartStandby(t.Context()))
	for _, step := range steps() {
		t.Run(fmt.Sprint(step.level), func(t *testing.T) {
			// Without a lag, an acknowledged commit is too rarely still missing at b.
			c.isLagging.Store(step.ack == txn.AckDecided)
			s := c.newReadWorkload(t, step.level, step.ack)
			count := count
			if step.level == client.RepeatableRead {
				count = reads
			}
			report := s.run(t, count)
			t.Logf("%s: %d transactions, %d reads refused: %v", s.readLevel, len(s.history),
				len(s.refused), report)
			for _, a := range report.Only(slices.Concat(never, step.shown, step.more)...) {
				t.Errorf("%s shows %v", s.readLevel, a)
			}
			for _, err := range s.refused {
				// That is the answer to a moment in which local transactions went on and on.
				if !errors.Is(err, client.ErrLocalCommits) {
					t.Errorf("refused: %v", err)
				}
			}
			if len(step.shown) > 0 {
				step.showBelow(t, c)
			}
		})
	}
}

// showBelow reads at the level below, until it has shown everything that this one rules out.
func (st step) showBelow(t *testing.T, c *stage) {
	t.Helper()
	s := c.newReadWorkload(t, st.below, st.ack)
	for n := 0; ; n += reads / 4 {
		report := s.run(t, reads/4)
		missing := slices.DeleteFunc(slices.Clone(st.shown), func(c cycles.Class) bool {
			return report.Found[c] > 0
		})
		if len(missing) == 0 {
			t.Logf("%s: %d transactions: %v", s.readLevel, len(s.history), report)
			return
		}
		if n >= mostReads {
			t.Fatalf("%s: %d transactions show %v, and not %v", s.readLevel, len(s.history),
				report, missing)
		}
	}
}
