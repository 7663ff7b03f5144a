//go:build integration || soak

package owner

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/txn"
)

const readme = `GRANT gavel_owner TO app, gavel`

// TestTransfer: an application that has never heard of an owner role commits with the grants that
// README names. Where a grant is missing its transactions roll back, and commit once it has run
// what their error says.
func TestTransfer(t *testing.T) {
	for name, c := range map[string]struct {
		// owner is the role that the resources are registered with, grants come before the
		// registration, and revoked after it.
		owner, grants, revoked string
		// paste is what the error says is to be run. Empty: there is none.
		paste string
	}{
		"README's set-up": {owner: "gavel_owner", grants: readme},
		"the application's role is no member": {owner: "gavel_owner",
			grants: `GRANT gavel_owner TO gavel`, paste: `GRANT "gavel_owner" TO "app"`},
		"the coordinator's role has lost its grant": {owner: "gavel_owner", grants: readme,
			revoked: `REVOKE gavel_owner FROM gavel`, paste: `GRANT "gavel_owner" TO "gavel"`},
		"no owner role":                  {paste: `GRANT "app" TO "gavel"`},
		"no owner role, and none needed": {grants: `GRANT app TO gavel`},
	} {
		t.Run(name, func(t *testing.T) {
			for kind, on := range pools(t) {
				w := newWorld(t, c.owner, c.grants)
				if c.revoked != "" {
					w.run("postgres", c.revoked)
				}
				if c.paste != "" {
					w.refuses(kind, on, c.paste)
				}
				if err := w.transfer(on); err != nil {
					t.Fatalf("%s: %v", kind, err)
				}
				w.want(70, 130)
			}
		})
	}
}

// refuses wants transfers to roll back with an error that says what is to be run, and runs it.
func (w *world) refuses(kind string, on accounts, paste string) {
	w.t.Helper()
	var says string
	for _, ack := range []txn.AckLevel{txn.AckApplied, txn.AckDecided} {
		err := w.transfer(on, client.Ack(ack))
		a, ok := errors.AsType[*client.AbortedError](err)
		if !ok || a.SQLState != "42501" {
			w.t.Fatalf("%s: %v", kind, err)
		}
		w.want(100, 100)
		says = a.Reason
	}
	w.paste(says, paste)
}

// paste runs what a text says is to be run, which must begin like this.
func (w *world) paste(says, like string) {
	w.t.Helper()
	_, sql, _ := strings.Cut(says, "run: ")
	sql, _, ok := strings.Cut(sql, ";")
	if !ok || !strings.HasPrefix(sql, like) {
		w.t.Fatalf("%q does not say to run %s", says, like)
	}
	w.run("bank_b", sql)
}

// TestSelfPrepared: a client without an SDK prepares by any driver, and leaves the votes to the
// coordinator. As the role that Begin names its branches commit. As its own, which nobody else may
// take, they roll back, and the one that cannot be finished stays prepared until the statement in
// the coordinator's answer is run. So does one whose grant is lost before the vote.
func TestSelfPrepared(t *testing.T) {
	w := newWorld(t, "gavel_owner", readme)
	if r := w.prepareByHand(true); r.Outcome != txn.OutcomeCommitted {
		t.Fatalf("as the named role: %+v", r)
	}
	w.want(101, 101)
	r := w.prepareByHand(true, `REVOKE gavel_owner FROM gavel`)
	if r.Outcome != txn.OutcomeRolledBack || r.Cause != txn.CauseVotedNo {
		t.Fatalf("the grant was lost after the prepare: %+v", r)
	}
	w.paste(r.Reason, `GRANT "gavel_owner" TO "gavel"`)
	w.want(101, 101)
	r = w.prepareByHand(false)
	if r.Outcome != txn.OutcomeRolledBack || r.Cause != txn.CauseVotedNo {
		t.Fatalf("as the role app: %+v", r)
	}
	w.run("bank_b", `DO $$ BEGIN
		ASSERT (SELECT count(*) FROM pg_prepared_xacts
			WHERE database = 'bank_b' AND gid LIKE 'gavel1.%') = 1; END $$`)
	w.paste(r.Reason, `ROLLBACK PREPARED`)
	w.want(101, 101)
}

// prepareByHand adds 1 to each balance, and asks for the commit without a vote. The branch at
// bank_b takes the owner's role if it is told to, the other one always. Statements of a superuser
// may come between the two.
func (w *world) prepareByHand(owned bool, between ...string) txn.Result {
	w.t.Helper()
	begun, err := w.Begin(w.t.Context(), txn.BeginRequest{Resources: banks[:]})
	if err != nil {
		w.t.Fatal(err)
	}
	for _, b := range begun.Branches {
		take := ""
		if owned || b.Resource == "bank_a" {
			take = "SET LOCAL ROLE " + pgx.Identifier{b.Owner.Role}.Sanitize() + ";"
		}
		conn, err := pgx.Connect(w.t.Context(), dsn(b.Resource, "app"))
		if err != nil {
			w.t.Fatal(err)
		}
		_, err = conn.Exec(w.t.Context(), fmt.Sprintf(
			`BEGIN; UPDATE acct SET bal = bal + 1; %s PREPARE TRANSACTION '%s'`, take, b.Name))
		if err := errors.Join(err, conn.Close(w.t.Context())); err != nil {
			w.t.Fatal(err)
		}
	}
	for _, sql := range between {
		w.run("postgres", sql)
	}
	r, err := w.Commit(w.t.Context(), txn.CommitRequest{ID: begun.ID})
	if err != nil {
		w.t.Fatal(err)
	}
	return r
}
