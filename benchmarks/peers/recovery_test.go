//go:build soak

package main

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

func atSecond(n int64) time.Time { return time.Unix(n, 0) }

func newEndedTransfer(from, to int64, o outcome) *transfer {
	t := &transfer{creditedBank: bankB, started: atSecond(from), done: make(chan struct{})}
	t.finish(o, "")
	t.ended = atSecond(to)
	return t
}

func TestLedgerComparesBalancesWithOutcomes(t *testing.T) {
	for _, c := range []struct {
		outcome       outcome
		debit, credit int
		want          error
	}{
		{committed, -1, 1, nil},
		{committed, 0, 0, bench.ErrAudit},
		{committed, -2, 2, bench.ErrAudit},
		{rolledBack, 0, 0, nil},
		{rolledBack, -1, 1, bench.ErrAudit},
		{unavailable, -1, 1, bench.ErrAudit},
		{unknown, 0, 0, nil},
		{unknown, -1, 1, nil},
		{unknown, -1, 0, bench.ErrAudit},
	} {
		var l ledger
		l.add(newEndedTransfer(0, 1, c.outcome))
		if _, err := l.check(balances{{0: c.debit}, {1: c.credit}}); !errors.Is(err, c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
		if locked, err := l.check(balances{{0: c.debit}}); locked != 1 || err != nil {
			t.Errorf("%+v with a locked credit: got %d locked accounts, %v", c, locked, err)
		}
	}
}

func TestStandstillShowsHowTheWaitEnded(t *testing.T) {
	run := trial{failed: atSecond(10), returned: atSecond(50), loadStopped: atSecond(60)}
	for want, transfers := range map[string][]*transfer{
		"2.0": {newEndedTransfer(0, 9, committed), newEndedTransfer(9, 12, committed)},
		"4.0 (1 failed)": {newEndedTransfer(11, 12, rolledBack),
			newEndedTransfer(14, 15, committed)},
		"3.0":                      {newEndedTransfer(49, 52, committed)},
		"**return + 1.0**":         {newEndedTransfer(11, 51, committed)},
		"**not ended after 49.0**": {{started: atSecond(11)}},
	} {
		var s stream
		s.transfers = transfers
		if got := run.formatStandstill(&s); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestSlowestClientOfEachFaultIsKept(t *testing.T) {
	newTrial := func(f rig.Fault, name string, wait int64) *trial {
		var s stream
		s.transfers = []*transfer{newEndedTransfer(1, 1+wait, committed)}
		return &trial{scenario: scenario{theApplication, f, line{name: name}}, global: &s,
			local: &s, failed: atSecond(1), loadStopped: atSecond(60)}
	}
	all := []*trial{newTrial(rig.Killed, goGavel, 1), newTrial(rig.Paused, goGavel, 2),
		newTrial(rig.Paused, javaGavel, 4), newTrial(rig.Paused, nodeGavel, 3),
		newTrial(rig.Paused, atomikos, 1)}
	got, want := keepSlowestClients(all), []*trial{all[0], all[2], all[4]}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestFailuresAreBoldIfThePlainDriverHasNone(t *testing.T) {
	good := &history{transfers: []*transfer{newEndedTransfer(0, 1, committed)}}
	bad := &history{transfers: append(good.list(), newEndedTransfer(1, 4, unknown))}
	for want, got := range map[string]string{
		"0 of 1, 1.0 s":     formatFailures(good, good),
		"1 of 2, 3.0 s":     formatFailures(bad, bad),
		"**1 of 2**, 3.0 s": formatFailures(bad, good),
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
