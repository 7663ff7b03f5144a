//go:build integration || soak

package faults_test

import (
	"encoding/json"
	"slices"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txn"
)

// The violations that this package adds to the rig's audit.
const (
	orderDiffers rig.Kind = "the databases disagree about the order"
	logDamaged   rig.Kind = "the log is damaged"
)

func (s *scenario) awaitOutcomes() []rig.Transfer {
	s.t.Helper()
	transfers := s.Ledger.Transfers()
	s.must(rig.AwaitOutcomes(s.ctx, s.Conn, transfers))
	return transfers
}

// awaitFinalState waits in this order, because the rows are final only if all outcomes are final
// and then nothing is prepared.
func (s *scenario) awaitFinalState() *rig.State {
	s.t.Helper()
	transfers := s.awaitOutcomes()
	s.must(s.AwaitNothingPrepared(s.ctx, s.decoys...))
	s.await("the removal of markers", func() bool { return len(s.listMarkers()) == 0 })
	if s.ring != nil {
		s.awaitRingFinished()
	}
	return s.readState(transfers)
}

// listMarkers returns the transactions that the delegate has committed, and the log has not ended.
func (s *scenario) listMarkers() []string {
	d := s.Databases[0]
	if s.layout.name == withoutXA {
		d = s.Databases[1]
	}
	markers, err := rig.QueryColumn[string](s.ctx, d,
		"SELECT concat('marker of ', txid) FROM gavel.marker WHERE decision IS NOT NULL")
	s.must(err)
	return markers
}

// readState does not wait for anything.
func (s *scenario) readState(transfers []rig.Transfer) *rig.State {
	s.t.Helper()
	state, err := s.ReadState(s.ctx, transfers)
	s.must(err)
	state.Prepared = append(slices.DeleteFunc(state.Prepared, s.isDecoy), s.listMarkers()...)
	state.Alarms = slices.DeleteFunc(state.Alarms, s.consumeExpectedAlarm)
	state.WantChange, state.Other = s.wantChange, s.verifyLog()
	if s.ring != nil {
		s.addRingState(state)
	}
	if s.Databases[1].MariaDB != nil {
		return state // Only two PostgreSQL databases have counters.
	}
	if difference := compareCounters(s.readCounter(0), s.readCounter(1)); difference != "" {
		state.Other = append(state.Other, rig.Violation{Kind: orderDiffers, Detail: difference})
	}
	return state
}

func (s *scenario) verifyLog() []rig.Violation {
	if code, output := s.runGavel("log", "verify", s.Log); code != 0 {
		return []rig.Violation{{Kind: logDamaged, Detail: output}}
	}
	return nil
}

// consumeExpectedAlarm reports whether an alarm is about a decoy, or is a reminder that was due.
func (s *scenario) consumeExpectedAlarm(line string) bool {
	var alarm struct {
		ID   txn.ID `json:"transaction"`
		Name string `json:"prepared_name"`
	}
	if json.Unmarshal([]byte(line), &alarm) != nil {
		return false
	}
	if s.reminders[alarm.ID] > 0 {
		s.reminders[alarm.ID]--
		return true
	}
	return s.isDecoy(alarm.Name)
}

// auditAllRounds finds rows that have changed after the audit of their round. It applies to two
// banks without known damage.
func (s *scenario) auditAllRounds() {
	if s.ring != nil || len(s.reminders) > 0 {
		return
	}
	s.Ledger.StartRound(0)
	state := s.readState(nil)
	for _, v := range state.Check() {
		// The ledger no longer has the requests.
		if v.Kind != rig.NeverRequested {
			s.t.Error(v)
		}
	}
	s.t.Logf("%d transfers have committed", len(state.Transfers))
}
