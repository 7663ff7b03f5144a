//go:build integration || soak

package rig_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txn"
)

// good is a committed transfer about which everybody agrees.
func good() rig.Transfer {
	return rig.Transfer{N: 1, ID: txn.NewID(1, 1), Answer: rig.Committed,
		Rows: [][]int64{{-5}, {5}}, Outcome: txn.OutcomeCommitted, IsCommittedInLog: true}
}

// gone is a transfer that was rolled back, about which everybody agrees.
func gone() rig.Transfer {
	return rig.Transfer{N: 2, ID: txn.NewID(1, 2), Answer: rig.RolledBack,
		Outcome: txn.OutcomeRolledBack}
}

// Every broken promise is named, and nothing else is; and what may happen in a crash is no fault.
//
//nolint:funlen // each line is one history of a transfer
func TestTransfersAreJudged(t *testing.T) {
	for _, c := range []struct {
		name  string
		start func() rig.Transfer
		edit  func(*rig.Transfer)
		want  []rig.Kind
	}{
		{name: "committed", start: good},
		{name: "rolled back", start: gone},
		{name: "refused before it had an id", start: gone,
			edit: func(x *rig.Transfer) { x.ID, x.Outcome = txn.ID{}, txn.OutcomeUnknown }},
		{name: "committed, and the client was killed", start: good,
			edit: func(x *rig.Transfer) { x.Answer = rig.NoAnswer }},
		{name: "rolled back, and the client was killed", start: gone,
			edit: func(x *rig.Transfer) { x.Answer = rig.NoAnswer }},
		{name: "committed, and the client could not learn it", start: good,
			edit: func(x *rig.Transfer) { x.Answer = rig.InDoubt }},
		{name: "rolled back, and the client could not learn it", start: gone,
			edit: func(x *rig.Transfer) { x.Answer = rig.InDoubt }},

		{name: "a row at the first side only", start: good,
			edit: func(x *rig.Transfer) { x.Rows[1] = nil }, want: kinds(rig.HalfTransfer)},
		{name: "a row at the second side only", start: gone,
			edit: func(x *rig.Transfer) { x.Rows = [][]int64{nil, {5}} },
			want: kinds(rig.HalfTransfer)},
		{name: "another amount", start: good,
			edit: func(x *rig.Transfer) { x.Rows[1] = []int64{4} },
			want: kinds(rig.WrongAmount)},
		{name: "amounts that have changed places", start: good, want: kinds(rig.WrongAmount),
			edit: func(x *rig.Transfer) { x.WantAmounts = []int64{5, -5} }},
		{name: "the amounts of its course", start: good,
			edit: func(x *rig.Transfer) { x.WantAmounts = []int64{-5, 5} }},
		{name: "two rows at one side", start: good,
			edit: func(x *rig.Transfer) { x.Rows[1] = []int64{5, 5} },
			want: kinds(rig.TwiceApplied)},
		{name: "two rows at both", start: good, want: kinds(rig.TwiceApplied),
			edit: func(x *rig.Transfer) { x.Rows = [][]int64{{-5, -5}, {5, 5}} }},

		{name: "the client heard committed, and it is not", start: gone,
			edit: func(x *rig.Transfer) { x.Answer = rig.Committed },
			want: kinds(rig.FalseCommit)},
		{name: "the client heard rolled back, and it is not", start: good,
			edit: func(x *rig.Transfer) { x.Answer = rig.RolledBack },
			want: kinds(rig.FalseRollback)},
		{name: "committed, and the error is not ErrInDoubt", start: good,
			edit: func(x *rig.Transfer) { x.Answer = rig.Failed },
			want: kinds(rig.FalseRollback)},
		{name: "the client heard of a heuristic end", start: good,
			edit: func(x *rig.Transfer) { x.Answer = rig.Heuristic },
			want: kinds(rig.HeuristicEnd)},
		{name: "the coordinator speaks of one", start: good,
			edit: func(x *rig.Transfer) { x.Outcome = txn.OutcomeHeuristicHazard },
			want: kinds(rig.HeuristicEnd)},

		{name: "the coordinator says rolled back", start: good,
			edit: func(x *rig.Transfer) { x.Outcome = txn.OutcomeRolledBack },
			want: kinds(rig.OutcomeDiffers)},
		{name: "the coordinator says committed", start: gone,
			edit: func(x *rig.Transfer) { x.Outcome = txn.OutcomeCommitted },
			want: kinds(rig.OutcomeDiffers)},
		{name: "the coordinator does not know", start: good,
			edit: func(x *rig.Transfer) { x.Outcome = txn.OutcomeUnknown },
			want: kinds(rig.OutcomeOpen)},
		{name: "the coordinator has forgotten", start: gone,
			edit: func(x *rig.Transfer) { x.Outcome = txn.OutcomeForgotten },
			want: kinds(rig.OutcomeOpen)},

		{name: "the log has no decision", start: good,
			edit: func(x *rig.Transfer) { x.IsCommittedInLog = false },
			want: kinds(rig.LogDiffers)},
		{name: "the log has a decision", start: gone,
			edit: func(x *rig.Transfer) { x.IsCommittedInLog = true },
			want: kinds(rig.LogDiffers)},
		{name: "rows of a transfer that nobody began", start: good, want: kinds(rig.NeverRequested),
			edit: func(x *rig.Transfer) { x.ID, x.Answer = txn.ID{}, rig.NoAnswer }},
		{name: "committed by one database, which needs no transaction", start: good,
			edit: func(x *rig.Transfer) { x.ID, x.Requested = txn.ID{}, 1 }},
		{name: "one place of four has no row", start: good, want: kinds(rig.HalfTransfer),
			edit: func(x *rig.Transfer) { x.Rows = [][]int64{{-3}, {1}, nil, {2}} }},
		{name: "twice at one place of four", start: good, want: kinds(rig.TwiceApplied),
			edit: func(x *rig.Transfer) { x.Rows = [][]int64{{-3}, {1}, {1, 1}, {1}} }},
		{name: "all of four", start: good,
			edit: func(x *rig.Transfer) { x.Rows = [][]int64{{-3}, {1}, {1}, {1}} }},
		{name: "more than an account has", start: good, want: kinds(rig.NotRefused),
			edit: func(x *rig.Transfer) { x.MustFail = true }},
		{name: "more than an account has, and refused", start: gone,
			edit: func(x *rig.Transfer) { x.MustFail = true }},
	} {
		x := c.start()
		if c.edit != nil {
			c.edit(&x)
		}
		expectKinds(t, c.name, rig.State{Transfers: []rig.Transfer{x}}, c.want)
	}
}

