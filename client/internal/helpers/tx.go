package helpers

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client/internal/turns"
	"github.com/gavel-tx/gavel/internal/postgres/pglocal"
)

// Tx is an inner transaction, which is a savepoint of the branch:
//
//	open ── Commit ─────▶ its work joins the branch
//	open ── Rollback ───▶ its work is undone
//	open ── Abandon ────▶ the branch cannot commit
//
// A rollback undoes everything since the savepoint. So the savepoint moves forward until the Tx has
// work of its own, and a rollback that takes the work of others with it fails the transaction.
type Tx struct {
	session *Session
	sender  Sender
	holder  *turns.Holder
	// blocks has the nested blocks in which the Tx began.
	blocks   []*turns.Holder
	ownsLoan bool

	// The other fields belong to the goroutine that holds the connection.
	local     *pglocal.Tx
	savepoint *savepoint
	// hasWork is true if a rollback has something to undo: a write, a failure or a setting.
	hasWork, hasWritten bool
	// isUndone is true if the rollback of another sender has undone a part of the work.
	isUndone, isCommitted bool
	// isRequired is true while the Tx keeps the branch from committing.
	isRequired bool
}

// Begin starts an inner transaction on the loan of parent, or on its own loan if that is nil. A
// second Tx on one connection is the same transaction without gavel, so it shares the settings.
func (s *Session) Begin(ctx context.Context, parent Sender) (*Tx, error) {
	t := &Tx{session: s, holder: turns.NewHolder(), blocks: turns.ListBlocks(ctx)}
	t.sender = Sender{Tx: t, Loan: parent.Loan}
	if t.ownsLoan = parent.Loan == nil; t.ownsLoan {
		t.sender.Loan = NewLoan()
	}
	if parent.Tx != nil {
		t.blocks = append(t.blocks, parent.Tx.holder)
	}
	err := t.runCommand(ctx, "BEGIN", func() error {
		if parent.Tx != nil {
			t.local = parent.Tx.local
		} else if pg := s.config.Postgres; pg != nil {
			t.local = pg.Settings.Begin(t.sender.Loan.local)
		}
		return t.setSavepoint(ctx)
	})
	if err != nil {
		t.Abandon()
		return nil, err
	}
	return t, nil
}

// Sender returns the sender of the transaction's statements.
func (t *Tx) Sender() Sender { return t.sender }

// HasEnded reports whether Commit, Rollback or Abandon was called.
func (t *Tx) HasEnded() bool { return t.holder.HasEnded() }

// Abandon frees the turns of the Tx, and sends nothing.
func (t *Tx) Abandon() {
	if t.holder.End(); t.ownsLoan {
		t.sender.Loan.End()
	}
}

// runCommand holds the connection while f creates or ends the savepoint.
func (t *Tx) runCommand(ctx context.Context, code string, f func() error) (err error) {
	s := t.session
	st := &Statement{Sender: t.sender, IsCommand: true, isTxCommand: true,
		isRollback: code == "ROLLBACK", request: turns.Request{Code: code}}
	if err := s.Enter(ctx, st); err != nil {
		return err
	}
	s.Use(func() { err = f() })
	s.Finish(st, err)
	s.config.Branch.RecordStatement(err, false)
	s.config.Branch.Leave()
	return err
}

func (t *Tx) setRequired(isRequired bool) {
	if isRequired && !t.isRequired {
		t.session.config.Branch.AddRequiredSavepoints(1)
	} else if t.isRequired && !isRequired {
		t.session.config.Branch.AddRequiredSavepoints(-1)
	}
	t.isRequired = isRequired
}

func (t *Tx) setSavepoint(ctx context.Context) error {
	s := t.session
	name := GeneratedPrefix + "tx_" + strconv.Itoa(len(s.savepoints)+1)
	if err := s.config.Driver.ExecCommand(ctx, "SAVEPOINT "+name); err != nil {
		return err
	}
	t.savepoint = s.pushSavepoint(name, t)
	t.setRequired(true)
	return nil
}

// renewSavepoint precedes a statement of t, which may be nil. It moves the savepoint after the work
// of others, if t has nothing to undo.
func (t *Tx) renewSavepoint(ctx context.Context) error {
	if t == nil || t.hasWork {
		return nil
	}
	s := t.session
	i := slices.Index(s.savepoints, t.savepoint)
	isNeeded := func(p *savepoint) bool { return p.owner == t && !p.isOrphan }
	if i >= 0 && (!s.hasOtherWork(i, t) || slices.ContainsFunc(s.savepoints[i+1:], isNeeded)) {
		return nil
	}
	// PostgreSQL keeps a lock for each open savepoint with a write, in limited shared memory.
	if i >= 0 && i == len(s.savepoints)-1 {
		if err := t.release(ctx); err != nil {
			return err
		}
	}
	t.savepoint.isOrphan = true
	return t.setSavepoint(ctx)
}

