//go:build integration || soak

package postgres_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/login"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// smallSite is a server with 15 connections and all tables of gavel, and a resource that holds the
// resolver lock.
type smallSite struct {
	t          *testing.T
	srv        *pghost.Server
	admin, app *session
	r          *postgres.Resource
	fence      txn.Fence
	// user is the login of the resource's next connection.
	user atomic.Value
	// maxConns is Config.MaxConns of the next resource.
	maxConns int
	// fullListings, deliveries and prunes count the resource's queries.
	fullListings, deliveries, prunes atomic.Int32
}

type countingConn struct {
	net.Conn
	site *smallSite
}

func (c countingConn) Write(b []byte) (int, error) {
	c.site.fullListings.Add(int32(bytes.Count(b, []byte("SELECT gid, transaction"))))
	c.site.deliveries.Add(int32(bytes.Count(b, []byte("DELETE FROM gavel.outbox"))))
	c.site.prunes.Add(int32(bytes.Count(b, []byte("DELETE FROM gavel.received"))))
	return c.Conn.Write(b)
}

func newSmallSite(t *testing.T) *smallSite {
	s := &smallSite{t: t}
	s.srv = testdb.StartPostgres(t,
		pghost.Config{Settings: map[string]string{"max_connections": "15"}}, schema, markerSchema(),
		strings.Join(pgbranch.OutboxSchema("gavel", "app"), ";"),
		strings.Join(pgbranch.WitnessSchema("gavel"), ";"), "CREATE ROLE v1 LOGIN IN ROLE gavel")
	s.admin, s.app = connect(t, s.srv, "postgres"), connect(t, s.srv, "app")
	s.user.Store("v1")
	s.startOwner()
	return s
}

func (s *smallSite) startOwner() {
	c := config(s.srv)
	c.MaxConns = s.maxConns
	c.Credentials = login.Func(func(context.Context) (login.Credentials, error) {
		return login.Credentials{DSN: dsn(s.srv, s.user.Load().(string))}, nil
	})
	r, err := postgres.New(c)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { r.Close() })
	r.OutboxAnswer(2 * testmain.Timeout)
	r.Dial(func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return countingConn{conn, s}, err
	})
	s.r, s.fence = r, newFence()
	if err := r.Hello(s.t.Context(), s.fence); err != nil {
		s.t.Fatal(err)
	}
	s.list()
}

func (s *smallSite) list() participant.Listing {
	s.t.Helper()
	l, err := s.r.List(s.t.Context(), s.fence)
	if err != nil {
		s.t.Fatalf("no listing: %v", err)
	}
	return l
}

// listIdle lists until the resource takes the database for idle.
func (s *smallSite) listIdle() (l participant.Listing) {
	await(s.t, "a listing in one query", func() bool {
		before := s.fullListings.Load()
		l = s.list()
		return s.fullListings.Load() == before
	})
	return l
}

func (s *smallSite) awaitConnections(want string) {
	await(s.t, want+" connections of the resource", func() bool {
		return s.admin.run("SELECT count(*) FROM pg_stat_activity WHERE usename = 'v1'") == want
	})
}

// fillServer opens sessions that wait for the row of a branch, until the server refuses.
func (s *smallSite) fillServer(b participant.Branch) {
	for {
		conn, err := pgconn.Connect(s.t.Context(), dsn(s.srv, "app"))
		if pgbranch.SQLState(err) == "53300" {
			return
		} else if err != nil {
			s.t.Fatal(err)
		}
		conn.Exec(context.Background(), fmt.Sprintf("INSERT INTO effects VALUES ('%s')", b.Name))
		s.t.Cleanup(func() { conn.Conn().Close() })
	}
}

func TestIdleListingMissesNothing(t *testing.T) {
	s := newSmallSite(t)
	idle := s.listIdle()
	s.admin.run("BEGIN; LOCK gavel.outbox")
	full := s.list()
	s.admin.run("ROLLBACK")
	full.Position.LSN, full.Connections.Used = idle.Position.LSN, idle.Connections.Used
	if full.Markers = nil; !reflect.DeepEqual(idle, full) || idle.Connections.Used < 4 {
		t.Errorf("the idle listing is %+v, and the full listing is %+v", idle, full)
	}

	b := s.app.prepare("gavel_owner")
	if len(s.list().Branches) != 1 {
		t.Error("a prepared branch is not listed")
	}
	standing(t, s.r.Commit, s.fence, b, txn.StandingCommitted)
	if l := s.listIdle(); !b.Evidence.Position.Before(l.Position) {
		t.Errorf("the position %v is not after the commit", l.Position)
	}

	s.admin.run(fmt.Sprintf("INSERT INTO gavel.marker (txid, decision) VALUES ('%s', 'x')",
		newName().ID()))
	if len(s.list().Markers) != 1 {
		t.Error("a marker is not listed")
	}
	s.admin.run("DROP TABLE gavel.marker")
	if s.listIdle().Delegate {
		t.Error("a dropped marker table is listed")
	}
	if s.admin.run(markerSchema()); !s.list().Delegate {
		t.Error("a new marker table is not listed")
	}

	s.listIdle()
	other := openResource(t, config(s.srv))
	if err := other.Hello(t.Context(), txn.Fence{Log: testLog + 1, Epoch: 1}); err != nil {
		t.Fatal(err)
	}
	if len(s.list().Coordinators) != 1 {
		t.Error("another log is not listed")
	}
}

