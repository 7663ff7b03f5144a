//go:build integration || soak

package mysql_test

import (
	"strconv"
	"testing"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/mysql/xabranch"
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

// A backup blocks XA COMMIT for long enough that the adapter kills the client's session.
func TestBranchSurvivesAKillWhileABackupBlocksItsCommit(t *testing.T) {
	r, f := openResource(t, config(srv)), newFence()
	if err := r.Hello(t.Context(), f); err != nil {
		t.Fatal(err)
	}
	s := connect(t, srv, "app", "bank")
	backup := connect(t, srv, "root", "bank")
	b := s.prepareAttached()
	backup.run("FLUSH TABLES WITH READ LOCK")
	failure := make(chan error)
	go func() {
		_, err := s.ExecContext(t.Context(), "XA COMMIT "+xidOf(b.Name))
		xabranch.Discard(backup.Conn)
		failure <- err
	}()
	await(t, "the branch's end", func() bool {
		got, err := r.Commit(t.Context(), f, []participant.Branch{b})
		return err == nil && got[0].Standing != txn.StandingUnknown
	})
	if err := <-failure; err == nil {
		t.Error("the backup has not blocked the commit")
	}
	if !effect(t, srv, b.Name.String()) {
		t.Error("the branch is lost")
	}
}

func TestSlowClientIsNotKilledWhileAMigrationWaits(t *testing.T) {
	r, f := openResource(t, config(srv)), newFence()
	s, admin := connect(t, srv, "app", "bank"), connect(t, srv, "root", "bank")
	s.run("CREATE TABLE migrated (n INT)")
	b := s.prepareAttached("INSERT INTO migrated VALUES (1)")
	migration := make(chan error, 1)
	go func() { migration <- srv.Exec(t.Context(), "ALTER TABLE bank.migrated MODIFY n BIGINT") }()
	await(t, "the migration's wait", func() bool {
		return admin.queryNumber("SELECT COUNT(*) FROM information_schema.processlist "+
			"WHERE state LIKE '%metadata lock'") > 0
	})
	if !onMySQL { // MySQL keeps the metadata locks of a detached branch, so a kill is safe.
		standing(t, r.Commit, f, b, txn.StandingUnknown)
		s.run("XA COMMIT " + xidOf(b.Name))
	}
	standing(t, r.Commit, f, b, txn.StandingCommitted)
	if err := <-migration; err != nil || admin.queryNumber("SELECT COUNT(*) FROM migrated") != 1 {
		t.Errorf("the migration has failed or lost the row: %v", err)
	}
}
