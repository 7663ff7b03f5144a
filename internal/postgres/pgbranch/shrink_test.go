package pgbranch_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

func documented(t *testing.T, begin string) string {
	t.Helper()
	return testdb.DocumentedSQL(t, "../../../docs/reference/tables.md", begin)
}

// withMarkers makes a database with markers, whose owner is the role other: it cannot see when the
// sessions of applications began.
func withMarkers(t *testing.T) (database string, admin *session) {
	t.Helper()
	database = testdb.NewDatabase(t, srv)
	admin = openDatabase(t, srv, database, "postgres")
	admin.run("CREATE TABLE acct (id int, bal int); GRANT ALL ON acct TO app; " +
		"GRANT CREATE ON DATABASE " + database + " TO other; SET ROLE other; " +
		strings.Join(pgbranch.MarkerSchema("resolver", "app"), ";") + "; RESET ROLE")
	return database, admin
}

func (s *session) wantMarkers(want ...txn.ID) {
	s.t.Helper()
	got := s.run("SELECT string_agg(txid::text, ' ' ORDER BY txid) FROM gavel.marker")
	if "["+got+"]" != fmt.Sprint(want) {
		s.t.Errorf("markers [%s], want %v", got, want)
	}
}

// The documented statements remove a marker that says never only after its application has gone.
func TestDocumentedRemovalOfNeverMarkers(t *testing.T) {
	database, admin := withMarkers(t)
	note := documented(t, "CREATE TABLE gavel.old_marker")
	remove := documented(t, "DELETE FROM gavel.marker m")
	committed, never, later := newID(), newID(), newID()
	paused := openDatabase(t, srv, database, "app")
	paused.write()
	paused.wants(paused.decide(committed), txn.VoteCommitted)
	paused.write()
	admin.ensure(never)
	for _, role := range []string{"other", "postgres"} {
		owner := openDatabase(t, srv, database, role)
		owner.run(note)
		owner.run(remove)
		admin.wantMarkers(committed, never)
	}
	if v := paused.decide(never); !errors.Is(v.Err, pgbranch.ErrDecided) {
		t.Errorf("the paused application: %v, %v", v.Vote, v.Err)
	}

	admin.run(note)
	gone := fmt.Sprint("SELECT count(*) FROM pg_stat_activity WHERE pid = ", paused.PID())
	if err := paused.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	testmain.Await(t, "the session ends", func() bool { return admin.run(gone) == "0" })
	openDatabase(t, srv, database, "app").write()
	admin.ensure(later)
	admin.run(remove)
	admin.wantMarkers(committed, later)
}

// The documented statement removes the commits of one log, and no marker that says never.
func TestDocumentedRemovalOfALog(t *testing.T) {
	database, admin := withMarkers(t)
	app := openDatabase(t, srv, database, "app")
	kept, old, never := newID(), txn.NewID(testLog+1, txn.MaxSeq), txn.NewID(testLog+1, 2)
	for _, id := range []txn.ID{kept, old} {
		app.write()
		app.wants(app.decide(id), txn.VoteCommitted)
	}
	admin.ensure(never)
	admin.run(strings.Replace(documented(t, "DELETE FROM gavel.marker WHERE"), "TXID",
		never.String(), 1))
	admin.wantMarkers(kept, never)
}

// With a key and a topic for every order, the documented statements leave only the rows that are
// still needed, in any table of the schema.
func TestDocumentedRemovalOfMessages(t *testing.T) {
	database := outboxed(t)
	openDatabase(t, srv, database, "app").run(`
		INSERT INTO gavel.message (topic, key) SELECT kind || i, i
			FROM generate_series(1, 100) i, unnest('{order.,refused.}'::text[]) kind;
		INSERT INTO gavel.message (topic) VALUES ('waiting'), ('dead');
		INSERT INTO gavel.outbox (topic, written) SELECT i, now() - i * interval '23 hours'
			FROM generate_series(1, 100) i`)
	admin := openDatabase(t, srv, database, "postgres")
	admin.run(fmt.Sprintf(`UPDATE gavel.message SET dead = now() WHERE topic = 'dead';
		UPDATE gavel.message SET dead = now() - interval '31 days' WHERE topic LIKE 'refused.%%';
		INSERT INTO gavel.received SELECT i, i, now() - interval '%d seconds'
			+ (3 - 2 * i) * interval '2 hours' FROM generate_series(1, 100) i`,
		int(pgbranch.ReceivedFor.Seconds())))
	admin.run(documented(t, "DELETE FROM gavel.message"))
	admin.run(documented(t, "DELETE FROM gavel.received"))
	got := admin.run(admin.run(`SELECT 'SELECT concat_ws('' '', ' || string_agg(format(
		'%L, (SELECT count(*) FROM gavel.%1$I)', tablename), ', ' ORDER BY tablename) || ')'
		FROM pg_tables WHERE schemaname = 'gavel'`))
	if want := "message 2 outbox 1 received 1"; got != want {
		t.Errorf("rows: %s, want %s", got, want)
	}
}
