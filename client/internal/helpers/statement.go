package helpers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/client/internal/turns"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglocal"
	"github.com/gavel-tx/gavel/internal/postgres/pgopening"
)

// Sender has the helpers that send a statement. The zero value is the outer transaction.
type Sender struct {
	// Tx is nil outside inner transactions. Each Tx has a Loan.
	Tx   *Tx
	Loan *Loan
}

// Loan stands for a connection that a helper has taken from the pool.
type Loan struct {
	holder *turns.Holder
	// local is nil before the first statement.
	local      *pglocal.Loan
	hasWritten bool
}

// NewLoan returns a loan for one branch.
func NewLoan() *Loan { return &Loan{holder: turns.NewHolder()} }

// End frees the loan's turns, and lets its session-wide settings pass to the outer transaction.
func (l *Loan) End() { l.holder.End() }

func (from Sender) toLocal() (local pglocal.Sender) {
	if from.Loan != nil {
		local.Loan = from.Loan.local
	}
	if from.Tx != nil {
		local.Tx = from.Tx.local
	}
	return local
}

// Statement is one call of the application. It belongs to the calling goroutine.
type Statement struct {
	Sender Sender
	Texts  []string
	// Args has the arguments of each text, or is nil.
	Args [][]any
	// HasRows is true if the application reads a result. HasCallbacks is true if the driver calls
	// the application while the statement runs.
	HasRows, HasCallbacks bool
	// IsCommand is true if Texts only describe a savepoint command. IsPrepare is true if the server
	// only parses them.
	IsCommand, IsPrepare bool
	// IsRedundant is set by Enter for a RELEASE that must succeed without being sent.
	IsRedundant bool

	// isTxCommand is true for the begin or the end of a Tx, and isRollback for any rollback.
	isTxCommand, isRollback bool
	blocks                  []*turns.Holder
	request                 turns.Request
	parts                   []part
	// effects has the effects of all parts.
	effects []pglocal.Effect
	change  *pglocal.Change
	// key caches the result of findKey.
	key *string
}

// part is a text of a statement.
type part struct {
	*pglocal.Text
	effects []pglocal.Effect
}

func (st *Statement) listSent() []string {
	if st.IsCommand {
		return nil
	}
	return st.Texts
}

func (st *Statement) has(kinds ...pglocal.Kind) bool {
	return pglocal.HasKind(st.effects, kinds...)
}

// mentions reports whether a text has one of the words.
func (st *Statement) mentions(words ...string) bool {
	return slices.ContainsFunc(st.parts, func(p part) bool {
		return slices.ContainsFunc(words, p.Mentions)
	})
}

// mayWrite reports whether the statement may change more than settings and savepoints.
func (st *Statement) mayWrite() bool {
	return st.has(pglocal.Constraints) || slices.ContainsFunc(st.parts, func(p part) bool {
		switch first, _ := pgbranch.FirstWord(p.Code); first {
		case "SAVEPOINT", "RELEASE", "ROLLBACK", "SET", "RESET":
			return pgbranch.Several(p.Code)
		}
		return !p.IsRead
	})
}

// scanUnshared scans the texts that a later helper must know.
func (s *Session) scanUnshared(st *Statement) {
	if s.config.Postgres != nil && !st.IsPrepare &&
		slices.ContainsFunc(st.Texts, pglocal.MayConcernHelpers) {
		s.scan(st, st.Texts)
	}
}

func (s *Session) scan(st *Statement, texts []string) {
	st.parts, st.effects = nil, nil
	for _, text := range texts {
		t := s.config.Catalog.Scan(text)
		effects := s.objects.Resolve(st.Sender.toLocal().Tx, t, s.config.Catalog.ListEffects(t))
		st.parts, st.effects = append(st.parts, part{t, effects}), append(st.effects, effects...)
		st.isRollback = st.isRollback || t.Mentions("rollback")
		if st.request.Code == "" {
			st.request.Code = t.Code
		}
	}
}

