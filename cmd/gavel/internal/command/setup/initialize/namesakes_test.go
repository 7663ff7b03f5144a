//go:build integration || soak

package initialize_test

import (
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

func TestNamesakesAreNeitherUsedNorRemoved(t *testing.T) {
	s := newSite(t, "10")
	s.init(s.resource("billing"), "--application=app", "--apply").Want(t, exit.OK)
	s.exec("orders", "CREATE SCHEMA gavel",
		"CREATE TABLE gavel.fence (name text PRIMARY KEY, token bigint NOT NULL)",
		"CREATE TABLE gavel.marker (txid int, decision text)",
		"CREATE TABLE gavel.message (id bigint, topic text)",
		"CREATE TABLE gavel.watched (lot int)",
		"CREATE VIEW gavel.witness AS SELECT '' AS log, 1::bigint AS epoch, 1::bigint AS lsn",
		"CREATE SEQUENCE gavel.message_id",
		"CREATE INDEX received_at ON gavel.watched (lot)",
		"CREATE FUNCTION gavel.pg_notify(text, text) RETURNS void LANGUAGE sql AS ''",
		"CREATE FUNCTION gavel.prune_fence(interval) RETURNS bigint LANGUAGE sql "+
			"AS 'SELECT count(*) FROM gavel.fence'")
	before, orders := testdb.DumpSchemas(t, s.srv), s.resource("orders")

	s.removeGavel(orders, "--apply").Want(t, exit.OK, "There was nothing to change")
	for _, mode := range []string{"--apply", "--sql"} {
		s.init(orders, "--application=app", mode).Want(t, exit.Refused, "gavel.fence, "+
			"gavel.prune_fence(interval), gavel.marker, gavel.message, gavel.message_id, "+
			"gavel.pg_notify(text, text), gavel.received_at, gavel.witness, gavel.watched. Rename")
	}
	for _, part := range []string{"fence", "markers", "outbox", "witness"} {
		clitest.Run(t, "init", part, orders, "--apply").Want(t, exit.Failure, "are not gavel's")
	}
	s.wantDump(before)

	s.exec("orders", "ALTER SCHEMA gavel RENAME TO auction")
	s.init(orders, "--application=app", "--apply").Want(t, exit.OK, trialPassed)
}

func TestRemovalKeepsNamesakesAmongOwnTables(t *testing.T) {
	s := newSite(t, "10")
	orders := s.resource("orders")
	s.init(orders, "--application=app", "--apply").Want(t, exit.OK)
	// gavel still works with an added column, and after a restore without comments.
	s.exec("orders", "ALTER TABLE gavel.received ADD COLUMN remark text",
		"COMMENT ON TABLE gavel.witness IS NULL")
	s.init(orders, "--application=app").Want(t, exit.OK, "There is nothing to change")

	s.exec("orders", "DROP TABLE gavel.fence_floor", "CREATE TABLE gavel.fence_floor (token text)",
		"CREATE OR REPLACE FUNCTION gavel.prune_fence(interval) RETURNS bigint RETURN 1")
	s.removeGavel(orders, "--apply").Want(t, exit.OK)
	left := s.query("orders", "SELECT coalesce(string_agg(tablename, ' ' ORDER BY tablename), '') "+
		"FROM pg_tables WHERE schemaname = 'gavel'")
	if left != "fence_floor received" {
		t.Fatalf("the user's table was dropped, or gavel's was kept: %q remain", left)
	}
	s.exec("orders", "SELECT gavel.prune_fence('1 day')")
}

func TestMariaDBNamesakesAreNeitherUsedNorRemoved(t *testing.T) {
	s := newSite(t, "10")
	s.init(s.resource("billing"), "--application=app", "--apply").Want(t, exit.OK)
	srv, urlAs := startMariaDB(t)
	depot := "--resource=depot=" + urlAs("root", "depot")
	mustExec(t, srv, "CREATE DATABASE gavel", "CREATE USER gavel",
		"GRANT SHOW VIEW ON depot.* TO gavel",
		"CREATE TABLE gavel.horizon (log BIGINT, db INT, low BIGINT)")
	for _, c := range []struct{ create, names string }{
		{"TABLE gavel.branch (number INT, name TEXT)", "gavel.branch. Rename"},
		{"TABLE gavel.identity (name TEXT)", "gavel.branch, gavel.identity. Rename"},
		{"VIEW gavel.resolver AS SELECT 1 AS log", "gavel.identity, gavel.resolver. Rename"},
	} {
		mustExec(t, srv, "CREATE "+c.create)
		const stateSQL = "SELECT CONCAT((" + mysqlStateSQL + "), ' ', COUNT(*)) " +
			"FROM information_schema.tables WHERE table_schema = 'gavel'"
		before := queryMariaDB(t, srv, stateSQL)
		s.init(depot, "--remove", "--apply").Want(t, exit.OK, "There was nothing to change")
		s.init(depot, "--application=app", "--apply").Want(t, exit.Refused, c.names)
		clitest.Run(t, "init", "schema", depot, "--apply").Want(t, exit.Failure, "are not gavel's")
		if after := queryMariaDB(t, srv, stateSQL); after != before {
			t.Fatalf("%s: the server has %s, want %s", c.create, after, before)
		}
	}
}
