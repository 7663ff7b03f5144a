//go:build integration || soak

package mysql_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// TestRecallAfterARestore puts a copy of the server's files into their place. The rows of branches
// tell which of them it has, also when their numbers were handed out again.
func TestRecallAfterARestore(t *testing.T) {
	dir := filepath.Clean(connect(t, srv, "root", "bank").ask("SELECT @@datadir"))
	backup := filepath.Join(t.TempDir(), "backup")
	copyAll := func(from, to string) {
		t.Helper()
		testproc.MustRun(t, exec.Command("cp", "-a", from, to))
	}
	restart := func() {
		t.Helper()
		if err := srv.Restart(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	r, f := openResource(t, config(srv)), newFence()
	commit := func() participant.Branch {
		b := prepared(t, srv, "bank")
		standing(t, r.Commit, f, b, txn.StandingCommitted)
		return b
	}
	before, left := commit(), prepared(t, srv, "bank")
	srv.Kill()
	copyAll(dir, backup)
	restart()
	after := commit()
	srv.Kill()
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	copyAll(backup, dir)
	restart()

	r = openResource(t, config(srv))
	again := commit()
	recall := func(want ...txn.Standing) {
		t.Helper()
		got, err := r.Recall(t.Context(), []participant.Branch{before, left, after, again})
		if err != nil {
			t.Fatal(err)
		}
		for i, w := range want {
			if got[i].Standing != w {
				t.Errorf("branch %d: %v (%s), want %v", i, got[i].Standing, got[i].Reason, w)
			}
		}
	}
	recall(txn.StandingCommitted, txn.StandingPrepared, txn.StandingRolledBack,
		txn.StandingCommitted)
	standing(t, r.Rollback, f, left, txn.StandingRolledBack)
	conn := connect(t, srv, "gavel", "bank")
	// The rows of earlier tests come first, and can fill a batch.
	for removed := xabranch.MaxPruned; removed == xabranch.MaxPruned; {
		var err error
		removed, err = xabranch.Prune(t.Context(), conn.Conn, testLog, again.Name.Seq+1)
		if err != nil {
			t.Fatal(err)
		}
	}
	recall(txn.StandingGone, txn.StandingGone, txn.StandingGone, txn.StandingGone)
}
