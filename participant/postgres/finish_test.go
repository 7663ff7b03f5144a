package postgres_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

func TestOwnerRoleIsKeptOnlyBetweenCommits(t *testing.T) {
	c := config(srv)
	c.MaxConns = 1
	r, app, f := openResource(t, c), connect(t, srv, "app"), newFence()
	for range 2 {
		standing(t, r.Commit, f, app.prepare("gavel_owner"), txn.StandingCommitted)
		// The owner role has no access to the markers.
		if l, err := r.List(t.Context(), f); err != nil || !l.Delegate {
			t.Fatalf("the session stayed in the owner role: %+v, %v", l, err)
		}
	}
	own := connect(t, srv, "gavel").prepare("")
	standing(t, r.Commit, f, own, txn.StandingCommitted)
	standing(t, r.Commit, f, app.prepare("gavel_owner"), txn.StandingCommitted)
	if err := r.RemoveMarkers(t.Context(), f, []txn.ID{txn.NewID(testLog, 1<<30)}); err != nil {
		t.Errorf("the session stayed in the owner role: %v", err)
	}
}

func TestKeptRoleIsSetOnce(t *testing.T) {
	s := connect(t, srv, "gavel")
	finish := func(role, want string) {
		t.Helper()
		pgbranch.FinishKeepingRole(t.Context(), s.PgConn, role, true, []txn.Name{newName()})
		if got := s.run("SELECT current_user"); got != want {
			t.Errorf("the role is %s, want %s", got, want)
		}
	}
	finish("stranger", "gavel")
	finish("gavel_owner", "gavel_owner")
	s.run("RESET ROLE") // A second SET ROLE would now be visible.
	finish("gavel_owner", "gavel")
	if err := pgbranch.ResetRole(t.Context(), s.PgConn); err != nil {
		t.Fatal(err)
	}
	finish("gavel_owner", "gavel_owner")
}
