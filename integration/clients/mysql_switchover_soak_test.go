//go:build soak

package clients

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestSwitchoversUnderLoad makes the delegate read-only while all four clients transfer.
func TestSwitchoversUnderLoad(t *testing.T) {
	t.Parallel()
	for _, layout := range markerLayouts[:2] {
		t.Run(layout, func(t *testing.T) {
			row := markerRow("switchovers", "", func(c *trial, bank string) {
				for round := 0; round < 10 && c.failure() == nil; round++ {
					c.switchOverUnderLoad(bank)
					c.expectWorkAfterSwitchover(bank)
				}
			})
			newMixedWorld(t, layout+"+markers").runRows(t, []behaviour{row}, isMarkerDriver)
		})
	}
}

// switchOverUnderLoad expects each transfer to end while the delegate is read-only, with a known
// outcome, and without a prepared branch at PostgreSQL.
func (c *trial) switchOverUnderLoad(bank string) {
	const workers, transfersBeforeSwitch = 3, 12
	var load sync.WaitGroup
	var transfers atomic.Int32
	var isReadOnly atomic.Bool
	for range workers {
		account := c.newAccount()
		transfer := transaction(update(bankA, account, -1), update(bankB, account, 1))
		load.Go(func() {
			moved := 0
			for !isReadOnly.Load() && c.failure() == nil {
				o := c.attemptOnly(transfer)
				if o.Kind == ok {
					moved++
					transfers.Add(1)
				} else {
					c.expect(o, "a transfer during the switchover", rolledBack...)
				}
			}
			if a, b := c.changes(account); a != -moved || b != moved {
				c.errorf("%d transfers have changed the balances by %+d and %+d", moved, a, b)
			}
		})
	}
	if !testmain.Poll(c.limit, func() bool { return transfers.Load() >= transfersBeforeSwitch }) {
		c.errorf("only %d transfers have committed before the switchover", transfers.Load())
	}
	c.setReadOnly(bank, "1")
	isReadOnly.Store(true)
	load.Wait()
	c.party.meetOnce(func() {
		if !testmain.Poll(c.limit, func() bool {
			return c.number(otherBank(bank), "SELECT count(*) FROM pg_prepared_xacts") == 0
		}) {
			c.errorf("PostgreSQL keeps a prepared branch while the delegate is read-only")
		}
	})
	c.setReadOnly(bank, "0")
}

func TestMarkerOutcomeMutants(t *testing.T) {
	t.Parallel()
	w := newMixedWorld(t, "postgres-mariadb+markers")
	for l, mutants := range listMarkerOutcomeMutants() {
		for _, m := range mutants {
			t.Run(m.behaviour+"/"+m.library, func(t *testing.T) { w.killMutant(t, l, m) })
		}
	}
}
