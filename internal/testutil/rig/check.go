package rig

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// Transfer is everything that is known about one transfer.
type Transfer struct {
	N int64
	// ID is zero if the client never had a transaction.
	ID     txn.ID
	Answer Answer
	Error  string
	// Requested and Answered are the times of its two events, or zero.
	Requested, Answered time.Duration

	// Rows has the amounts of its ledger rows at each resource that it should have changed, or has
	// changed. WantAmounts has the expected amounts. If it is nil, the rows must only add up to 0.
	Rows        [][]int64
	WantAmounts []int64
	// MustFail is set if a resource has to reject the transfer.
	MustFail bool
	// Outcome is the coordinator's current answer.
	Outcome txn.Outcome
	// IsCommittedInLog is set if the log has a decision to commit.
	IsCommittedInLog bool
}

// String describes the transfer in a violation.
func (t Transfer) String() string {
	return fmt.Sprintf("transfer %d, transaction %s: answer %q, rows %v of %v, outcome %s, "+
		"committed in the log: %v; %s",
		t.N, t.ID, t.Answer, t.Rows, t.WantAmounts, t.Outcome, t.IsCommittedInLog, t.Error)
}

// Row is a row of the table ledger.
type Row struct{ N, Amount int64 }

// Contents is the data of one resource.
type Contents struct {
	Name string
	// Rows are the ledger rows of the round.
	Rows []Row
	// BalanceChange and LedgerSum cover all rounds.
	BalanceChange, LedgerSum int64
}

// State is what an audit has read after a round.
type State struct {
	Transfers []Transfer
	Resources []Contents
	// WantChange is the expected change of the total balance. Only known damage makes it non-zero.
	WantChange int64
	Prepared   []string
	// Alarms are the errors in the server logs.
	Alarms []string
	// Other has the violations that separate checks have found.
	Other []Violation
}

// AssignRows sets the Rows of the transfers from Resources, and adds a transfer for each number
// that no client has reported. If want is nil, each transfer changes all resources.
func (s *State) AssignRows(want func(n int64, resource int) (amount int64, hasRow bool)) {
	amounts := make([]map[int64][]int64, len(s.Resources))
	unreported := map[int64]bool{}
	for i, resource := range s.Resources {
		amounts[i] = map[int64][]int64{}
		for _, row := range resource.Rows {
			amounts[i][row.N], unreported[row.N] = append(amounts[i][row.N], row.Amount), true
		}
	}
	for _, t := range s.Transfers {
		delete(unreported, t.N)
	}
	for _, n := range slices.Sorted(maps.Keys(unreported)) {
		s.Transfers = append(s.Transfers, Transfer{N: n})
	}
	for k := range s.Transfers {
		t := &s.Transfers[k]
		t.Rows, t.WantAmounts = nil, nil
		for i := range amounts {
			if rows := amounts[i][t.N]; want == nil {
				t.Rows = append(t.Rows, rows)
			} else if amount, hasRow := want(t.N, i); hasRow || rows != nil {
				t.Rows, t.WantAmounts = append(t.Rows, rows), append(t.WantAmounts, amount)
			}
		}
	}
}

// Kind names a broken promise.
type Kind string

// The kinds of violations.
const (
	HalfTransfer    Kind = "half a transfer"
	WrongAmount     Kind = "wrong amount"
	TwiceApplied    Kind = "applied twice"
	NeverRequested  Kind = "rows of a transfer that never asked for a commit"
	NotRefused      Kind = "committed, and it had to be refused"
	FalseCommit     Kind = "a false answer: committed"
	FalseRollback   Kind = "a false answer: rolled back"
	HeuristicEnd    Kind = "a heuristic outcome"
	OutcomeDiffers  Kind = "the coordinator contradicts the rows"
	OutcomeOpen     Kind = "the coordinator does not know the outcome"
	LogDiffers      Kind = "the log contradicts the rows"
	PreparedRemains Kind = "a branch is still prepared"
	SumChanged      Kind = "the sum of balances changed"
	LedgerDiffers   Kind = "the balances contradict the ledger"
	Alarmed         Kind = "an error in a server log"
)

