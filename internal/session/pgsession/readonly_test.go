//go:build integration || soak

package pgsession_test

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/session"
	"github.com/gavel-tx/gavel/internal/session/pgsession"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// TestReadOnlySessions: at a read-only resource a session that reads votes ReadOnly, at a standby
// and after its promotion, and one that writes votes No. None is prepared.
func TestReadOnlySessions(t *testing.T) {
	standby := testdb.StartPostgres(t, pghost.Config{Name: "reports", StandbyOf: srv})
	inner, err := postgres.NewReadOnly(postgres.Config{Name: "reports",
		DSN: standby.DSN("postgres") + "&user=gavel"})
	if err != nil {
		t.Fatal(err)
	}
	sessions, err := pgsession.New(pgsession.Config{DSN: standby.DSN("postgres") + "&user=app",
		ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	k, err := session.New(session.Config{Resource: inner, Database: sessions,
		Identity: func() txn.Identity {
			identity, _ := inner.Seen()
			return identity
		}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := k.Close(); err != nil {
			t.Error(err)
		}
	}()
	vote := func(o session.Options, sql string, want txn.Vote) {
		t.Helper()
		n := newName()
		b := attach(t, k, n, o)
		_, err := b.Execute(t.Context(), session.Statement{SQL: sql}, nil)
		if (err != nil) != (want == txn.VoteNo) ||
			err != nil && !strings.Contains(err.Error(), "in a read-only transaction") {
			t.Errorf("%s: %v", sql, err)
		}
		votes, err := k.Prepare(t.Context(), fence(), []participant.Branch{{Name: n}})
		if err != nil || votes[0].Vote != want {
			t.Errorf("%s: votes %+v, %v, want %s", sql, votes, err, want)
		}
	}
	all := func(o session.Options) {
		t.Helper()
		vote(o, "SELECT 1", txn.VoteReadOnly)
		vote(o, "CREATE TABLE written ()", txn.VoteNo)
	}
	all(session.Options{})
	if err := standby.Promote(t.Context()); err != nil {
		t.Fatal(err)
	}
	all(session.Options{})
	all(session.Options{Isolation: session.Serializable})
}
