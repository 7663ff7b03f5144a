package helpers

import (
	"cmp"
	"slices"

	"github.com/gavel-tx/gavel/client/internal/turns"
	"github.com/gavel-tx/gavel/internal/postgres/pglocal"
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
	case turns.Variable:
		return !st.isTxCommand && (turn.Name == anyVariable || st.mentions(turn.Name))
	case turns.LockedTable:
		return st.mayTryTable(turn.Name)
	case turns.LockedKey:
		return st.mayTryKey(turn.Name)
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

// anyVariable is the name of the turn that every statement needs while a loan has user variables. A
// trigger can read a variable that the statement does not name.
const anyVariable = ""

// hidesTable reports whether a function, trigger or procedure changes or locks rows for the text.
func (p part) hidesTable() bool {
	return slices.Contains(p.effects, pglocal.Effect{Kind: pglocal.Changes, Name: anyTable}) ||
		pglocal.HasKind(p.effects, pglocal.Locks) && !p.Mentions("for") && !p.Mentions("lock")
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
	s.recordLocks(st)
	if st.Sender.Loan != nil {
		s.takeVariables(st)
	}
}

func (s *Session) takeVariables(st *Statement) {
	for _, p := range st.parts {
		if len(p.Assigned) == 0 {
			continue
		}
		for _, name := range append([]string{anyVariable}, p.Assigned...) {
			s.turns.Take(&st.request, st.Sender.Loan.holder,
				turns.Turn{Kind: turns.Variable, Name: name})
		}
	}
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
