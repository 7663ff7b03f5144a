package coordinator

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txn"
)

// TestWitnessRefusesALogThatWasSetBack: a snapshot of the log's volume cannot be told from the log,
// and lacks a commit that was acknowledged after it. Without a witness its branches would be rolled
// back.
func TestWitnessRefusesALogThatWasSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		dir := t.TempDir()
		elsewhere := func(c *Config) { c.Witness = witness.In(dir) }
		c := w.open(elsewhere)
		snapshot := w.disk.KillClone()
		id, votes := w.begun(c)
		if r := w.commit(c, id, votes, txn.AckApplied); r.Outcome != txn.OutcomeCommitted {
			t.Fatalf("result %+v", r)
		}
		time.Sleep(2 * witnessInterval)
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		cfg := w.config()
		elsewhere(&cfg)
		cfg.FS = snapshot
		// A supervisor may try again and again, and no attempt may bring the log any further.
		for range 10 {
			if _, err := Open(t.Context(), cfg); !errors.Is(err, participant.ErrRegression) {
				t.Fatalf("the snapshot: %v", err)
			}
		}
		w.open(elsewhere) // the log itself
	})
}

// TestWitnessStopsTheOlderCoordinator: both run, on the log and on its snapshot.
func TestWitnessStopsTheOlderCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		dir := t.TempDir()
		elsewhere := func(c *Config) { c.Witness = witness.In(dir) }
		old := w.open(elsewhere)
		w.disk = w.disk.KillClone()
		w.open(elsewhere)
		time.Sleep(2 * witnessInterval)
		if err := old.Err(); !errors.Is(err, participant.ErrFenced) ||
			!strings.Contains(err.Error(), "witness") {
			t.Errorf("the older coordinator goes on: %v", err)
		}
	})
}
