package helpers

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglocal"
)

// GeneratedPrefix starts the names of savepoints that applications do not use.
const GeneratedPrefix = "gavel_"

// savepoint is an entry of the session's stack, which all senders share.
type savepoint struct {
	name string
	// owner has created the savepoint. It is nil outside inner transactions.
	owner *Tx
	// workers has the senders of the work that lies between this savepoint and the next one.
	workers []*Tx
	// couldCommit is true if the branch had not failed when the savepoint was created.
	couldCommit bool
	// isDoubtful is true if a later savepoint may have reused the name.
	isDoubtful bool
	// isOrphan is true if the savepoint has ended for its owner, but remains at the server.
	isOrphan bool
}

var (
	errUndone = errors.New("this Tx was undone by the Rollback of a Tx that overlapped it; use " +
		"one Tx at a time")
	errSharedRollback = errors.New("a rollback has also undone the statements that others have " +
		"sent since its Tx or savepoint began; send them on the Tx, or use one Tx at a time")
)

func (s *Session) pushSavepoint(name string, owner *Tx) *savepoint {
	p := &savepoint{name: name, owner: owner,
		couldCommit: s.config.Branch.Session.State().Transaction == branches.Running}
	s.savepoints = append(s.savepoints, p)
	s.config.Branch.PushSavepoint()
	return p
}

// dropSavepoints pops the savepoints at index i and above.
func (s *Session) dropSavepoints(i int, isUndone bool) {
	dropped := s.savepoints[i:]
	s.savepoints = s.savepoints[:i]
	if isUndone && dropped[0].couldCommit {
		s.config.Driver.ClearFailure()
	}
	for _, p := range dropped {
		if t := p.owner; isUndone && t != nil && t.savepoint == p {
			t.hasWork = false
			t.setRequired(false)
		}
		for _, worker := range p.workers {
			if !isUndone {
				s.addWorker(worker)
			}
		}
	}
	s.config.Branch.PopSavepoint(i+1, isUndone)
}

func (s *Session) addWorker(t *Tx) {
	if n := len(s.savepoints); n > 0 && !slices.Contains(s.savepoints[n-1].workers, t) {
		s.savepoints[n-1].workers = append(s.savepoints[n-1].workers, t)
	}
}

// noteWork records a statement whose effect a rollback would undo.
func (s *Session) noteWork(st *Statement, err error) {
	if st.isTxCommand {
		return
	}
	t, loan := st.Sender.Tx, st.Sender.Loan
	// At MySQL, a procedure or a text of several statements can fail after a write.
	hasRun := err == nil || s.config.Postgres == nil &&
		(st.has(pglocal.Locks) || slices.ContainsFunc(st.Texts, pgbranch.Several))
	writes := hasRun && st.mayWrite()
	if writes {
		if s.lastWriter = loan; loan != nil {
			loan.hasWritten = true
		}
	}
	// A helper's local settings are written again after a rollback. A session-wide value would stay
	// on the pooled connection if its RESET were undone.
	if hasRun && st.change != nil {
		writes = writes || st.change.HasLastingAssignment() ||
			loan == nil && st.change.HasAssignment()
	}
	if t != nil {
		t.hasWritten = t.hasWritten || writes
		t.hasWork = t.hasWork || writes || err != nil
	}
	if writes || hasRun && st.has(pglocal.Locks, pglocal.Advises) || err != nil && t != nil {
		s.addWorker(t)
	}
}

// hasOtherWork reports whether a sender other than t has worked since the savepoint at index i.
func (s *Session) hasOtherWork(i int, t *Tx) bool {
	return slices.ContainsFunc(s.savepoints[i:], func(p *savepoint) bool {
		return slices.ContainsFunc(p.workers, func(worker *Tx) bool { return worker != t })
	})
}

// hasOtherOwner reports whether another sender needs a savepoint after the one at index i.
func (s *Session) hasOtherOwner(i int, t *Tx) bool {
	return slices.ContainsFunc(s.savepoints[i+1:], func(p *savepoint) bool {
		return p.owner != nil && p.owner != t && !p.isOrphan
	})
}

