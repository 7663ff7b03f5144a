package helpers

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/client/internal/turns"
	"github.com/gavel-tx/gavel/internal/adapter/pglocal"
)

// rowKinds are the effects that take the turn for rows.
var rowKinds = []pglocal.Kind{pglocal.Locks, pglocal.Constraints, pglocal.Drops, pglocal.Empties,
	pglocal.Keeps, pglocal.Fills}

// listChain returns the helpers to which the statement belongs, the innermost first.
func (st *Statement) listChain() []*turns.Holder {
	switch from := st.Sender; {
	case from.Tx != nil:
		return slices.Concat([]*turns.Holder{from.Tx.holder, from.Loan.holder}, from.Tx.blocks,
			st.blocks)
	case from.Loan != nil:
		return append([]*turns.Holder{from.Loan.holder}, st.blocks...)
	}
	return st.blocks
}

// needs reports whether the statement must wait while another helper holds the turn.
func (s *Session) needs(st *Statement, turn turns.Turn) bool {
	switch turn.Kind {
	case turns.Rows:
		return st.has(rowKinds...) || st.has(pglocal.Changes)
	case turns.Advisory:
		return st.has(pglocal.Advises)
	case turns.Session:
		return !st.isTxCommand
	case turns.Recovery:
		return s.failure != nil
	case turns.Attempt:
		return turn.Name == st.identifyAttempt()
	case turns.Claim:
	}
	if turn.Name == anyTable {
		return st.has(pglocal.Changes, pglocal.Locks)
	}
	return st.has(pglocal.Changes, pglocal.Cursor, pglocal.Locks) && st.mentions(turn.Name) ||
		slices.ContainsFunc(st.parts, part.hidesTable)
}

// anyTable is the name of a claim for a change whose table is unknown.
const anyTable = ""

// hidesTable reports whether a function, trigger or procedure changes or locks rows for the text.
func (p part) hidesTable() bool {
	return slices.Contains(p.effects, pglocal.Effect{Kind: pglocal.Changes, Name: anyTable}) ||
		pglocal.HasKind(p.effects, pglocal.Locks) && !p.Mentions("for") && !p.Mentions("lock")
}

// identifyAttempt returns the name of the statement's turn of the kind Attempt, or "". A statement
// that changes the rows which it locks usually finds other rows the next time.
func (st *Statement) identifyAttempt() string {
	switch {
	case st.has(pglocal.Locks) && !st.has(pglocal.Changes) && st.mentions("locked", "nowait"):
		return st.request.Code
	case st.has(pglocal.Advises) &&
		st.mentions("pg_try_advisory_lock", "pg_try_advisory_xact_lock", "get_lock"):
		return fmt.Sprint(st.Texts, st.Args)
	}
	return ""
}

// noteAttempt gives the statement's Attempt to its innermost helper, until the lock is released.
func (s *Session) noteAttempt(st *Statement) {
	if st.Sender.Loan == nil {
		return
	}
	holder := st.request.Chain[0]
	if name := st.identifyAttempt(); name != "" {
		s.turns.Take(&st.request, holder, turns.Turn{Kind: turns.Attempt, Name: name})
	} else if st.mentions("pg_advisory_unlock", "pg_advisory_unlock_all", "release_lock") {
		s.turns.Free(holder, turns.Attempt)
	}
}

func (s *Session) takeTurns(st *Statement) {
	// A nested InTx joins the blocks around it, so they keep its turns.
	transactions := st.blocks
	if st.Sender.Tx != nil {
		transactions = []*turns.Holder{st.Sender.Tx.holder}
	}
	var loans []*turns.Holder
	if st.Sender.Loan != nil {
		loans = []*turns.Holder{st.Sender.Loan.holder}
	}
	for _, e := range st.effects {
		turn, holders := turns.Turn{Kind: turns.Rows}, transactions
		switch e.Kind {
		case pglocal.Locks, pglocal.Constraints:
		case pglocal.Drops, pglocal.Empties, pglocal.Keeps, pglocal.Fills:
			if st.Sender.Tx == nil && loans != nil {
				holders = loans
			}
		case pglocal.Advises:
			if turn.Kind = turns.Advisory; e.Name != "" && loans != nil {
				holders = loans
			}
		case pglocal.Configures:
			turn.Kind, holders = turns.Session, loans
		case pglocal.Changes, pglocal.Cursor:
			turn = turns.Turn{Kind: turns.Claim, Name: e.Name}
		case pglocal.Sets, pglocal.Recalls:
			continue
		}
		for _, holder := range holders {
			s.turns.Take(&st.request, holder, turn)
		}
	}
	s.noteAttempt(st)
}

func (s *Session) checkClaims(st *Statement) error {
	return s.turns.CheckClaims(&st.request, func(table string) (hasName, reads bool) {
		word := cmp.Or(table, "from") // A claim on any table concerns each query of a table.
		reads = slices.ContainsFunc(st.parts, func(p part) bool {
			return p.Mentions(word) && p.Mentions("select") && !p.Writes(word) &&
				!pglocal.HasKind(p.effects, pglocal.Cursor)
		})
		return st.mentions(word), reads
	})
}
