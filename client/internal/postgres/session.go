// Package postgres is the PostgreSQL branch code that pgxtx and sqltx share: handling of verdicts,
// plain COMMIT, and workarounds for poolers. The rules of PostgreSQL itself are in
// internal/postgres/pgbranch.
package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/client/internal/lockwatch"
	"github.com/gavel-tx/gavel/client/internal/serializable"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglocal"
	"github.com/gavel-tx/gavel/internal/postgres/pgopening"
	"github.com/gavel-tx/gavel/txn"
)

// Session is the session of a branch. It implements branches.Session, except for Release, which
// belongs to the pool.
type Session struct {
	Watch lockwatch.Watch
	// Pgx is the branch's connection. Only ResolveNames and BindParameters read it.
	Pgx *pgx.Conn
	// Use calls f with the branch's connection.
	Use func(f func(*pgconn.PgConn) error) error
	// Send sends COMMIT with [SendCommit], or ROLLBACK by the pool's own method.
	Send func(ctx context.Context, commit bool) error
	// Lend lends another connection of the pool.
	Lend lockwatch.Lend
	// Ready has the same meaning as in [pgbranch.PrepareOptions].
	Ready bool
	// Mark identifies the server's transaction. It is set early if the branch began with a write.
	Mark pgbranch.Mark
	// Opening postpones the tag and the check of the fence. openingErr is its first error.
	Opening    pgopening.Opening
	openingErr error
	// Settings has the settings of helpers.
	Settings pglocal.Settings
	// Serializable is set by SetUpWatcher. Its BeginSQL then replaces Opening.
	Serializable *serializable.Branch
	// beginOpts and fences are the arguments of SetUp.
	beginOpts pgbranch.BeginOptions
	fences    *Fences
	// lastErr is the last server error. SQLSTATE 25P02 does not replace an earlier error.
	lastErr *pgconn.PgError
}

// StatementLost is the SQLSTATE of a prepared statement that the server no longer has, because
// DEALLOCATE ALL or DISCARD ALL was run. pgx does not notice that.
const StatementLost = "26000"

// State implements branches.Connection.
func (s *Session) State() branches.State {
	state := branches.State{Closed: true}
	_ = s.Use(func(pg *pgconn.PgConn) error {
		state = branches.State{Closed: pg.IsClosed(), Busy: pg.IsBusy(),
			Transaction: branches.Failed}
		switch pg.TxStatus() {
		case 'I':
			state.Transaction = branches.Ended
		case 'T':
			state.Transaction = branches.Running
		}
		return nil
	})
	return state
}

// Cut implements branches.Connection.
func (s *Session) Cut() { s.Watch.Cut() }

// Note implements branches.Reporter.
func (s *Session) Note(err error) (fromServer bool) {
	s.Watch.Note(err)
	pg, fromServer := errors.AsType[*pgconn.PgError](err)
	if fromServer && (s.lastErr == nil || pg.Code != "25P02") {
		s.lastErr = pg
	}
	return fromServer
}

// Advise implements branches.Reporter.
func (s *Session) Advise(r client.Review) client.Review { return s.Watch.Advise(r) }

// Explain implements branches.Reporter.
func (s *Session) Explain(err error) client.Ending {
	if branches.IsUnexplained(err) && s.openingErr != nil {
		err = s.openingErr
	}
	e := RolledBack(err, err.Error())
	if s.lastErr != nil && branches.IsUnexplained(err) {
		e.Err, e.SQLState = errors.Join(err, s.lastErr), s.lastErr.Code
		e.Reason += ": " + s.lastErr.Message
	}
	return s.Watch.Explain(e)
}

// Reader implements branches.Ender.
func (s *Session) Reader(ctx context.Context, wrote bool) (reader bool, err error) {
	// After that error the branch counts as a writer, whose Vote or Commit reports the error.
	if wrote || s.prepareEnd(ctx) != nil {
		return false, nil
	}
	err = s.Use(func(pg *pgconn.PgConn) (err error) {
		reader, err = pgbranch.Reader(ctx, pg)
		return err
	})
	return reader, err
}

