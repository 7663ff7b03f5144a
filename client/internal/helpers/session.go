// Package helpers makes code that opens its own transaction, or holds its own connection, behave
// within a branch as it does without gavel. All such helpers share the branch's session.
//
// pgxtx and sqltx pass each statement through a [Session]:
//
//	Enter ──▶ Use, which sends the statement ──▶ Finish ──▶ Leave or Pause of the branch
//
// Package turns orders the helpers, and package pglocal keeps their settings and temporary tables
// apart. This package decides what a statement needs of both, and makes each [Tx] a savepoint.
// clients/DESIGN.md has the algorithms.
package helpers

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/client/internal/postgres"
	"github.com/gavel-tx/gavel/client/internal/turns"
	"github.com/gavel-tx/gavel/internal/postgres/pglocal"
)

// Driver is the part of a branch that depends on its library. The caller holds the connection.
type Driver interface {
	// ExecCommand sends a savepoint command, after any postponed statements.
	ExecCommand(ctx context.Context, text string) error
	// PrepareForQuery sends everything that must precede the branch's next query at PostgreSQL.
	PrepareForQuery(ctx context.Context) error
	// ClearFailure is called after a rollback to a savepoint that precedes all failures.
	ClearFailure()
}

// Config describes the branch of a [Session].
type Config struct {
	Branch *branches.Branch
	Driver Driver
	// Catalog belongs to the branch's pool.
	Catalog *pglocal.Catalog
	// Postgres is nil at MySQL.
	Postgres *postgres.Session
	// Controls is the argument of [branches.Branch.Enter].
	Controls func(sql string) string
	// HasOpenRows is for database/sql, whose rows the Branch does not see. If it is set, a
	// statement waits for a running statement even in a branch without helpers.
	HasOpenRows func() bool
}

// Session is the session of a branch, as its helpers share it. Its plain fields belong to the
// goroutine that holds the connection.
type Session struct {
	config Config
	// gate holds a value while a goroutine waits for the connection.
	gate chan struct{}
	// isShared is true after the first statement of a helper or of a nested InTx.
	isShared atomic.Bool
	// caller is the goroutine of the last statement, if that statement has callbacks.
	caller atomic.Pointer[string]
	// hasIdleRows is true if a statement has waited in vain for the end of the last rows.
	hasIdleRows atomic.Bool
	// refusal is the first refusal. Later ones are often its consequences.
	refusal atomic.Pointer[error]

	turns      turns.Table
	objects    pglocal.Objects
	savepoints []*savepoint
	// loans has the loans that have not passed their settings on. hasLent is true after the first.
	loans   []*Loan
	hasLent bool
	// last is the last statement since isShared. lastWriter is the loan of the last write.
	last       *Statement
	lastWriter *Loan
	// failure is set while the server's transaction has failed.
	failure *failure
}

// Init must be the first call.
func (s *Session) Init(config Config) { s.config, s.gate = config, make(chan struct{}, 1) }

// IsShared reports whether a helper or a nested InTx has used the session.
func (s *Session) IsShared() bool { return s.isShared.Load() }

// HasLent reports whether a Tx or a Loan has used the session. The caller holds the connection.
func (s *Session) HasLent() bool { return s.hasLent }

// Enter waits for the turns that a statement needs, acquires the connection, and gives the session
// the sender's state. After an error, the statement must not be sent.
func (s *Session) Enter(ctx context.Context, st *Statement) error {
	b := s.config.Branch
	if st.blocks = turns.ListBlocks(ctx); st.blocks != nil || st.Sender.Loan != nil {
		s.isShared.Store(true)
	}
	defer st.request.LeaveQueue()
	for {
		if err := s.acquireConn(ctx, st); err != nil {
			return err
		}
		if !s.isShared.Load() {
			s.scanUnshared(st)
			return nil
		}
		var wait *turns.Wait
		var err error
		b.Use(func() { wait, err = s.admit(ctx, st) })
		switch {
		case err != nil:
			s.Finish(st, err)
			b.MarkRefused(st.listSent()...)
			b.RecordStatement(err, false)
			b.Leave()
			return err
		case wait == nil:
			return nil
		}
		b.Leave()
		if err := wait.Await(ctx); err != nil {
			b.MarkRefused(st.listSent()...)
			return s.refuse(err)
		}
	}
}

// refuse fails the transaction. A program that caught the error would otherwise commit a result
// that it never has without gavel.
func (s *Session) refuse(cause error) error {
	err := fmt.Errorf("client: helpers share one session at each database: %w", cause)
	s.refusal.CompareAndSwap(nil, &err)
	s.config.Branch.Abandon(*s.refusal.Load(), false)
	return err
}

func (s *Session) acquireConn(ctx context.Context, st *Statement) error {
	b := s.config.Branch
	select {
	case s.gate <- struct{}{}:
	default:
		select {
		case s.gate <- struct{}{}:
		case <-ctx.Done():
			return s.giveUp(ctx, st)
		}
	}
	defer func() { <-s.gate }()
	if !s.awaitConn(ctx, st) {
		return s.giveUp(ctx, st)
	}
	if !st.IsCommand && !st.IsPrepare {
		if err := b.AwaitBarrier(ctx, st.Texts...); err != nil {
			return err
		}
	}
	err := b.Enter(s.config.Controls, st.listSent()...)
	if err == nil {
		s.caller.Store(nil)
		s.hasIdleRows.Store(false)
	}
	return err
}

func (s *Session) giveUp(ctx context.Context, st *Statement) error {
	err := fmt.Errorf("%w: %w", branches.ErrBusy, ctx.Err())
	s.config.Branch.Abandon(err, false)
	s.config.Branch.MarkRefused(st.listSent()...)
	return err
}

// Rows of database/sql do not report their end, so a statement polls at growing intervals.
const firstPoll, longestPoll = 50 * time.Microsecond, 10 * time.Millisecond

// awaitConn waits while the connection is busy for another goroutine. It returns false if ctx ends.
// If waiting is futile, it returns true, and the branch then refuses the statement. A goroutine
// also waits for its own rows, because identifying the goroutine would double the cost of a query.
func (s *Session) awaitConn(ctx context.Context, st *Statement) bool {
	var idleSince time.Time
	for poll := firstPoll; ; poll = min(2*poll, longestPoll) {
		isShared := s.isShared.Load()
		if !isShared && s.config.HasOpenRows == nil {
			return true
		}
		released, isRunning := s.config.Branch.WatchUse()
		mayHaveRows := isShared && s.config.HasOpenRows != nil
		if released == nil && (!mayHaveRows || !s.config.HasOpenRows()) {
			return true
		}
		if caller := s.caller.Load(); caller != nil && *caller == st.request.Goroutine() ||
			s.hasIdleRows.Load() && !isRunning {
			return true
		}
		if isRunning || idleSince.IsZero() {
			idleSince = time.Now()
		} else if time.Since(idleSince) > turns.IdleLimit {
			s.hasIdleRows.Store(true)
			return true
		}
		select {
		case <-released:
			idleSince = time.Time{}
		case <-time.After(poll):
		case <-ctx.Done():
			return false
		}
	}
}

// Use is [branches.Branch.Use] for the statement that has entered last, or for its rows.
func (s *Session) Use(f func()) {
	if st := s.last; st != nil {
		st.request.AddRunning(1)
		defer st.request.AddRunning(-1)
	}
	s.config.Branch.Use(f)
}
