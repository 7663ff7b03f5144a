//go:build integration || soak

package initialize_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
)

const releases = "../../../../../../integration/released/testdata/"

// catalogSQL describes the objects of the schema gavel, and what the two roles may do with them.
const catalogSQL = `SELECT string_agg(line, E'\n' ORDER BY line) FROM (
	SELECT concat_ws(' ', relname, attname, atttypid::regtype,
		has_table_privilege('app', c.oid, 'INSERT'), has_table_privilege('gavel', c.oid, 'SELECT'))
	FROM pg_class c JOIN pg_attribute ON attrelid = c.oid AND attnum > 0
	WHERE relnamespace = 'gavel'::regnamespace
	UNION ALL SELECT concat_ws(' ', proname, prosrc, has_function_privilege('app', oid, 'EXECUTE'))
	FROM pg_proc WHERE pronamespace = 'gavel'::regnamespace) AS lines (line)`

// The old tables belong to an administrator, and a superuser upgrades them.
func TestTablesOfReleasesAreUpgraded(t *testing.T) {
	s := newSite(t, "10")
	s.init(s.resource("billing"), "--application=app", "--apply").Want(t, exit.OK)
	s.exec("postgres", "CREATE ROLE admin")
	for name, dump := range map[string]string{"marker1": "0.1.0/postgres.sql",
		"marker2": "0.2.0/postgres.sql", "fence": "0.2.0/lockfence.sql",
		"outbox": "0.2.0/outbox.sql"} {
		text, err := os.ReadFile(filepath.Join(releases, dump))
		if err != nil {
			t.Fatal(err)
		}
		s.exec("postgres", "CREATE DATABASE "+name+" OWNER admin")
		s.exec(name, "SET ROLE admin; "+string(text))
		count := "SELECT count(*) FROM gavel." + strings.TrimRight(name, "12")
		if name == "outbox" {
			count = "SELECT count(*) FROM gavel.message"
		}
		before := s.query(name, count)
		r := s.init(s.resource(name), "--application=app", "--apply").Want(t, exit.OK)
		if name == "fence" {
			r.Want(t, exit.OK, "upgrade  gavel's tables: fence\n")
			s.exec(name, "SET ROLE app; SELECT gavel.raise_fence('new', 1)")
			s.exec(name, "DELETE FROM gavel.fence WHERE name = 'new'")
		}
		if got, want := s.query(name, catalogSQL), s.query("billing", catalogSQL); got != want {
			t.Errorf("%s has\n%s\nwant\n%s", dump, got, want)
		}
		if after := s.query(name, count); after != before || before == "0" {
			t.Errorf("%s: %s rows before, %s after", dump, before, after)
		}
	}
	s.init("--application=app").Want(t, exit.OK, "There is nothing to change")
}

// A statement on a table would wait for the prepared branch that has written to it.
func TestCurrentTablesAreNotLocked(t *testing.T) {
	s := newSite(t, "10")
	s.initBoth("--apply").Want(t, exit.OK)
	s.exec("orders", `BEGIN; INSERT INTO gavel.message (topic) VALUES ('t');
		INSERT INTO gavel.marker VALUES (gen_random_uuid()); PREPARE TRANSACTION 'theirs'`)
	s.initBoth("--apply").Want(t, exit.OK, trialPassed)
	s.exec("postgres", "CREATE ROLE shop LOGIN")
	s.initBoth("--application=shop", "--apply").Want(t, exit.OK, "grant    the use of", trialPassed)
}

func TestMarkFunctionsAreGrantedOnlyToTheirUsers(t *testing.T) {
	s := newSite(t, "10")
	apply := func(plan, want string) {
		t.Helper()
		s.init(s.resource("orders"), "--application=app", "--apply").Want(t, exit.OK, plan)
		got := s.query("orders", `SELECT string_agg(proname || ':' || r, ' ' ORDER BY proname, r)
			FROM pg_proc, unnest('{app,gavel,public}'::name[]) r
			WHERE proname IN ('insert_mark', 'validate_marks')
			AND has_function_privilege(r, oid, 'EXECUTE')`)
		if got != want {
			t.Errorf("the grants are %q, want %q", got, want)
		}
	}
	apply("create", "insert_mark:app validate_marks:gavel")
	s.exec("orders", "REVOKE ALL ON FUNCTION gavel.insert_mark FROM app")
	apply("this grants gavel.insert_mark to app", "insert_mark:app validate_marks:gavel")
	s.exec("orders", "GRANT ALL ON FUNCTION gavel.insert_mark TO PUBLIC",
		"DROP TABLE gavel.mark_seed")
	apply("upgrade", "insert_mark:app insert_mark:gavel insert_mark:public validate_marks:gavel")
}

// The server has no slots, so init ends before it would listen.
func TestEachRunPrintsAllCoordinators(t *testing.T) {
	s := newSite(t, "0")
	want := []string{"GAVEL_ADDR=g1:1,g2:1 ", "GAVEL_URL=https://g1:2,https://g2:2\n"}
	s.initBoth("--grpc=0.0.0.0:1", "--http=0.0.0.0:2", "--host=g1", "--host=g2", "--apply").
		Want(t, exit.Failure, want...)
	r := s.initBoth("--apply").Want(t, exit.Failure, want...)
	if strings.Contains(r.Out, "  keep ") || strings.Contains(r.Out, "docs/guides") {
		t.Errorf("the second run repeats the first:\n%s", r.Out)
	}
}
