package postgres_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

func openReadOnly(t *testing.T, c postgres.Config) *postgres.ReadOnly {
	t.Helper()
	r, err := postgres.NewReadOnly(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	})
	return r
}

// TestReadOnlyStandby: a standby votes ReadOnly, and is never taken for its primary, neither before
// its promotion nor after it. What is prepared stays with the resource that writes there.
func TestReadOnlyStandby(t *testing.T) {
	standby := testdb.StartPostgres(t, pghost.Config{Name: "reports", StandbyOf: srv})
	app, f := connect(t, srv, "app"), newFence()
	b := app.prepare("gavel_owner")
	defer func() {
		connect(t, srv, "postgres").run("ROLLBACK PREPARED '" + b.Name.String() + "'")
	}()
	observer := connect(t, standby, "postgres")
	await(t, "the standby to have it", func() bool {
		return observer.run(fmt.Sprintf("SELECT pg_last_wal_replay_lsn() >= '%X/%X'",
			b.Evidence.LSN>>32, uint32(b.Evidence.LSN))) == "t"
	})
	primary, _ := openResource(t, config(srv)).Seen()

	r := openReadOnly(t, config(standby))
	check := func(level participant.Level, what string) {
		t.Helper()
		d, err := r.Describe(t.Context())
		if err != nil || !d.ReadOnly || d.Identity.IsZero() || d.Identity == primary ||
			d.Owner != (txn.Owner{}) || d.Delegate {
			t.Errorf("described as %+v, %v", d, err)
		}
		found := d.Findings()
		if len(found) != 1 || found[0].Level != level || !strings.Contains(found[0].What, what) {
			t.Errorf("findings %+v, want %s: %s", found, level, what)
		}
		l, err := r.List(t.Context(), f)
		if err != nil || l.Identity != d.Identity || len(l.Branches) > 0 || l.Unknown > 0 {
			t.Errorf("listed %+v, %v", l, err)
		}
	}
	vote := func(want txn.Vote) {
		t.Helper()
		votes, err := r.Prepare(t.Context(), f, []participant.Branch{b})
		if err != nil || votes[0].Vote != want || (want == txn.VoteNo) != (votes[0].Reason != "") {
			t.Errorf("voted %+v, %v, want %s", votes, err, want)
		}
	}
	check(participant.LevelOK, "a standby of")
	vote(txn.VoteReadOnly)
	for _, call := range []func(context.Context, txn.Fence, []participant.Branch) (
		[]participant.Finding, error){r.Commit, r.Rollback, r.Inquire} {
		standing(t, call, f, b, txn.StandingGone)
	}

	if err := standby.Promote(t.Context()); err != nil {
		t.Fatal(err)
	}
	check(participant.LevelWarn, "stays read-only")
	vote(txn.VoteNo)
	standing(t, r.Commit, f, b, txn.StandingForeign)
	standing(t, r.Rollback, f, b, txn.StandingForeign)
	// The resource that the database is registered as writes there, beside the read-only one.
	c := config(standby)
	c.Expect = primary
	standing(t, openResource(t, c).Commit, f, b, txn.StandingCommitted)
	vote(txn.VoteReadOnly)
}

// TestReadOnlyKeepsFences: a deposed coordinator learns of it here too.
func TestReadOnlyKeepsFences(t *testing.T) {
	r, older := openReadOnly(t, config(srv)), newFence()
	if _, err := r.List(t.Context(), newFence()); err != nil {
		t.Error(err)
	}
	if _, err := r.List(t.Context(), older); !errors.Is(err, participant.ErrFenced) {
		t.Errorf("an older epoch: %v, want ErrFenced", err)
	}
}

// TestReadOnlyIsNoPrimary: an address that is registered in one role is refused in the other, so
// that neither a failover nor a change of the URL turns one into the other.
func TestReadOnlyIsNoPrimary(t *testing.T) {
	primary, seen := openResource(t, config(srv)).Seen()
	c := config(srv)
	c.Expect, c.Seen = primary, seen
	r := openReadOnly(t, c)
	if _, err := r.List(t.Context(), newFence()); !isHeld(err) {
		t.Errorf("the primary, made read-only: %v, want HeldError", err)
	}
	r = openReadOnly(t, config(srv))
	if _, err := r.List(t.Context(), newFence()); err != nil {
		t.Fatal(err)
	}
	c.Expect, c.Seen = r.Seen()
	if _, err := postgres.Open(t.Context(), c); !isHeld(err) {
		t.Errorf("the read-only resource, made a primary: %v, want HeldError", err)
	}
}

func isHeld(err error) bool {
	_, held := errors.AsType[*postgres.HeldError](err)
	return held
}
