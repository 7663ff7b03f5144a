//go:build integration || soak

package operations_test

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txn"
)

// newMixedRig has doneSchema at PostgreSQL and at MariaDB.
func newMixedRig(t *testing.T) *rig.Rig {
	t.Helper()
	schema := []string{doneSchema}
	return rig.New(t, rig.Config{Databases: []rig.DatabaseConfig{{Name: "bank", Schema: schema},
		{Name: "stock", Schema: schema, MariaDB: true}}})
}

// countBranches returns the numbers of prepared and of committed branches of each database.
func countBranches(t *testing.T, r *rig.Rig) (all [4]int) {
	t.Helper()
	for i, d := range r.Databases {
		all[2*i] = countPrepared(t, d)
		all[2*i+1] = rig.Value[int](t, d, "SELECT count(*) FROM done")
	}
	return all
}

// dryRun returns what a dry run prints once the coordinator has found both branches.
func dryRun(t *testing.T, s *clitest.Server, id txn.ID, order string) (said string) {
	t.Helper()
	clitest.Eventually(t, "both branches are found", func() bool {
		said = runAt(t, s, "tx", "resolve", id.String(), order, "--dry-run").Out
		return strings.Count(said, "statement") == 2
	})
	return said
}

var printed = regexp.MustCompile(`  statement  (.*)\n`)

// TestOrdersAtRealServers: a dry run changes nothing at PostgreSQL and MariaDB. The command that it
// prints ends the branches as ordered, and so do its statements if an operator runs them.
func TestOrdersAtRealServers(t *testing.T) {
	t.Parallel()
	r := newMixedRig(t)
	lost, err := txn.NewLogID()
	rig.Must(t, err)
	r.Log = filepath.Join(t.TempDir(), "log")
	clitest.Run(t, "log", "init", "--replaces", lost.String(), r.Log).Want(t, exit.OK)
	s := serveRig(t, r, "--sweep", "20ms")
	var ids []txn.ID
	for seq := range txn.Seq(4) {
		id := txn.NewID(lost, seq+1)
		for i, d := range r.Databases {
			prepareBranch(t, d, txn.NameOf(id, txn.BranchNo(i+1)), insertDone(id.String()))
		}
		ids = append(ids, id)
	}
	want := countBranches(t, r)
	for i, order := range []string{"--commit", "--abort", "--commit", "--abort"} {
		said := dryRun(t, s, ids[i], order)
		if got := countBranches(t, r); got != want {
			t.Errorf("%s: after the dry run %v, want %v", order, got, want)
		}
		if i < 2 {
			_, command, _ := strings.Cut(said, "\n  gavel ")
			clitest.Run(t, strings.Fields(command)...).Want(t, exit.OK, "done: ")
		} else {
			statements := printed.FindAllStringSubmatch(said, -1)
			for n, d := range r.Databases {
				rig.Must(t, d.Exec(t.Context(), statements[n][1]))
			}
		}
		want[0], want[2] = want[0]-1, want[2]-1
		if order == "--commit" {
			want[1], want[3] = want[1]+1, want[3]+1
		}
		if got := countBranches(t, r); got != want {
			t.Errorf("%s: %v, want %v", order, got, want)
		}
	}
}
