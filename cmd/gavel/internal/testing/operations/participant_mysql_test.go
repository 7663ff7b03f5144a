//go:build integration || soak

package operations_test

import (
	"fmt"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/remote"
	"github.com/gavel-tx/gavel/txn"
)

// TestMariaDB: the sidecar of a MariaDB lists and finishes what is prepared there.
func TestMariaDB(t *testing.T) {
	t.Parallel()
	d := rig.New(t, rig.Config{Databases: []rig.DatabaseConfig{
		{MariaDB: true, Socket: true, Schema: []string{doneSchema}}}}).Databases[0]
	prepare := func(name txn.Name) participant.Branch {
		vote := prepareBranch(t, d, name, insertDone(fmt.Sprint(name.Seq)))
		return participant.Branch{Name: name, Evidence: vote.Evidence}
	}
	s := clitest.Start(t, "participant", "--name", "stock", "--mysql", d.ResourceURL(), "--data",
		t.TempDir())
	if code, body := get(t, "http://"+s.HTTP+"/readyz?verbose"); code != 200 {
		t.Fatalf("%d %s", code, body)
	}
	c, err := remote.Dial(s.GRPC)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	log, err := txn.NewLogID()
	if err != nil {
		t.Fatal(err)
	}
	f := txn.Fence{Log: log, Epoch: 1, LSN: 1}
	yes := prepare(txn.Name{Log: log, Seq: 1, Branch: 1})
	no := prepare(txn.Name{Log: log, Seq: 2, Branch: 1})
	l, err := c.List(t.Context(), f)
	if err != nil || len(l.Branches) != 2 {
		t.Errorf("%+v: %v", l, err)
	}
	done, err := c.Commit(t.Context(), f, []participant.Branch{yes})
	if err != nil || done[0].Standing != txn.StandingCommitted {
		t.Errorf("%+v: %v", done, err)
	}
	done, err = c.Rollback(t.Context(), f, []participant.Branch{no})
	if err != nil || done[0].Standing != txn.StandingRolledBack {
		t.Errorf("%+v: %v", done, err)
	}
	s.Stop(t).Want(t, exit.OK, "stock  mysql://gavel@/"+d.Database)
}