// undoOthers precedes a rollback of t to the savepoint at index i. An open Tx that loses work can
// only roll back afterwards. Finished work must not be lost, except by the outer transaction.
func (s *Session) undoOthers(i int, t *Tx) (err error) {
	for _, p := range s.savepoints[i:] {
		if p.owner != nil && p.owner != t && p.owner.savepoint != p && !p.isOrphan {
			p.owner.isUndone = true
		}
		for _, worker := range p.workers {
			switch {
			case worker == t:
			case worker != nil && !worker.isCommitted:
				worker.isUndone = true
			case t != nil && (worker == nil || worker.hasWritten):
				err = errSharedRollback
			}
		}
	}
	return err
}

// checkSavepoints checks a RELEASE or ROLLBACK TO in the application's SQL.
func (s *Session) checkSavepoints(st *Statement) error {
	if st.isTxCommand || len(s.savepoints) == 0 || !st.isRollback && !st.mentions("release") {
		return nil
	}
	t, i := st.Sender.Tx, -1
	first, rest := pgbranch.FirstWord(st.Texts[0])
	isAlone := len(st.Texts) == 1 && !pgbranch.Several(st.Texts[0])
	if isAlone && first != "RELEASE" && first != "ROLLBACK" {
		return nil
	} else if isAlone {
		i = s.findSavepoint(parseSavepointName(rest))
	}
	switch {
	case i >= 0 && (s.savepoints[i].owner != t || s.savepoints[i].isOrphan):
		return fmt.Errorf("%.80q would use another helper's savepoint of the same name; give the "+
			"savepoints different names", st.request.Code)
	case i >= 0 && first == "RELEASE":
		st.IsRedundant = s.hasOtherOwner(i, t) && !st.HasRows && s.failure == nil
		if st.IsRedundant {
			s.orphanSavepoints(i, t)
		}
		return nil
	case !st.isRollback:
		return nil
	case i < 0 && t != nil:
		i = slices.Index(s.savepoints, t.savepoint) // The unknown savepoint is within the Tx.
	}
	return s.undoOthers(max(i, 0), t)
}

// orphanSavepoints ends the savepoints of t at index i and above, without a message.
func (s *Session) orphanSavepoints(i int, t *Tx) {
	for _, p := range s.savepoints[i:] {
		p.isOrphan = p.isOrphan || p.owner == t
	}
}

// trackSavepoints updates the stack after a statement, to match the server's stack.
func (s *Session) trackSavepoints(st *Statement, err error) {
	if len(st.Texts) == 0 {
		return
	}
	first, rest := pgbranch.FirstWord(st.Texts[0])
	switch {
	case len(s.savepoints) == 0 && first != "SAVEPOINT":
	case len(st.Texts) > 1 || pgbranch.Several(st.Texts[0]),
		s.config.Postgres == nil && !slices.Contains(trackedKeywords, first):
		for _, p := range s.savepoints {
			p.isDoubtful = !strings.HasPrefix(p.name, GeneratedPrefix)
		}
	case err != nil:
	case first == "SAVEPOINT":
		s.pushSavepoint(parseSavepointName(rest), st.Sender.Tx)
	case first == "RELEASE" || first == "ROLLBACK":
		i := s.findSavepoint(parseSavepointName(rest))
		if i < 0 || s.savepoints[i].isDoubtful {
			return
		}
		p := s.savepoints[i]
		if s.dropSavepoints(i, first == "ROLLBACK"); first == "ROLLBACK" {
			s.pushSavepoint(p.name, p.owner)
		}
	}
}

// trackedKeywords begin the statements that cannot create savepoints unnoticed at MySQL. Savepoints
// in functions and triggers have a separate stack.
var trackedKeywords = []string{"SELECT", "INSERT", "UPDATE", "DELETE", "REPLACE", "WITH", "VALUES",
	"SHOW", "SAVEPOINT", "RELEASE", "ROLLBACK"}

// findSavepoint returns the index of the newest savepoint with this name, or -1.
func (s *Session) findSavepoint(name string) int {
	for i, p := range slices.Backward(s.savepoints) {
		if p.name == name {
			return i
		}
	}
	return -1
}

// parseSavepointName extracts the name from the SQL after SAVEPOINT, RELEASE or ROLLBACK.
func parseSavepointName(rest string) string {
	for {
		word, after := pgbranch.FirstWord(rest)
		if !slices.Contains([]string{"WORK", "TRANSACTION", "TO", "SAVEPOINT"}, word) {
			return strings.Trim(rest, "; \t\r\n")
		}
		rest = after
	}
}