// Violation is one broken promise.
type Violation struct {
	Kind   Kind
	Detail string
}

// Err returns the result of [State.Check] as an error, or nil.
func (s *State) Err() error {
	var errs []error
	for _, v := range s.Check() {
		errs = append(errs, fmt.Errorf("VIOLATED: %s: %s", v.Kind, v.Detail))
	}
	return errors.Join(errs...)
}

// Check returns all violations.
func (s *State) Check() (all []Violation) {
	for _, t := range s.Transfers {
		for _, kind := range t.findViolations() {
			all = append(all, Violation{kind, t.String()})
		}
	}
	for _, name := range s.Prepared {
		all = append(all, Violation{PreparedRemains, name})
	}
	if change := s.SumChanges(); change != s.WantChange {
		all = append(all, Violation{SumChanged, fmt.Sprint("by ", change-s.WantChange)})
	}
	for _, r := range s.Resources {
		if r.BalanceChange != r.LedgerSum {
			all = append(all, Violation{LedgerDiffers, fmt.Sprintf(
				"%s: changed by %d, the rows say %d", r.Name, r.BalanceChange, r.LedgerSum)})
		}
	}
	for _, alarm := range s.Alarms {
		all = append(all, Violation{Alarmed, alarm})
	}
	return append(all, s.Other...)
}

// SumChanges returns the change of the total balance.
func (s *State) SumChanges() (sum int64) {
	for _, r := range s.Resources {
		sum += r.BalanceChange
	}
	return sum
}

// IsApplied reports whether the transfer has its rows, provided that they are consistent.
func (t Transfer) IsApplied() bool { return len(t.Rows) > 0 && len(t.Rows[0]) == 1 }

// findViolations compares nothing else with rows that contradict each other.
func (t Transfer) findViolations() (all []Kind) {
	if kind := t.checkRows(); kind != "" {
		return []Kind{kind}
	}
	switch {
	case t.Answer == Heuristic || t.Outcome.IsHeuristic():
		all = append(all, HeuristicEnd)
	case t.Answer == Committed && !t.IsApplied():
		all = append(all, FalseCommit)
	case (t.Answer == RolledBack || t.Answer == Failed) && t.IsApplied():
		all = append(all, FalseRollback)
	}
	if t.MustFail && t.IsApplied() {
		all = append(all, NotRefused)
	}
	return append(all, t.checkDecision()...)
}

func (t Transfer) checkDecision() (all []Kind) {
	if t.ID.IsZero() {
		// A plain commit at one database has no transaction.
		if t.IsApplied() && t.Requested == 0 {
			all = append(all, NeverRequested)
		}
		return all
	}
	if t.IsCommittedInLog != t.IsApplied() {
		all = append(all, LogDiffers)
	}
	switch {
	case t.Outcome == txn.OutcomeUnknown, t.Outcome == txn.OutcomeForgotten:
		all = append(all, OutcomeOpen)
	case !t.Outcome.IsHeuristic() && (t.Outcome == txn.OutcomeCommitted) != t.IsApplied():
		all = append(all, OutcomeDiffers)
	}
	return all
}

// checkRows returns "" if the rows are consistent.
func (t Transfer) checkRows() Kind {
	var sum int64
	var isPartial, isWrong bool
	for i, amounts := range t.Rows {
		if len(amounts) > 1 {
			return TwiceApplied
		}
		isPartial = isPartial || len(amounts) != len(t.Rows[0])
		for _, amount := range amounts {
			sum += amount
			isWrong = isWrong || t.WantAmounts != nil && amount != t.WantAmounts[i]
		}
	}
	switch {
	case isPartial:
		return HalfTransfer
	case sum != 0, isWrong:
		return WrongAmount
	}
	return ""
}
