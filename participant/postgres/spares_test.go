//go:build integration || soak

package postgres_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// newSpareSite returns a server that has room for the spare connections of one resource.
func newSpareSite(t *testing.T) *smallSite {
	s := &smallSite{t: t, fence: newFence()}
	s.srv = testdb.StartPostgres(t,
		pghost.Config{Settings: map[string]string{"max_connections": "25"}}, schema,
		strings.Join(pgbranch.WitnessSchema("gavel"), ";"))
	s.admin, s.app = connect(t, s.srv, "postgres"), connect(t, s.srv, "app")
	s.r = s.newStandby()
	s.must(s.r.OpenSpares(t.Context()))
	return s
}

func (s *smallSite) newStandby() *postgres.Resource {
	r, err := postgres.New(config(s.srv))
	s.must(err)
	s.t.Cleanup(func() { r.Close() })
	return r
}

func (s *smallSite) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func TestStandbyCommitsOnSpareConnections(t *testing.T) {
	s := newSpareSite(t)
	s.admin.run(`SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity
		WHERE usename = 'gavel'`)
	s.must(s.r.OpenSpares(t.Context()))
	b := s.app.prepare("gavel_owner")
	s.fillServer(b)

	d, err := s.r.Describe(t.Context())
	if err != nil || d.Identity != b.Evidence.Identity {
		t.Fatalf("the description is %+v, %v", d, err)
	}
	if _, err := s.r.RaiseWitness(t.Context(), s.fence); err != nil {
		t.Fatalf("the spare connection keeps the state of the probe: %v", err)
	}
	s.must(s.r.Hello(t.Context(), s.fence))
	standing(t, s.r.Commit, s.fence, b, txn.StandingCommitted)
}

func TestSpareConnectionToAnotherDatabaseIsRefused(t *testing.T) {
	s := newSpareSite(t)
	s.admin.run("ALTER ROLE gavel CONNECTION LIMIT 0")
	s.r.Expect(txn.Identity{System: 1, Database: 1}, txn.Position{})
	_, err := s.r.RaiseWitness(t.Context(), s.fence)
	for _, err := range []error{err, s.r.Hello(t.Context(), s.fence)} {
		if _, isHeld := errors.AsType[*postgres.HeldError](err); !isHeld {
			t.Errorf("the server of a spare connection is not verified: %v", err)
		}
	}
}

func TestSpareConnectionsLeaveRoom(t *testing.T) {
	s := newSpareSite(t)
	second := s.newStandby()
	wantRefusal := func(text string) {
		t.Helper()
		err := second.OpenSpares(t.Context())
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Fatalf("got %v, want %q", err, text)
		}
	}
	wantRefusal("10 % of the 22 allowed")
	s.r.CloseSpares()
	s.admin.run("ALTER ROLE gavel CONNECTION LIMIT 19")
	wantRefusal("10 % of the 19 allowed")
	s.admin.run("ALTER ROLE gavel CONNECTION LIMIT -1")
	s.must(second.OpenSpares(t.Context()))
	second.CloseSpares()
	await(t, "the spare connections to close", func() bool {
		return s.admin.run("SELECT count(*) FROM pg_stat_activity WHERE usename = 'gavel'") == "0"
	})
	for range 17 {
		connect(t, s.srv, "app")
	}
	wantRefusal("of its 22 connections in use")
}
