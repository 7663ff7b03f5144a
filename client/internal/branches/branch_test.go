package branches

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/txn"
)

// fakeSession is a session whose state the test sets.
type fakeSession struct {
	state State
	acts  []string
}

func (s *fakeSession) did(act string) { s.acts = append(s.acts, act) }

func (s *fakeSession) State() State                             { return s.state }
func (s *fakeSession) Cut()                                     { s.did("cut") }
func (s *fakeSession) Note(error) bool                          { return false }
func (*fakeSession) Advise(r client.Review) client.Review       { return r }
func (*fakeSession) Reader(context.Context, bool) (bool, error) { return false, nil }
func (s *fakeSession) RollBack(context.Context)                 { s.did("roll back") }

func (s *fakeSession) Release(usable bool) {
	if !usable {
		s.did("close")
	}
	s.did("release")
}

func (*fakeSession) Explain(err error) client.Ending {
	return client.Ending{Standing: txn.StandingRolledBack, Err: err}
}

func (s *fakeSession) Commit(context.Context, bool) client.Ending {
	s.did("commit")
	return client.Ending{}
}

func (s *fakeSession) Ask(context.Context, client.Ending) client.Ending {
	s.did("ask")
	return client.Ending{Standing: txn.StandingCommitted}
}

func controls(string) string { return "" }

// TestFinish: the session is released once in every case, and a branch that failed never commits.
func TestFinish(t *testing.T) {
	failed := errors.New("a statement failed")
	for name, c := range map[string]struct {
		before func(*Branch)
		state  State
		err    error
		acts   string
	}{
		"a lost answer": {func(*Branch) {}, State{Transaction: Running}, nil,
			"commit, release, ask"},
		"a failure": {func(b *Branch) { b.RecordStatement(failed, true) },
			State{Transaction: Running}, failed, "roll back, release"},
		"an ignored error of the server": {func(*Branch) {}, State{Transaction: Failed},
			ErrSwallowed, "roll back, release"},
		"SQL ended the transaction": {func(b *Branch) { b.RecordStatement(nil, true) },
			State{Transaction: Ended}, ErrEnded, "roll back, release"},
		"a busy connection": {func(b *Branch) {
			b.Pause()
			if err := b.Enter(controls, "SELECT 1"); !errors.Is(err, ErrBusy) {
				t.Errorf("Enter: %v", err)
			}
			b.Leave()
		}, State{Transaction: Running}, ErrBusy, "roll back, close, release"},
		"open rows": {(*Branch).Pause, State{Transaction: Running}, errOpenRows, "close, release"},
		"a panic": {func(b *Branch) {
			defer func() { _ = recover() }()
			b.Use(func() { panic("in a Scan") })
		}, State{Transaction: Running}, errPanic, "close, release"},
	} {
		s := &fakeSession{state: c.state}
		b := &Branch{Session: s}
		if err := b.Enter(controls, "UPDATE"); err != nil {
			t.Fatal(err)
		}
		b.Leave()
		c.before(b)
		e := b.Finish(t.Context(), true)
		if !errors.Is(e.Err, c.err) || (e.Standing == txn.StandingCommitted) != (c.err == nil) {
			t.Errorf("%s: %+v", name, e)
		}
		if got := strings.Join(s.acts, ", "); got != c.acts {
			t.Errorf("%s: %s, want %s", name, got, c.acts)
		}
	}
}

// TestStragglerReleases: a goroutine that is still inside when the transaction ends releases the
// connection when it leaves.
func TestStragglerReleases(t *testing.T) {
	s := &fakeSession{state: State{Transaction: Running}}
	b := &Branch{Session: s}
	if err := b.Enter(controls, "SELECT 1"); err != nil {
		t.Fatal(err)
	}
	e := b.Finish(t.Context(), true)
	if !errors.Is(e.Err, errStillRunning) || strings.Join(s.acts, ", ") != "cut" {
		t.Errorf("%+v after %v", e, s.acts)
	}
	b.Leave()
	if got := strings.Join(s.acts, ", "); got != "cut, close, release" {
		t.Error(got)
	}
	if err := b.Enter(controls, "SELECT 1"); !errors.Is(err, client.ErrFinished) {
		t.Errorf("after the end: %v", err)
	}
}

// TestSavepointsUndoFailures: the rollback to a savepoint undoes the failures since, and no others.
func TestSavepointsUndoFailures(t *testing.T) {
	failed := errors.New("not sent")
	b := &Branch{Session: &fakeSession{state: State{Transaction: Running}}}
	level := b.PushSavepoint()
	b.RecordStatement(failed, false)
	b.PopSavepoint(level, true)
	if err := b.close(); err != nil {
		t.Errorf("undone: %v", err)
	}
	b = &Branch{Session: &fakeSession{state: State{Transaction: Running}}}
	b.RecordStatement(failed, false)
	b.PopSavepoint(b.PushSavepoint(), true)
	if err := b.close(); !errors.Is(err, failed) {
		t.Errorf("from before: %v", err)
	}
}

// TestEndedBranchTakesNoStatementAfterRollback: outside of a transaction a statement would commit
// immediately. A Rollback by the application only marks the branch, and must not open it again.
func TestEndedBranchTakesNoStatementAfterRollback(t *testing.T) {
	b := &Branch{Session: &fakeSession{state: State{Transaction: Ended}}}
	if err := b.Enter(controls, "SELECT 1; COMMIT"); err != nil {
		t.Fatal(err)
	}
	b.RecordStatement(nil, true)
	b.Leave()
	b.Abandon(errors.New("Rollback was called"), false)
	if err := b.Enter(controls, "INSERT INTO effects VALUES (1)"); !errors.Is(err, ErrEnded) {
		t.Errorf("the next statement: %v, want %v", err, ErrEnded)
	}
}

// TestRunIfIdle: nothing is sent on a connection that the application uses, or after the branch's
// end, and a statement that comes meanwhile is not refused.
func TestRunIfIdle(t *testing.T) {
	enter := func(b *Branch) { _ = b.Enter(controls) }
	running := State{Transaction: Running}
	for name, c := range map[string]struct {
		before func(*Branch)
		state  State
		want   bool
	}{
		"idle":        {func(*Branch) {}, running, true},
		"in use":      {enter, running, false},
		"open rows":   {func(b *Branch) { enter(b); b.Pause() }, running, false},
		"unread":      {func(*Branch) {}, State{Transaction: Running, Busy: true}, false},
		"not begun":   {func(*Branch) {}, State{}, false},
		"failed":      {func(*Branch) {}, State{Transaction: Failed}, false},
		"ended":       {func(b *Branch) { _ = b.close() }, running, false},
		"will end so": {func(b *Branch) { b.Fail(ErrBusy) }, running, false},
	} {
		b := &Branch{Session: &fakeSession{state: c.state}}
		c.before(b)
		ran := false
		var entered chan error
		b.RunIfIdle(func() {
			ran = true
			b.RunIfIdle(func() { t.Errorf("%s: two at once", name) })
			entered = make(chan error, 1)
			go func() { entered <- b.Enter(controls) }()
		})
		if ran != c.want {
			t.Errorf("%s: ran: %v", name, ran)
		}
		if ran {
			if err := <-entered; err != nil {
				t.Errorf("%s: a statement that came meanwhile: %v", name, err)
			}
		}
	}
}