// admit prepares the session for a statement, unless the statement must wait.
func (s *Session) admit(ctx context.Context, st *Statement) (*turns.Wait, error) {
	state := s.noteState()
	s.last, st.request.Chain = st, st.listChain()
	if t := st.Sender.Tx; len(st.blocks) > 0 {
		st.request.Block = st.blocks[0]
	} else if t != nil && len(t.blocks) > 0 {
		st.request.Block = t.blocks[0]
	}
	texts := st.Texts
	if s.config.Postgres != nil {
		texts = s.config.Postgres.ResolveNames(texts...)
		if err := s.refresh(ctx, st, texts, state); err != nil {
			return nil, err
		}
	}
	if !st.IsPrepare {
		s.scan(st, texts)
	}
	wait, err := s.turns.Find(&st.request, func(t turns.Turn) bool { return s.needs(st, t) })
	if err == nil && wait == nil {
		err = s.check(st)
	}
	if err != nil {
		return nil, s.refuse(err)
	} else if wait != nil {
		return wait, nil
	}
	s.takeTurns(st)
	if st.HasCallbacks {
		s.caller.Store(new(st.request.Goroutine()))
	}
	if s.failure != nil && s.config.Postgres != nil {
		s.failure.hasVictim = s.failure.hasVictim || !st.isRollback && st.Sender != s.failure.sender
		return nil, s.describeChange(ctx, st, texts)
	}
	if st.isTxCommand {
		return nil, nil
	}
	if err := st.Sender.Tx.renewSavepoint(ctx); err != nil {
		return nil, err
	}
	return nil, s.applyState(ctx, st, texts)
}

// refresh brings the settings, the loans and the catalog up to date.
func (s *Session) refresh(
	ctx context.Context, st *Statement, texts []string, state branches.Transaction,
) error {
	pg := s.config.Postgres
	if pg.Settings.IsTracking() {
		if err := s.query(ctx, pg.Settings.Read); err != nil {
			return err
		}
	}
	s.loans = slices.DeleteFunc(s.loans, func(l *Loan) bool {
		hasEnded := l.holder.HasEnded()
		if hasEnded {
			pg.Settings.Return(l.local)
		}
		return hasEnded
	})
	if l := st.Sender.Loan; l != nil && l.local == nil {
		l.local, s.loans, s.hasLent = pg.Settings.Lend(), append(s.loans, l), true
	}
	if state != branches.Running && state != branches.Unsent || st.IsPrepare ||
		!s.hasQuery(texts) || ctx.Err() != nil || !s.config.Catalog.ClaimRefresh() {
		return nil
	}
	if err := s.config.Driver.PrepareForQuery(ctx); err != nil {
		return err
	}
	return s.query(ctx, s.config.Catalog.Refresh)
}

// query lets f send gavel's own statements. An error of the server fails the transaction, because
// the application would take it for an error of its statement.
func (s *Session) query(ctx context.Context, f func(context.Context, *pgconn.PgConn) error) error {
	err := s.config.Postgres.Use(func(c *pgconn.PgConn) error { return f(ctx, c) })
	if _, ok := errors.AsType[*pgconn.PgError](err); ok {
		return s.refuse(err)
	}
	return err
}

// hasQuery reports whether the texts have a query, before which another query may be sent.
func (s *Session) hasQuery(texts []string) bool {
	if !pgopening.PrecedesSnapshot(texts...) {
		return true
	}
	// After the snapshot, a LOCK before the query does not matter.
	return s.hasLent && s.config.Postgres.Opening.HasSnapshot() &&
		slices.ContainsFunc(texts, func(text string) bool {
			return s.config.Catalog.Scan(text).Mentions("select")
		})
}

// check returns an error if the statement would not have the result that it has without gavel.
func (s *Session) check(st *Statement) error {
	from := st.Sender
	if from.Tx != nil && from.Tx.isUndone && (!st.isTxCommand || !st.isRollback) {
		return errUndone
	}
	if st.has(pglocal.Recalls) && from.Loan != nil && from.Loan.hasWritten &&
		s.lastWriter != from.Loan {
		return fmt.Errorf("%.80q would return the value of another helper's write; take the value "+
			"from RETURNING or LastInsertId", st.request.Code)
	}
	var errs []error
	for _, p := range st.parts {
		errs = append(errs, s.objects.Check(from.toLocal().Tx, p.Text, p.effects))
	}
	return errors.Join(append(errs, s.checkClaims(st), s.checkSavepoints(st))...)
}

