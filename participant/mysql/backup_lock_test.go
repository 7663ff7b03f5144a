//go:build integration || soak

package mysql_test

import (
	"errors"
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/txn"
)

// A failed listing would begin an outage, which also refuses transactions that only read.
func TestListingSucceedsBehindABackupLock(t *testing.T) {
	locks := [][]string{{"FLUSH TABLES WITH READ LOCK"}}
	if !onMySQL {
		locks = append(locks, []string{"BACKUP STAGE START", "BACKUP STAGE BLOCK_COMMIT"})
	}
	for _, statements := range locks {
		r, f := openResource(t, config(srv)), newFence()
		// The listing has a row to prune, and a position to raise.
		standing(t, r.Commit, f, prepared(t, srv, "bank"), txn.StandingCommitted)
		b := prepared(t, srv, "bank")
		f.Low = b.Name.Seq
		backup := connect(t, srv, "root", "bank")
		for _, statement := range statements {
			backup.run(statement)
		}
		stored := backup.queryNumber("SELECT high FROM gavel.identity")
		l, err := r.List(t.Context(), f)
		if err != nil || len(l.Branches) == 0 || l.Position.LSN != stored {
			t.Errorf("after %s at %d, the listing is %+v: %v", statements, stored, l, err)
		}
		xabranch.Discard(backup.Conn)
		await(t, "the raised position", func() bool {
			l, err := r.List(t.Context(), f)
			return err == nil && l.Position.LSN >= b.Evidence.XID
		})
		standing(t, r.Rollback, f, b, txn.StandingRolledBack)
	}
}

// Only a listing can postpone its write.
func TestDescribeWaitsForAShortBackupLock(t *testing.T) {
	backup := connect(t, srv, "root", "bank")
	backup.run("UPDATE gavel.identity SET high = high + 1")
	r := openResource(t, config(srv))
	backup.run("FLUSH TABLES WITH READ LOCK")
	described := make(chan error, 1)
	go func() {
		_, err := r.Describe(t.Context())
		described <- err
	}()
	await(t, "a wait of two seconds", func() bool {
		return len(described) > 0 || backup.ask("SELECT COUNT(*) "+
			"FROM information_schema.processlist "+
			"WHERE info LIKE 'UPDATE gavel.identity%' AND time >= 2") != "0"
	})
	backup.run("UNLOCK TABLES")
	if err := <-described; err != nil {
		t.Error(err)
	}
}

// startPrepare starts a branch's Prepare, and returns the wait that its client would report.
func startPrepare(t *testing.T, b *xabranch.Branch) (txn.LockWait, <-chan txn.Vote) {
	t.Helper()
	vote := make(chan txn.Vote, 1)
	go func() { vote <- b.Prepare(t.Context(), xabranch.PrepareOptions{}).Vote }()
	connect(t, srv, "root", "bank").awaitSession("info LIKE 'INSERT INTO gavel.branch%' " +
		"AND state LIKE 'Waiting%'")
	return txn.LockWait{ID: b.Name().ID(), Resource: "bank_a", Ending: true,
		Sessions: []txn.LockSession{{Resource: "bank_a", Session: uint32(b.Session())}}}, vote
}

func isInCycle(t *testing.T, r *mysql.Resource, w txn.LockWait) bool {
	t.Helper()
	got, err := r.Blockers(t.Context(), []txn.LockWait{w}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return len(got[0].Holders) == 1 && got[0].Holders[0].ID == w.ID
}

func TestRowBehindARequestedBackupLockIsInACycle(t *testing.T) {
	for request, release := range map[string]string{
		"FLUSH /*!40101 LOCAL */ TABLES WITH READ LOCK": "UNLOCK TABLES",
		"SET GLOBAL read_only = 1":                      "SET GLOBAL read_only = 0",
	} {
		r, name := openResource(t, config(srv)), newName()
		admin, backup := connect(t, srv, "root", "bank"), connect(t, srv, "root", "bank")
		s := connect(t, srv, "app", "bank")
		id := s.ask("SELECT CONNECTION_ID()")
		b := s.begin(name, name.String())
		write := connect(t, srv, "app", "bank").
			start("DELETE FROM effects WHERE k = '" + name.String() + "'")
		admin.awaitSession("info LIKE 'DELETE%' AND state = 'Updating'")
		lock := backup.start(request)
		admin.awaitSession("user = 'root' AND state LIKE 'Waiting%' AND info IS NOT NULL")
		w, vote := startPrepare(t, b)
		await(t, "the cycle with "+request, func() bool { return isInCycle(t, r, w) })

		admin.run("KILL QUERY " + id)
		if err := errors.Join(<-write, <-lock); err != nil || <-vote != txn.VoteNo {
			t.Errorf("the end of the INSERT has not broken the cycle: %v", err)
		}
		backup.run(release)
	}
}

func TestRowBehindAGrantedBackupLockWaits(t *testing.T) {
	r, f, name := openResource(t, config(srv)), newFence(), newName()
	admin, backup := connect(t, srv, "root", "bank"), connect(t, srv, "root", "bank")
	b := connect(t, srv, "app", "bank").begin(name, name.String())
	backup.run("FLUSH TABLES WITH READ LOCK")
	read := connect(t, srv, "app", "bank").
		start("SELECT * FROM effects WHERE k = '" + name.String() + "' LOCK IN SHARE MODE")
	w, vote := startPrepare(t, b)
	admin.awaitSession("info LIKE '%SHARE MODE' AND time >= 2")
	if isInCycle(t, r, w) {
		t.Error("a branch that only waits for a backup is reported as a deadlock")
	}
	backup.run("UNLOCK TABLES")
	if got := <-vote; got != txn.VoteYes {
		t.Errorf("the vote is %v", got)
	}
	standing(t, r.Rollback, f, participant.Branch{Name: name}, txn.StandingRolledBack)
	if err := <-read; err != nil {
		t.Error(err)
	}
}