// end follows the last command of the Tx.
func (t *Tx) end() {
	t.setRequired(false)
	t.session.orphanSavepoints(0, t)
	t.session.objects.Release(t.local)
	t.Abandon()
}

// Commit ends the temporary tables, cursors and modes of the Tx, and keeps its work. If that
// cleanup fails, as a deferred constraint can, the Tx is rolled back.
func (t *Tx) Commit(ctx context.Context) error {
	defer t.Abandon()
	isCleanupError := false
	err := t.runCommand(ctx, "COMMIT", func() error {
		if err := t.cleanUp(ctx); err != nil {
			isCleanupError = true
			return err
		}
		if err := t.release(ctx); err != nil {
			return err
		}
		t.isCommitted = true
		t.end()
		return nil
	})
	if isCleanupError {
		if rollbackErr := t.Rollback(ctx); rollbackErr != nil {
			return errors.Join(err, rollbackErr)
		}
	}
	return err
}

func (t *Tx) cleanUp(ctx context.Context) error {
	s, pg := t.session, t.session.config.Postgres
	if pg == nil || !t.local.NeedsCleanup() || s.failure != nil {
		return nil
	}
	if err := s.config.Driver.PrepareForQuery(ctx); err != nil {
		return err
	}
	s.addWorker(t)
	pg.Watch.Begin()
	defer pg.Watch.End()
	return pg.Use(func(c *pgconn.PgConn) error {
		return s.objects.CleanUp(ctx, c, &pg.Settings, t.sender.toLocal())
	})
}

// release ends the savepoint of the Tx, unless another Tx has a later savepoint.
func (t *Tx) release(ctx context.Context) error {
	s := t.session
	i := slices.Index(s.savepoints, t.savepoint)
	// A RELEASE would also end the later savepoints. In a failed Tx, it only returns the error.
	if i >= 0 && (!s.hasOtherOwner(i, t) || s.failure != nil && s.failure.sender == t.sender) {
		for s.config.Postgres != nil && i > 0 && s.savepoints[i-1].isOrphan &&
			s.savepoints[i-1].name == GeneratedPrefix+"tx_"+strconv.Itoa(i) {
			i--
		}
		err := s.config.Driver.ExecCommand(ctx, "RELEASE SAVEPOINT "+s.savepoints[i].name)
		if err != nil {
			return err
		}
		s.dropSavepoints(i, false)
	}
	return nil
}

// Rollback undoes the work of the Tx.
func (t *Tx) Rollback(ctx context.Context) error {
	defer t.Abandon()
	s := t.session
	return t.runCommand(ctx, "ROLLBACK", func() error {
		i := slices.Index(s.savepoints, t.savepoint)
		switch {
		case i < 0 && t.hasWork: // A RELEASE of another sender has ended the savepoint.
			return s.refuse(errSharedRollback)
		case i < 0:
		case t.hasWork || s.failure != nil || !s.hasOtherWork(i, t) && !s.hasOtherOwner(i, t):
			if err := t.undo(ctx, i); err != nil {
				return err
			}
		case i == len(s.savepoints)-1:
			if err := t.release(ctx); err != nil {
				return err
			}
		}
		if pg := s.config.Postgres; pg != nil {
			pg.Settings.Undo(t.sender.toLocal())
		}
		t.end()
		return nil
	})
}

func (t *Tx) undo(ctx context.Context, i int) error {
	s, pg := t.session, t.session.config.Postgres
	if err := s.undoOthers(i, t); err != nil {
		_ = s.refuse(err) // The commit reports the error.
	}
	// The name will be reused. MySQL replaces a savepoint of that name, but PostgreSQL keeps it.
	text := "ROLLBACK TO SAVEPOINT " + t.savepoint.name
	if pg != nil {
		text += "; RELEASE SAVEPOINT " + t.savepoint.name
	}
	if err := s.config.Driver.ExecCommand(ctx, text); err != nil {
		return err
	}
	if s.dropSavepoints(i, true); pg != nil {
		pg.Settings.NoteRollback()
	}
	return nil
}