func TestCommitWithoutNotificationDeliversNothing(t *testing.T) {
	s := newSmallSite(t)
	commit := func() {
		standing(t, s.r.Commit, s.fence, s.app.prepare("gavel_owner"), txn.StandingCommitted)
	}
	for range 50 {
		commit()
	}
	if n := s.deliveries.Load(); n > 0 || s.r.CommitsWakeOutbox() {
		t.Errorf("commits woke an unused outbox, which delivered %d times", n)
	}
	s.admin.run("LISTEN news")
	s.app.run("INSERT INTO gavel.outbox (topic) VALUES ('news')")
	await(t, "a listing to find the notification", func() bool {
		s.list()
		return s.deliveries.Load() > 0
	})
	ctx, cancel := context.WithTimeout(t.Context(), testmain.Timeout)
	defer cancel()
	if err := s.admin.WaitForNotification(ctx); err != nil || !s.r.CommitsWakeOutbox() {
		t.Errorf("after a notification: %v, commits wake: %v", err, s.r.CommitsWakeOutbox())
	}
}

func TestFormerOwnerClosesAllConnections(t *testing.T) {
	s := newSmallSite(t)
	if _, err := s.r.RaiseWitness(t.Context(), s.fence); err != nil {
		t.Fatal(err)
	}
	s.awaitConnections("2")
	s.r.Expect(txn.Identity{}, txn.Position{})
	if seen, err := s.r.ReadWitness(t.Context(), testLog); err != nil || seen.Fence != s.fence {
		t.Fatalf("the witness has %+v, %v", seen, err)
	}
	s.awaitConnections("0")
}

func TestOwnerCommitsAtAFullServer(t *testing.T) {
	s := newSmallSite(t)
	branches := make([]participant.Branch, 12)
	for i := range branches {
		branches[i] = s.app.prepare("gavel_owner")
	}
	s.fillServer(branches[0])
	if c := s.list().Connections; c.Shortage() == "" {
		t.Errorf("the full server is not reported: %+v", c)
	}
	findings, err := s.r.Commit(t.Context(), s.fence, branches)
	if err != nil {
		t.Fatalf("the commit needs a new connection: %v", err)
	}
	for _, f := range findings {
		if f.Standing != txn.StandingCommitted {
			t.Errorf("a branch is %v: %s", f.Standing, f.Reason)
		}
	}
	if _, err := s.r.RaiseWitness(t.Context(), s.fence); err != nil {
		t.Errorf("the witness needs a new connection: %v", err)
	}
}

func TestSessionsOfARetiredLoginAreReplaced(t *testing.T) {
	s := newSmallSite(t)
	for i, retire := range []string{"DROP ROLE v1", "REVOKE gavel FROM v2", "DROP ROLE v3"} {
		next := fmt.Sprint("v", i+2)
		s.admin.run("CREATE ROLE " + next + " LOGIN IN ROLE gavel")
		s.user.Store(next)
		if s.admin.run(retire); i == 2 {
			s.list()
		}
		b := s.app.prepare("gavel_owner")
		_, err := s.r.Commit(t.Context(), s.fence, []participant.Branch{b})
		if err != nil || !s.admin.effect(b.Name) {
			t.Fatalf("after %s the branch stays prepared: %v", retire, err)
		}
		if _, err := s.r.RaiseWitness(t.Context(), s.fence); err != nil {
			t.Errorf("the witness after %s: %v", retire, err)
		}
		s.listIdle()
	}
}

// TestNewOwnerCommitsOnReservedConnections runs the statements of the manual.
func TestNewOwnerCommitsOnReservedConnections(t *testing.T) {
	s := newSmallSite(t)
	b := s.app.prepare("gavel_owner")
	s.r.Close()
	begin := "ALTER ROLE app CONNECTION LIMIT"
	if s.admin.run("SELECT current_setting('reserved_connections', true)") != "" {
		begin = "ALTER SYSTEM SET reserved_connections"
	}
	s.admin.run("ALTER SYSTEM SET max_connections = 100")
	for line := range strings.Lines(
		testdb.DocumentedSQL(t, "../../docs/operations/maintenance.md", begin)) {
		s.admin.run(line)
	}
	if err := s.srv.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.fillServer(b)
	s.startOwner()
	standing(t, s.r.Commit, s.fence, b, txn.StandingCommitted)
}
