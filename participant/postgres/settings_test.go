package postgres_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// TestFactMembersMayLackSet: from version 16 on, a member of a role may not be allowed to take it.
// Such a branch is not prepared, and the statement in the reason cures it.
func TestFactMembersMayLackSet(t *testing.T) {
	admin := connect(t, srv, "postgres")
	admin.run("CREATE ROLE keeper; CREATE ROLE half LOGIN; GRANT keeper TO gavel;" +
		"GRANT ALL ON effects TO half")
	if admin.run("SELECT current_setting('server_version_num')::int >= 160000") == "t" {
		admin.run("GRANT keeper TO half WITH SET FALSE")
	}
	half, name := connect(t, srv, "half"), newName()
	prepare := func() pgbranch.Verdict {
		half.run(fmt.Sprintf("BEGIN; INSERT INTO effects VALUES ('%s')", name))
		return pgbranch.Prepare(t.Context(), half.PgConn, name,
			pgbranch.PrepareOptions{OwnerRole: "keeper"})
	}
	v := prepare()
	_, grant, told := strings.Cut(v.Reason, "run: ")
	if v.Vote != txn.VoteNo || !told {
		t.Fatalf("vote %v: %s", v.Vote, v.Reason)
	}
	admin.run(grant)
	if v = prepare(); v.Vote != txn.VoteYes {
		t.Fatalf("after %s: vote %v: %s", grant, v.Vote, v.Reason)
	}
	c := config(srv)
	c.OwnerRole = "keeper"
	standing(t, openResource(t, c).Commit, newFence(),
		participant.Branch{Name: name, Evidence: v.Evidence}, txn.StandingCommitted)
}
