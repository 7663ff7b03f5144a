package sqltx

import (
	"context"
	"database/sql"
	"errors"
	"sync/atomic"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/xa"
	"github.com/gavel-tx/gavel/internal/mysql/rowwatch"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/txn"
)

// delegate is a branch without XA, at a database with markers. client/grant.go has its protocol.
//
// The server does not refuse a commit within an ordinary transaction. The client refuses what the
// text shows, and a savepoint, the guard, reveals the rest. Every commit and every rollback checks
// the guard. A check after each CALL shows whether a lost guard is a rollback:
//
//	the guard           the checks of CALL and the like   the transaction
//	holds               any                               commits, or rolls back cleanly
//	is lost, or unread  one does not rule a commit out    may have committed in part
//	is unread           all rule a commit out             rolls back cleanly
//	is lost, explained  all rule a commit out             rolls back cleanly
//	is lost otherwise   any                               may have committed in part
//
// A deadlock explains a lost guard, and so does a rollback within a procedure.
type delegate struct {
	*xabranch.Delegate
	// mayHaveCommitted is true from a statement that can hide a commit until its check or the guard
	// rules a commit out.
	mayHaveCommitted atomic.Bool
	// pendingCheck is the result of WatchCall, until it has run.
	pendingCheck func(context.Context) (bool, error)
}

// retryableError is an error with the SQLSTATE of a conflict.
type retryableError string

func (e retryableError) Error() string { return string(e) }

// SQLState makes the transaction retryable.
func (retryableError) SQLState() string { return txn.SerializationFailure }

const (
	errNoGrant retryableError = "sqltx: the coordinator cannot let this database decide the " +
		"transaction: the coordinator runs with --classic, or has not found the markers; " +
		"further transactions use XA until it can"
	errHiddenRollback retryableError = "sqltx: the server has rolled the transaction back, " +
		"probably after a deadlock that a procedure's handler has hidden"
)

var errGuardLost = errors.New("sqltx: a statement has ended the transaction; remove START " +
	"TRANSACTION, COMMIT, ROLLBACK, SET autocommit and DDL from the procedures that it calls")

// enlistBeforeConnecting enlists a MySQL branch, unless it will probably need no coordinator.
func (db *DB) enlistBeforeConnecting(ctx context.Context, o *beginOptions) (err error) {
	o.offer = xa.OfferFrom(ctx)
	if !o.offer.IsAlone || db.needsXA.Load() {
		o.isEnlisted = true
		o.grant, err = xa.Enlist(ctx, true)
	}
	return err
}

// beginDelegate returns nil if the branch must begin in another way.
func beginDelegate(
	ctx context.Context, db *DB, conn *sql.Conn, o beginOptions,
) (*delegate, error) {
	lacksGrant := o.isEnlisted && !o.grant.MayDelegate
	if o.offer.Claim == nil || o.grant.IsOrdinary || lacksGrant && !o.ReadOnly {
		return nil, nil
	}
	hasMarkers := false
	d, err := xabranch.BeginDelegate(ctx, conn, o.xaOptions(db), func() bool {
		hasMarkers = true
		return o.offer.Claim()
	})
	if err != nil {
		return nil, err
	}
	if db.needsXA.Store(!hasMarkers || lacksGrant && db.needsXA.Load()); d == nil {
		return nil, nil
	}
	return &delegate{Delegate: d}, nil
}

// admitToDelegate refuses a statement that would end the transaction, and watches one that might.
func (s *mariaSession) admitToDelegate(ctx context.Context, text string) (err error) {
	d := s.delegate
	ends, mayHideEnd := d.Inspect(text)
	switch {
	case ends:
		return xabranch.ErrCommits
	case mayHideEnd && !d.mayHaveCommitted.Load():
		ctx, end := s.proxy.withStop(ctx)
		defer end()
		if d.pendingCheck, err = d.WatchCall(ctx); err == nil {
			d.mayHaveCommitted.Store(true)
		}
	case !mayHideEnd && d.pendingCheck != nil && !s.readsLastResult(text):
		err = s.checkCalls(ctx)
		s.xa.Fail(err)
	}
	return err
}

// readsLastResult reports whether text may read a value that the pending check would replace.
func (s *mariaSession) readsLastResult(text string) bool {
	return containsWord(text, "ROW_COUNT", "DIAGNOSTICS") ||
		!s.delegate.HasCallGuard() && containsWord(text, "FOUND_ROWS")
}

