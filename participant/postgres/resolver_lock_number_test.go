package postgres_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/txn"
)

// numberOf takes the resolver lock, and returns the number of it that clients receive.
func numberOf(t *testing.T, r *postgres.Resource, f txn.Fence) uint64 {
	t.Helper()
	if err := r.Hello(t.Context(), f); err != nil {
		t.Fatal(err)
	}
	l, err := r.List(t.Context(), f)
	if err != nil || l.Right == 0 {
		t.Fatalf("right %d, %v", l.Right, err)
	}
	return l.Right
}

// TestVoteShowsTheRight, as long as nobody else has taken it and looked for branches.
func TestVoteShowsTheRight(t *testing.T) {
	observer := connect(t, srv, "postgres")
	old, young := openResource(t, config(srv)), openResource(t, config(srv))
	f := newFence()
	vote := func(right uint64) uint64 {
		t.Helper()
		app, name := connect(t, srv, "app"), newName()
		app.run(fmt.Sprintf("BEGIN; INSERT INTO effects VALUES ('%s')", name))
		v := pgbranch.Prepare(t.Context(), app.PgConn, name, pgbranch.PrepareOptions{
			Owner: txn.Owner{Role: "gavel_owner", Right: right}})
		if v.Vote != txn.VoteYes || v.Evidence.XID == 0 {
			t.Fatalf("vote %+v", v)
		}
		observer.run(fmt.Sprintf("ROLLBACK PREPARED '%s'", name))
		return v.Right
	}
	first := numberOf(t, old, f)
	if got := vote(first); got != first {
		t.Errorf("while the right is there, the vote has %d, not %d", got, first)
	}
	if got := vote(0); got != 0 {
		t.Errorf("a vote without a right has %d", got)
	}
	observer.run("SELECT pg_terminate_backend(" + rightHolder(observer) + ", 60000)")
	if got := vote(first); got != 0 {
		t.Errorf("after the end of the session, the vote has %d", got)
	}
	commitOne(t, old, f)
	second := numberOf(t, old, f)
	if got := vote(first); got != 0 || second == first {
		t.Errorf("a right that was taken again has %d, before %d; the vote %d", second, first, got)
	}
	third := numberOf(t, young, newFence())
	if got := vote(second); got != 0 {
		t.Errorf("after a takeover, the vote has %d", got)
	}
	if got := vote(third); got != third {
		t.Errorf("with the new right %d the vote has %d", third, got)
	}
}

// TestTakeoverWaitsForTheOlderNumber: a session that ends releases the resolver lock before its
// number, and a branch that is prepared in between counts on being found.
func TestTakeoverWaitsForTheOlderNumber(t *testing.T) {
	observer, ending := connect(t, srv, "postgres"), connect(t, srv, "gavel")
	ending.run(fmt.Sprintf("SET application_name = 'gavel/%s/1/X'; SELECT pg_advisory_lock(%d)",
		testLog, uint64(1)<<61|42))
	r := openResource(t, config(srv))
	taken := make(chan error, 1)
	go func() { taken <- r.Hello(context.Background(), newFence()) }()
	await(t, "the right", func() bool { return rightHolder(observer) != "0" })
	b := connect(t, srv, "app").prepare("gavel_owner")
	select {
	case err := <-taken:
		t.Fatalf("nobody has waited: %v", err)
	default:
	}
	ending.run("SELECT pg_advisory_unlock_all()")
	if err := <-taken; err != nil {
		t.Fatal(err)
	}
	f := newFence()
	standing(t, r.Commit, f, b, txn.StandingCommitted)
}