func (s *Session) describeChange(ctx context.Context, st *Statement, texts []string) error {
	pg := s.config.Postgres
	st.change = &pglocal.Change{Sender: st.Sender.toLocal(),
		CanQuery: pg.Opening.HasSnapshot() || !pgopening.PrecedesSnapshot(texts...)}
	for i, p := range st.parts {
		sets := pglocal.HasKind(p.effects, pglocal.Sets)
		if !sets && !pglocal.MaySet(texts[i]) {
			continue
		}
		var args []any
		if st.Args != nil {
			args = st.Args[i]
		}
		text, parameters, err := pg.BindParameters(ctx, texts[i], args)
		if err != nil {
			return err
		}
		st.change.Add(s.config.Catalog, text, parameters, sets)
	}
	return nil
}

// applyState gives the session the settings and temporary tables that the sender expects.
func (s *Session) applyState(ctx context.Context, st *Statement, texts []string) error {
	pg := s.config.Postgres
	if pg == nil {
		return nil
	}
	if err := s.describeChange(ctx, st, texts); err != nil {
		return err
	}
	return s.query(ctx, func(ctx context.Context, c *pgconn.PgConn) error {
		if err := pg.Settings.Before(ctx, c, st.change); err != nil {
			return err
		}
		return s.objects.ClearLeftovers(ctx, c, st.effects)
	})
}

// Finish records the result of a statement that has entered. Its rows may still be open.
func (s *Session) Finish(st *Statement, err error) {
	if err == nil {
		for _, p := range st.parts {
			s.objects.Note(st.Sender.toLocal().Tx, p.Text, p.effects)
		}
		if st.change != nil {
			s.config.Postgres.Settings.After(st.change)
		}
	}
	if !st.IsPrepare && !st.IsRedundant {
		s.trackSavepoints(st, err)
	}
	if s.last != st {
		return
	}
	if err != nil {
		st.request.Goroutine() // The next statement may have to wait for this sender's rollback.
		s.checkError(st, err)
	}
	s.noteWork(st, err)
	if s.failure != nil {
		s.noteState()
	}
}

const sqlStateDuplicateCursor, sqlClassViolation = "42P03", "23"

// checkError fails the transaction after an error that a separate session might not have had. The
// commit reports the cause.
func (s *Session) checkError(st *Statement, err error) {
	switch code := pgbranch.SQLState(err); {
	case code == sqlStateDuplicateCursor && s.hasLent:
		_ = s.refuse(fmt.Errorf("give the cursors of open helpers different names: %w", err))
	case strings.HasPrefix(code, sqlClassViolation) &&
		s.objects.HasOtherModes(st.Sender.toLocal().Tx):
		_ = s.refuse(fmt.Errorf("the SET CONSTRAINTS of another open Tx was in effect: %w", err))
	}
}

// failure describes a failed transaction at the server.
type failure struct {
	sender Sender
	// hasVictim is true if a statement of another sender has failed as a consequence.
	hasVictim bool
}

var errVictim = errors.New("a statement has failed only because another helper's statement had " +
	"failed before; roll a Tx back before you send other statements")

// noteState follows the failures of the server's transaction. An error can arrive with the rows of
// a statement, so the next statement checks for it.
func (s *Session) noteState() branches.Transaction {
	state := s.config.Branch.Session.State().Transaction
	switch {
	case state == branches.Failed && s.failure == nil:
		s.failure = &failure{}
		if s.last == nil {
			break
		}
		if s.failure.sender = s.last.Sender; s.last.Sender.Tx != nil {
			s.last.Sender.Tx.hasWork = true
			s.addWorker(s.last.Sender.Tx)
			s.turns.Take(&s.last.request, s.last.Sender.Tx.holder, turns.Turn{Kind: turns.Recovery})
		}
	case state != branches.Failed && s.failure != nil:
		if s.failure.hasVictim {
			_ = s.refuse(errVictim) // The commit reports the error.
		}
		s.failure = nil
	}
	return state
}