// checkCalls runs a delegate's pending check, if there is one.
func (s *mariaSession) checkCalls(ctx context.Context) error {
	d := s.delegate
	if d == nil || d.pendingCheck == nil {
		return nil
	}
	ctx, end := s.proxy.withStop(ctx)
	defer end()
	mayHaveCommitted, err := d.pendingCheck(ctx)
	d.pendingCheck = nil
	d.mayHaveCommitted.Store(mayHaveCommitted)
	return err
}

// checkGuard returns an error unless the transaction is whole. It follows the last statement.
func (s *mariaSession) checkGuard(ctx context.Context) error {
	d := s.delegate
	isOpen, err := d.CheckGuard(ctx)
	switch {
	case err != nil:
		return err
	case isOpen:
		d.pendingCheck = nil
		d.mayHaveCommitted.Store(false)
		return nil
	}
	err = s.checkCalls(ctx)
	if d.mayHaveCommitted.Load() || !d.ExplainsLostGuard(s.statementError()) {
		d.mayHaveCommitted.Store(true)
		return errors.Join(errGuardLost, err)
	}
	return errHiddenRollback
}

// settleHiddenCommit tries to prove that the following rollback undoes all of the work.
func (s *mariaSession) settleHiddenCommit(ctx context.Context) {
	if s.delegate != nil {
		_ = s.checkGuard(ctx) // mayHaveCommitted has the result, also after an error.
	}
}

// delegateSession returns nil unless the branch is a delegate.
func (b *branch) delegateSession() *mariaSession {
	if s, ok := b.session.(*mariaSession); ok && s.delegate != nil {
		return s
	}
	return nil
}

// reviewDelegate checks the guard, so no other branch is prepared after a hidden commit.
func (b *branch) reviewDelegate(ctx context.Context, r client.Review) client.Review {
	s := b.delegateSession()
	if s == nil || r.Finding == client.FoundFailed {
		return r
	}
	if err := s.judgeBeforeEnd(ctx); err != nil {
		e := s.Explain(err)
		return client.Review{Finding: client.FoundFailed, Reason: e.Reason, SQLState: e.SQLState,
			Err: e.Err}
	}
	return r
}

// MayHaveCommitted reports whether a branch that was rolled back may have committed a part before.
func (b *branch) MayHaveCommitted() bool {
	s := b.delegateSession()
	return s != nil && s.delegate.mayHaveCommitted.Load()
}

// checkGrantable fails if the branch needs a grant that the coordinator cannot give.
func (s *mariaSession) checkGrantable(g xa.Grant) error {
	if g.MayDelegate || s.readOnly {
		return nil
	}
	s.db.needsXA.Store(true)
	return errNoGrant
}

// TakeName takes the user lock of a delegate, if its connection is idle.
func (b *branch) TakeName(ctx context.Context, g xa.Grant) (isDone bool, err error) {
	s := b.delegateSession()
	if err := s.checkGrantable(g); err != nil {
		return false, err
	}
	b.RunIfIdle(func() {
		if isDone, err = true, s.checkCalls(ctx); err == nil {
			err = s.delegate.Lock(ctx, g.Name, g.Timeout)
		}
	})
	return isDone, err
}

// WriteRow writes the row of a delegate, and keeps its transaction open.
func (b *branch) WriteRow(ctx context.Context, g xa.Grant) client.Ending {
	s := b.delegateSession()
	err := s.checkGrantable(g)
	if err == nil {
		err = s.delegate.Lock(ctx, g.Name, g.Timeout)
	}
	if err != nil {
		b.Finish(ctx, false)
		return s.Explain(err)
	}
	write := func(expect txn.Identity) client.Ending {
		v := s.delegate.WriteRow(rowwatch.NewContext(ctx, s.watchRowInsert),
			xabranch.PrepareOptions{Expect: expect, Experimental: s.db.experimental})
		if v.Vote != txn.VoteYes {
			b.ReleaseSession(true)
		}
		return endingOf(v)
	}
	return b.PrepareAtRegistered(ctx, b.db.expect, s.identityError(), write)
}

// CommitMarker commits a delegate with the marker of its grant.
func (b *branch) CommitMarker(
	ctx context.Context, id txn.ID, at txn.Evidence, decision []byte,
) client.Ending {
	s := b.delegateSession()
	return b.End(ctx, func() client.Ending {
		v := s.delegate.Decide(rowwatch.NewContext(ctx, s.watchRowInsert), id, at, decision)
		s.isReusable = v.Vote == txn.VoteCommitted
		return endingOf(v)
	})
}
