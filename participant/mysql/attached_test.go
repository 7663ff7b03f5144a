//go:build integration || soak

package mysql_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// prepareAttached prepares a branch whose session keeps the user lock. At MariaDB, the session also
// keeps the branch.
func (s *session) prepareAttached(statements ...string) participant.Branch {
	s.t.Helper()
	place, err := xabranch.Look(s.t.Context(), s.Conn)
	if err != nil {
		s.t.Fatal(err)
	}
	name := newName()
	s.begin(name, name.String())
	for _, statement := range statements {
		s.run(statement)
	}
	s.run("INSERT INTO gavel.branch (name, db, connection, user) VALUES ('" + name.String() +
		"', DATABASE(), CONNECTION_ID(), CURRENT_USER())")
	number := s.queryNumber("SELECT LAST_INSERT_ID()")
	s.run("XA END " + xidOf(name))
	s.run("XA PREPARE " + xidOf(name))
	return participant.Branch{Name: name,
		Evidence: txn.Evidence{Identity: place.Identity, Position: place.Position, XID: number}}
}

func (s *session) queryNumber(query string) uint64 {
	s.t.Helper()
	n, err := strconv.ParseUint(s.ask(query), 10, 64)
	if err != nil {
		s.t.Fatal(err)
	}
	return n
}

func TestOneSyncProvesTheBranchesThatClientsFinished(t *testing.T) {
	r, s := openResource(t, config(srv)), connect(t, srv, "app", "bank")
	branches := []participant.Branch{prepared(t, srv, "bank")}
	want := []txn.Standing{txn.StandingCommitted}
	for i := range 20 {
		b, verb, outcome := s.prepareAttached(), "XA COMMIT ", txn.StandingCommitted
		if i == 7 {
			verb, outcome = "XA ROLLBACK ", txn.StandingRolledBack
		}
		s.run(verb + xidOf(b.Name))
		branches, want = append(branches, b), append(want, outcome)
	}
	const countSyncs = "SELECT writes FROM gavel.identity"
	before := s.queryNumber(countSyncs)
	got, err := r.Commit(t.Context(), newFence(), branches)
	if err != nil {
		t.Fatal(err)
	}
	for i := range want {
		if got[i].Standing != want[i] {
			t.Errorf("branch %d: %+v, want %s", i, got[i], want[i])
		}
	}
	if n := s.queryNumber(countSyncs) - before; n != 1 {
		t.Errorf("%d syncs", n)
	}
}

// awaitSession waits for a session of the process list that meets a condition.
func (s *session) awaitSession(condition string) {
	s.t.Helper()
	await(s.t, "a session with "+condition, func() bool {
		return s.queryNumber("SELECT COUNT(*) FROM information_schema.processlist "+
			"WHERE id <> CONNECTION_ID() AND "+condition) > 0
	})
}

// start runs a statement in the background.
func (s *session) start(statement string) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := s.ExecContext(s.t.Context(), statement)
		result <- err
	}()
	return result
}

func TestClientIsNotKilledWhileABackupBlocksItsCommit(t *testing.T) {
	r, f := openResource(t, config(srv)), newFence()
	if err := r.Hello(t.Context(), f); err != nil {
		t.Fatal(err)
	}
	s, backup := connect(t, srv, "app", "bank"), connect(t, srv, "root", "bank")
	b := s.prepareAttached()
	backup.run("FLUSH TABLES WITH READ LOCK")
	commit := s.start("XA COMMIT " + xidOf(b.Name))
	backup.awaitSession("info LIKE 'XA COMMIT%'")
	standing(t, r.Commit, f, b, txn.StandingUnknown)
	backup.run("UNLOCK TABLES")
	if err := <-commit; err != nil {
		t.Errorf("the waiting commit has failed: %v", err)
	}
	standing(t, r.Commit, f, b, txn.StandingCommitted)
}

// Without PROCESS, the adapter sees neither the client's session nor a migration.
func TestInvisibleSessionIsKilledOnlyAtMySQL(t *testing.T) {
	admin := connect(t, srv, "root", "bank")
	admin.run("REVOKE PROCESS ON *.* FROM gavel@localhost")
	defer admin.run("GRANT PROCESS ON *.* TO gavel@localhost")
	r, f, s := openResource(t, config(srv)), newFence(), connect(t, srv, "app", "bank")
	b := s.prepareAttached()
	if !onMySQL {
		if got := standing(t, r.Commit, f, b, txn.StandingUnknown); !strings.Contains(got.Reason,
			"PROCESS") {
			t.Errorf("the reason is %q", got.Reason)
		}
		s.run("XA COMMIT " + xidOf(b.Name))
	}
	standing(t, r.Commit, f, b, txn.StandingCommitted)
}

func TestIdleClientIsNotKilledWhileATableIsCopied(t *testing.T) {
	if onMySQL {
		return // MySQL keeps the metadata locks of a detached branch, so a kill is safe.
	}
	r, f := openResource(t, config(srv)), newFence()
	s, admin := connect(t, srv, "app", "bank"), connect(t, srv, "root", "bank")
	s.run("CREATE TABLE copied (n INT PRIMARY KEY) SELECT seq AS n FROM seq_1_to_1000")
	defer admin.run("DROP TABLE copied")
	// Each copied row takes a few milliseconds for its check, until the test ends the statement.
	migrator := connect(t, srv, "root", "bank")
	id := migrator.ask("SELECT CONNECTION_ID()")
	migration := migrator.start("/* a tool */ ALTER TABLE copied ADD CHECK " +
		"(SHA2(REPEAT(n, 4000000), 512) <> ''), ALGORITHM = COPY")
	admin.awaitSession("state = 'copy to tmp table'")
	b := s.prepareAttached()
	got := standing(t, r.Commit, f, b, txn.StandingUnknown)
	admin.run("KILL QUERY " + id)
	if err := <-migration; err == nil || !strings.Contains(got.Reason, "ALTER TABLE") {
		t.Errorf("the migration has ended with %v, and the reason is %q", err, got.Reason)
	}
	standing(t, r.Commit, f, b, txn.StandingCommitted)
}

func TestSlowClientIsNotKilledWhileAMigrationWaits(t *testing.T) {
	r, f := openResource(t, config(srv)), newFence()
	s, admin := connect(t, srv, "app", "bank"), connect(t, srv, "root", "bank")
	s.run("CREATE TABLE migrated (n INT)")
	b := s.prepareAttached("INSERT INTO migrated VALUES (1)")
	// The adapter does not recognize this text, so only the statement's wait protects the branch.
	migration := connect(t, srv, "root", "bank").start("ALTER /**/ TABLE migrated MODIFY n BIGINT")
	admin.awaitSession("state LIKE '%metadata lock'")
	if !onMySQL { // MySQL keeps the metadata locks of a detached branch, so a kill is safe.
		standing(t, r.Commit, f, b, txn.StandingUnknown)
		s.run("XA COMMIT " + xidOf(b.Name))
	}
	standing(t, r.Commit, f, b, txn.StandingCommitted)
	if err := <-migration; err != nil || admin.queryNumber("SELECT COUNT(*) FROM migrated") != 1 {
		t.Errorf("the migration has failed or lost the row: %v", err)
	}
}