func kinds(all ...rig.Kind) []rig.Kind { return all }

func expectKinds(t *testing.T, name string, s rig.State, want []rig.Kind) {
	t.Helper()
	got := s.Check()
	if !slices.EqualFunc(got, want, func(v rig.Violation, k rig.Kind) bool { return v.Kind == k }) {
		t.Errorf("%s: got %v, want %q", name, got, want)
	}
}

func TestStatesAreJudged(t *testing.T) {
	for want, state := range map[rig.Kind]rig.State{
		rig.SumChanged:      {Resources: []rig.Contents{{BalanceChange: 3, LedgerSum: 3}}},
		rig.LedgerDiffers:   {Resources: []rig.Contents{{BalanceChange: 3}}, WantChange: 3},
		rig.PreparedRemains: {Prepared: []string{"x"}},
		rig.Alarmed:         {Alarms: []string{"x"}},
		"other":             {Other: []rig.Violation{{Kind: "other"}}},
	} {
		expectKinds(t, string(want), state, kinds(want))
	}
	state := rig.State{Transfers: []rig.Transfer{good(), gone()}}
	rig.Must(t, state.Err())
	state.Transfers[0].Rows[1] = nil
	want := "half a transfer: transfer 1, transaction " + good().ID.String()
	if got := fmt.Sprint(state.Err()); !strings.Contains(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRowsAreAssigned(t *testing.T) {
	s := rig.State{Transfers: []rig.Transfer{{N: 1}, {N: 2}}, Resources: []rig.Contents{
		{Rows: []rig.Row{{1, -5}, {7, -1}}}, {Rows: []rig.Row{{1, 5}, {2, 3}, {2, 3}}}}}
	expect := func(want ...string) {
		t.Helper()
		var got []string
		for _, one := range s.Transfers {
			got = append(got, fmt.Sprint(one.N, one.Rows, one.WantAmounts))
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	s.AssignRows(nil)
	expect("1 [[-5] [5]] []", "2 [[] [3 3]] []", "7 [[-1] []] []")
	s.AssignRows(func(_ int64, i int) (int64, bool) { return []int64{-5, 0}[i], i == 0 })
	expect("1 [[-5] [5]] [-5 0]", "2 [[] [3 3]] [-5 0]", "7 [[-1]] [-5]")
}
