//go:build integration || soak

package faults_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// TestRealSlotsExhausted fills the prepared slots of a server. Transfers roll back with that
// reason, and commit again when slots are free.
func TestRealSlotsExhausted(t *testing.T) {
	names := drawSample(newRandom(t), 1, bankLayouts...)
	runLayouts(t, names, layout{isPrivate: true}, func(s *scenario) {
		// As a delegate, the first database needs no slot.
		d := s.Databases[1]
		slots := rig.Value[int](s.t, d, "SELECT current_setting('max_prepared_transactions')::int")
		for i := range slots {
			gid := fmt.Sprint("slot.", i)
			s.decoys = append(s.decoys, gid)
			// A check of the resource may use the last slot for a moment.
			s.retry(func() error { return d.Exec(s.ctx, "BEGIN; PREPARE TRANSACTION '"+gid+"'") })
		}
		s.sendCommand("start", s.advanceRound())
		s.await("rejected transfers", func() bool { return len(s.Ledger.Transfers()) > 20 })
		transfers := s.finishRound().Transfers
		for _, one := range transfers {
			hasTimedOut := strings.Contains(one.Error, "took longer than")
			if one.Answer != rig.RolledBack || !isAboutSlots(one) && !hasTimedOut {
				s.t.Fatalf("without a free slot: %s", one)
			}
		}
		if !slices.ContainsFunc(transfers, isAboutSlots) {
			s.t.Fatal("no error mentions the slots")
		}
		for _, gid := range s.decoys {
			s.must(d.Exec(s.ctx, "ROLLBACK PREPARED '"+gid+"'"))
		}
		s.runHealthyRound()
	})
}

// isAboutSlots accepts the errors of the coordinator and of the database.
func isAboutSlots(t rig.Transfer) bool {
	return strings.Contains(t.Error, "bank_b can hold ") ||
		strings.Contains(t.Error, "prepared slots are in use")
}
