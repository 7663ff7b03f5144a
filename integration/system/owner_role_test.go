//go:build integration || soak

package system

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txn"
)

const ownerGrant = `GRANT gavel_owner TO app, gavel`

// TestTransfer: an application that has never heard of an owner role commits with the grants that
// README names. Where a grant is missing its transactions roll back, and commit once it has run
// what their error says.
func TestTransfer(t *testing.T) {
	t.Parallel()
	r, a, _ := newBanksAt(t, startPrivateServer(t))
	for name, c := range map[string]struct {
		// owner is the role that the resources are registered with, grants come before the
		// registration, and revoked after it.
		owner, grants, revoked string
		// paste is what the error says is to be run. Empty: there is none.
		paste string
	}{
		"README's set-up": {owner: "gavel_owner", grants: ownerGrant},
		"the application's role is no member": {owner: "gavel_owner",
			grants: `GRANT gavel_owner TO gavel`, paste: `GRANT "gavel_owner" TO "app"`},
		"the coordinator's role has lost its grant": {owner: "gavel_owner", grants: ownerGrant,
			revoked: `REVOKE gavel_owner FROM gavel`, paste: `GRANT "gavel_owner" TO "gavel"`},
		"no owner role":                  {paste: `GRANT "app" TO "gavel"`},
		"no owner role, and none needed": {grants: `GRANT app TO gavel`},
	} {
		for _, driver := range driverNames {
			t.Run(name+"/"+driver, func(t *testing.T) {
				resetGrants(t, r, c.grants)
				g := openTestCoordinator(t, r, c.owner)
				transfer := newTransfer(t, r, g, driver)
				execSQL(t, a, c.revoked)
				if c.paste != "" {
					var says string
					for _, ack := range []txn.AckLevel{txn.AckApplied, txn.AckDecided} {
						err := transfer(client.Ack(ack))
						aborted, ok := errors.AsType[*client.AbortedError](err)
						if !ok || aborted.SQLState != "42501" {
							t.Fatal(err)
						}
						g.Settle()
						wantChanges(t, r, 0, 0)
						says = aborted.Reason
					}
					runSuggestedSQL(t, a, says, c.paste)
				}
				must(t, transfer())
				g.Settle()
				wantChanges(t, r, -30, 30)
			})
		}
	}
}

// TestSelfPrepared: a client without an SDK prepares by any driver, and leaves the votes to the
// coordinator. As the role that Begin names its branches commit. As its own, which nobody else may
// take, they roll back, and the one that cannot be finished stays prepared until the statement in
// the coordinator's answer is run. So does one whose grant is lost before the vote.
func TestSelfPrepared(t *testing.T) {
	t.Parallel()
	r, a, b := newBanksAt(t, startPrivateServer(t))
	g := openTestCoordinator(t, r, rig.OwnerRole)
	// An empty roleAtB selects the role that Begin names.
	commit := func(roleAtB string, beforeCommit ...string) txn.Result {
		begun, err := g.Begin(t.Context(), txn.BeginRequest{Resources: r.Names()})
		must(t, err)
		atA, atB := begun.Branches[0], begun.Branches[1]
		prepareBranch(t, a.AppURL(), atA.Owner.Role, atA.Name, creditOneSQL)
		prepareBranch(t, b.AppURL(), cmp.Or(roleAtB, atB.Owner.Role), atB.Name, creditOneSQL)
		execSQL(t, a, beforeCommit...)
		got, err := g.Commit(t.Context(), txn.CommitRequest{ID: begun.ID})
		must(t, err)
		return got
	}
	if got := commit(""); got.Outcome != txn.OutcomeCommitted {
		t.Fatalf("as the named role: %+v", got)
	}
	g.Settle()
	wantChanges(t, r, 1, 1)

	got := commit("", `REVOKE gavel_owner FROM gavel`)
	if got.Outcome != txn.OutcomeRolledBack || got.Cause != txn.CauseVotedNo {
		t.Fatalf("the grant was lost after the prepare: %+v", got)
	}
	runSuggestedSQL(t, b, got.Reason, `GRANT "gavel_owner" TO "gavel"`)
	g.Settle()
	wantChanges(t, r, 1, 1)

	got = commit(rig.AppRole)
	if n := countPrepared(t, b); got.Outcome != txn.OutcomeRolledBack ||
		got.Cause != txn.CauseVotedNo || n != 1 {
		t.Fatalf("as the role app: %+v, with %d prepared branches", got, n)
	}
	runSuggestedSQL(t, b, got.Reason, `ROLLBACK PREPARED`)
	g.Settle()
	wantChanges(t, r, 1, 1)
}

// withoutOwnerRoles is a coordinator of the first version, which names no role to its clients.
type withoutOwnerRoles struct{ *gaveltest.Gavel }

func (s withoutOwnerRoles) Begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	begun, err := s.Gavel.Begin(ctx, r)
	for i := range begun.Branches {
		begun.Branches[i].Owner = txn.Owner{}
	}
	return begun, err
}

// TestCoordinatorThatNamesNoRole: an application works with it as it did before there were names.
// Its branches belong to its own role, which nobody checks, and a commit that lacks a grant waits
// until it is there.
func TestCoordinatorThatNamesNoRole(t *testing.T) {
	t.Parallel()
	r, a, _ := newBanksAt(t, startPrivateServer(t))
	for _, driver := range driverNames {
		t.Run(driver, func(t *testing.T) {
			resetGrants(t, r, ownerGrant+`; GRANT app TO gavel`)
			g := openTestCoordinator(t, r, rig.OwnerRole)
			transfer := newTransfer(t, r, withoutOwnerRoles{g}, driver)
			must(t, transfer())
			g.Settle()
			wantChanges(t, r, -30, 30)
			execSQL(t, a, `REVOKE app FROM gavel`)
			if err := transfer(client.Ack(txn.AckDecided)); err != nil {
				t.Errorf("without the grant: %v", err)
			}
			wantChanges(t, r, -30, 30)
			execSQL(t, a, `GRANT app TO gavel`)
			g.Settle()
			wantChanges(t, r, -60, 60)
		})
	}
}

// resetGrants replaces the memberships of the roles, and restores the balances.
func resetGrants(t *testing.T, r *rig.Rig, grants string) {
	execSQL(t, r.Databases[0], `REVOKE gavel_owner FROM app, gavel; REVOKE app FROM gavel`, grants)
	for _, d := range r.Databases {
		execSQL(t, d, fmt.Sprint("UPDATE account SET balance = ", rig.Balance))
	}
}

// newTransfer returns a function that moves 30 through a driver without options, as README does.
func newTransfer(
	t *testing.T, r *rig.Rig, decider client.Decider, driver string,
) func(...client.Option) error {
	a := openDriver(t, driver, "a", r.Databases[0].AppURL(), false)
	b := openDriver(t, driver, "b", r.Databases[1].AppURL(), false)
	return func(options ...client.Option) error {
		return client.New(decider).InTx(t.Context(), func(ctx context.Context) error {
			if err := a.add(ctx, -30); err != nil {
				return err
			}
			return b.add(ctx, 30)
		}, options...)
	}
}

// runSuggestedSQL runs the statement that a message suggests, which must have the prefix.
func runSuggestedSQL(t *testing.T, d *rig.Database, message, prefix string) {
	t.Helper()
	_, sql, _ := strings.Cut(message, "run: ")
	sql, _, ok := strings.Cut(sql, ";")
	if !ok || !strings.HasPrefix(sql, prefix) {
		t.Fatalf("%q does not say to run %s", message, prefix)
	}
	execSQL(t, d, sql)
}
