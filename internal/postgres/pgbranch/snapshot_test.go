package pgbranch_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// housed makes a database with all of gavel's tables.
func housed(t *testing.T) string {
	t.Helper()
	database := outboxed(t)
	openDatabase(t, srv, database, "postgres").run(strings.Join(slices.Concat(
		pgbranch.MarkerSchema("resolver"), pgbranch.FenceSchema("resolver")), ";"))
	return database
}

// counts reports whether another role finds a commit after work. Autovacuum may commit at any
// moment, so a yes is believed only if it is repeated.
func counts(reader *session, prepare, work func()) bool {
	t := reader.t
	t.Helper()
	for range 5 {
		prepare()
		saw, err := pgbranch.See(t.Context(), reader.PgConn)
		if err != nil {
			t.Fatal(err)
		}
		work()
		changed, err := pgbranch.CommittedSince(t.Context(), reader.PgConn, saw)
		if err != nil {
			t.Fatal(err)
		}
		if !changed {
			return false
		}
	}
	return true
}

// TestHousekeepingIsNoCommit: what gavel writes for itself does not change a snapshot. A commit of
// the application does, before or after it, and also in the same session.
func TestHousekeepingIsNoCommit(t *testing.T) {
	database := housed(t)
	admin := openDatabase(t, srv, database, "postgres")
	reader := openDatabase(t, srv, database, "other")
	own := openDatabase(t, srv, database, "resolver")
	id, token := newName().ID(), uint64(0)
	for name, c := range map[string]struct {
		before string
		work   func(context.Context, *pgconn.PgConn) error
	}{
		"barrier":       {"", pgbranch.Barrier},
		"notifications": {"INSERT INTO gavel.outbox (topic) VALUES ('t')", pgbranch.Deliver},
		"messages":      {"INSERT INTO gavel.message (topic) VALUES ('t')", pgbranch.Deliver},
		"old ids": {"INSERT INTO gavel.received VALUES ('c', 'm', '2000-01-01')",
			func(ctx context.Context, conn *pgconn.PgConn) error {
				_, err := pgbranch.Forget(ctx, conn)
				return err
			}},
		"new markers": {"", func(ctx context.Context, conn *pgconn.PgConn) error {
			_, err := pgbranch.EnsureMarkers(ctx, conn, []txn.ID{newName().ID()})
			return err
		}},
		"old markers": {"INSERT INTO gavel.marker VALUES ('" + id.String() + "', 'x')",
			func(ctx context.Context, conn *pgconn.PgConn) error {
				return pgbranch.RemoveMarkers(ctx, conn, []txn.ID{id})
			}},
		"raise": {"", func(ctx context.Context, conn *pgconn.PgConn) error {
			token++
			return pgbranch.Raise(ctx, conn, time.Minute,
				[]txn.LockToken{{Name: "l", Token: token}})
		}},
	} {
		prepare := func() { admin.run("DELETE FROM gavel.message;" + c.before) }
		work := func() {
			if err := c.work(t.Context(), own.PgConn); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
		}
		if counts(reader, prepare, work) {
			t.Errorf("%s: housekeeping counts as a commit", name)
		}
		local := func() { own.run("SELECT pg_current_xact_id()") }
		if !counts(reader, prepare, func() { local(); work() }) ||
			!counts(reader, prepare, func() { work(); local() }) {
			t.Errorf("%s: a local commit is missed", name)
		}
	}
	if len(own.notices) > 0 {
		t.Errorf("notices: %q", own.notices)
	}
}

// TestHousekeepingKeepsFewLocks: all sessions of a server share one table for locks.
func TestHousekeepingKeepsFewLocks(t *testing.T) {
	s := openDatabase(t, srv, housed(t), "postgres")
	s.run("SELECT setseed(0)")
	for range 200 {
		if err := pgbranch.Barrier(t.Context(), s.PgConn); err != nil {
			t.Fatal(err)
		}
	}
	const locks = " FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = 'advisory'"
	if s.run("SELECT count(*) BETWEEN 16 AND 64"+locks) != "t" {
		t.Errorf("%s locks after barriers", s.run("SELECT count(*)"+locks))
	}
	err := pgbranch.Raise(t.Context(), s.PgConn, time.Minute,
		[]txn.LockToken{{Name: "l", Token: 1}})
	if got := s.run("SELECT count(*)" + locks); err != nil || got != "2" {
		t.Errorf("%s locks after a raise: %v", got, err)
	}
}