// Vote ends the branch by one message, which prepares it, or commits it with a marker.
func (s *Session) Vote(
	ctx context.Context, send func(*pgconn.PgConn) pgbranch.Verdict,
) client.Ending {
	s.Watch.BeginEnd()
	if err := s.prepareEnd(ctx); err != nil {
		s.RollBack(ctx)
		return s.Explain(err)
	}
	var v pgbranch.Verdict
	err := s.Use(func(pg *pgconn.PgConn) error {
		v = send(pg)
		return nil
	})
	if err != nil {
		// Nothing was sent.
		s.RollBack(ctx)
		return s.Watch.Explain(RolledBack(err, "the session was lost before it was prepared"))
	}
	lost, ok := errors.AsType[*pgbranch.TransportError](v.Err)
	if v.Vote == txn.VoteUnknown && ok && !lost.Sent {
		// Nothing was sent, so nothing is prepared or committed, and the branch ends here without
		// effect.
		v.Vote = txn.VoteNo
		s.RollBack(ctx)
	}
	return s.Watch.Explain(Ending(v))
}

// Commit implements branches.Ender. The database's plain COMMIT decides the outcome:
//
//	(not sent)     the session failed before: rolled back
//	(committed)    tag COMMIT
//	(swallowed)    tag ROLLBACK: the transaction had failed before: rolled back
//	(refused)      an ERROR, such as a deferred constraint: rolled back
//	(lost)         no response: if the branch wrote, the outcome is queried by its XID
//	(cancelled)    a warning that the synchronous standby may lack the commit: unknown
//
// The XID is read before COMMIT is sent, because it cannot be read after the connection is lost. If
// the first statement writes, the XID is read with that statement.
func (s *Session) Commit(ctx context.Context, wrote bool) client.Ending {
	s.Watch.BeginCommit()
	return s.Watch.Explain(s.commit(ctx, wrote))
}

func (s *Session) commit(ctx context.Context, wrote bool) client.Ending {
	if err := s.prepareEnd(ctx); err != nil {
		s.RollBack(ctx)
		return RolledBack(err, "") // (not sent)
	}
	if s.Mark.XID == 0 && wrote {
		err := s.Use(func(pg *pgconn.PgConn) (err error) {
			s.Mark, err = pgbranch.MarkTransaction(ctx, pg, s.Ready)
			if pgbranch.SQLState(err) == StatementLost {
				_ = pg.Close(ctx) // The pool replaces the connection.
			}
			return err
		})
		if err != nil {
			s.RollBack(ctx)
			return RolledBack(err, "the session failed before COMMIT was sent") // (not sent)
		}
	}
	err := s.Send(ctx, true)
	switch {
	case err == nil:
		return client.Ending{Standing: txn.StandingCommitted} // (committed)
	case errors.Is(err, pgx.ErrTxCommitRollback):
		return s.Explain(branches.ErrSwallowed) // (swallowed)
	case pgbranch.Classify(err) != pgbranch.ClassUnknown:
		s.RollBack(ctx)
		return RolledBack(err, "") // (refused), (not sent)
	}
	return client.Ending{Err: err, Reason: "COMMIT was not confirmed"} // (lost), (cancelled)
}

// SendCommit sends a plain COMMIT. Its error is pgx.ErrTxCommitRollback if the transaction had
// failed. pgx's own Commit sends a cancel request when ctx ends, and hides the server's warning.
func SendCommit(ctx context.Context, pg *pgconn.PgConn) error {
	tag, err := pgbranch.CommitOnePhase(ctx, pg)
	if err != nil {
		return err
	}
	return checkCommitTag(tag)
}

// checkCommitTag returns nil only for the tag COMMIT. An unexpected tag leaves the outcome unknown.
func checkCommitTag(tag string) error {
	switch tag {
	case "COMMIT":
		return nil
	case "ROLLBACK":
		return pgx.ErrTxCommitRollback
	}
	return fmt.Errorf("%w: COMMIT was answered by %q", pgbranch.ErrProtocol, tag)
}

// Ask implements branches.Ender.
func (s *Session) Ask(ctx context.Context, e client.Ending) client.Ending {
	// The query would start the wait again that an operator has just cancelled.
	if !errors.Is(e.Err, pgbranch.ErrNotReplicated) {
		e = s.Watch.Explain(QueryCommitOutcome(ctx, s.Lend, s.Mark, e.Err))
	}
	if e.Standing == txn.StandingUnknown {
		e.WaitSQL = pgbranch.AwaitWritersSQL()
	}
	return e
}

// RollBack implements branches.Ender. If the connection cannot carry a ROLLBACK it is closed, and
// the server rolls back.
func (s *Session) RollBack(ctx context.Context) {
	state := s.State()
	if state.Closed || state.Transaction == branches.Ended {
		return
	}
	if err := s.Send(ctx, false); err != nil {
		s.Cut()
	}
}
