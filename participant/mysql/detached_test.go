//go:build integration || soak

package mysql_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// prepareDetached prepares a branch as the Java client 0.5.0 does. The session keeps the user lock.
func (s *session) prepareDetached() participant.Branch {
	s.t.Helper()
	name := newName()
	s.begin(name, name.String())
	s.run(pick("SET pseudo_slave_mode = 1", "DO 0"))
	s.run("INSERT INTO gavel.branch (name, db, connection, user) VALUES ('" + name.String() +
		"', DATABASE(), 0, CURRENT_USER())")
	s.run("XA END " + xidOf(name))
	s.run("XA PREPARE " + xidOf(name))
	s.run(pick("SET pseudo_slave_mode = 0", "DO 0"))
	return participant.Branch{Name: name}
}

// A client that pauses after XA PREPARE keeps its user lock, although the branch is detached.
func TestDetachedBranchOfAnIdleSessionIsFinishedWithoutAKill(t *testing.T) {
	r, f, s := openResource(t, config(srv)), newFence(), connect(t, srv, "app", "bank")
	admin, b := connect(t, srv, "root", "bank"), s.prepareDetached()
	admin.run("DO GET_LOCK('busy', 0)")
	wait := s.start("DO GET_LOCK('busy', 60)")
	admin.awaitSession("state = 'User lock'")
	seen, err := xabranch.Sight(t.Context(), admin.Conn, []txn.Name{b.Name})
	if err != nil || onMySQL && seen[b.Name].State != xabranch.StateAttached {
		t.Errorf("while its session may still run XA PREPARE, the branch is %v: %v", seen, err)
	}
	admin.run("DO RELEASE_LOCK('busy')")
	if err := <-wait; err != nil {
		t.Fatal(err)
	}
	standing(t, r.Rollback, f, b, txn.StandingRolledBack)
	if err := s.PingContext(t.Context()); err != nil {
		t.Errorf("the session was killed: %v", err)
	}
}

// The same race hides about 1 of 100 attached branches at MariaDB 10.11.19.
func TestDetachedBranchCommitsWhileItsSessionTerminates(t *testing.T) {
	finisher := connect(t, srv, "gavel", "bank")
	for range 300 {
		s := connect(t, srv, "app", "bank")
		names := []txn.Name{s.prepareDetached().Name}
		xabranch.Discard(s.Conn)
		got := xabranch.Finish(t.Context(), finisher.Conn, true, names)[0]
		if got.Result != xabranch.FinishDone {
			t.Fatalf("result %v: %v", got.Result, got.Err)
		}
	}
}

func TestBranchesOfAReusedSessionSurviveACrash(t *testing.T) {
	r, f, s := openResource(t, config(srv)), newFence(), connect(t, srv, "app", "bank")
	committed, rolledBack, open := s.prepareDetached(), s.prepareDetached(), newName()
	s.begin(open, open.String())
	crash(t)
	standing(t, r.Commit, f, committed, txn.StandingCommitted)
	standing(t, r.Rollback, f, rolledBack, txn.StandingRolledBack)
	for _, name := range []txn.Name{committed.Name, rolledBack.Name, open} {
		if got := effect(t, srv, name.String()); got != (name == committed.Name) {
			t.Errorf("branch %s has an effect: %v", name, got)
		}
	}
}
