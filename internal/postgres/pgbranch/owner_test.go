package pgbranch_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// cast is three roles of a test's own: that of the application, the one that finishes branches, and
// a NOLOGIN role that may own them. Their names need quotes.
type cast struct {
	t                    *testing.T
	admin                *session
	app, finisher, owner string
}

func newCast(t *testing.T) *cast {
	t.Helper()
	n := lastSeq.Add(1)
	c := &cast{t: t, admin: open(t, srv, "postgres"), app: fmt.Sprintf(`a"pp\%d`, n),
		finisher: fmt.Sprintf(`gavel'$3-%d`, n), owner: fmt.Sprintf(`Owner\'%d`, n)}
	c.run("CREATE ROLE %s LOGIN; CREATE ROLE %s LOGIN; CREATE ROLE %s NOLOGIN; "+
		"GRANT ALL ON acct TO %[1]s", c.app, c.finisher, c.owner)
	return c
}

// run executes SQL in which %s stand for roles.
func (c *cast) run(sql string, roles ...string) {
	c.t.Helper()
	quoted := make([]any, len(roles))
	for i, r := range roles {
		quoted[i] = pgbranch.QuoteIdentifier(r)
	}
	c.admin.run(fmt.Sprintf(sql, quoted...))
}

// finishes wants a prepared branch to be of an owner, and the finisher to be able to end it.
func (c *cast) finishes(name txn.Name, owner string) {
	c.t.Helper()
	got := c.admin.run("SELECT owner FROM pg_prepared_xacts WHERE gid = '" + name.String() + "'")
	if got != owner {
		c.t.Errorf("the branch is of role %q, want %q", got, owner)
	}
	f := pgbranch.Finish(c.t.Context(), open(c.t, srv, c.finisher).PgConn, owner, true,
		[]txn.Name{name})[0]
	if f.Result != pgbranch.FinishDone {
		c.t.Errorf("finish as %s: %v (%v)", owner, f.Result, f.Err)
	}
}

// ownerCases are the ways in which the roles may stand to each other.
func ownerCases(c *cast) map[string]ownerCase {
	named := pgbranch.PrepareOptions{Owner: txn.Owner{Role: c.owner, Finisher: c.finisher}}
	unnamed := pgbranch.PrepareOptions{Owner: txn.Owner{Finisher: c.finisher}}
	ordered := pgbranch.PrepareOptions{OwnerRole: c.owner, Owner: txn.Owner{Finisher: c.finisher}}
	return map[string]ownerCase{
		"both are members": {options: named, owner: c.owner,
			set: func() { c.run("GRANT %s TO %s, %s", c.owner, c.app, c.finisher) }},
		"both are members of what the application names": {options: ordered, owner: c.owner,
			set: func() { c.run("GRANT %s TO %s, %s", c.owner, c.app, c.finisher) }},
		"a superuser finishes": {options: named, owner: c.app,
			set: func() { c.run("ALTER ROLE %s SUPERUSER", c.finisher) }},
		"the finisher is a member of the application's role": {options: named, owner: c.app,
			set: func() { c.run("GRANT %s TO %s", c.app, c.finisher) }},
		"no owner role is needed": {options: unnamed, owner: c.app,
			set: func() { c.run("GRANT %s TO %s", c.app, c.finisher) }},
		"the application finishes its own": {owner: c.app,
			options: pgbranch.PrepareOptions{Owner: txn.Owner{Finisher: c.app}}},
		"nothing is known": {owner: c.app},

		"the application is no member": {options: named, owner: c.owner, wants: c.app,
			set: func() { c.run("GRANT %s TO %s", c.owner, c.finisher) }},
		"the finisher is no member": {options: named, owner: c.owner, wants: c.finisher,
			set: func() { c.run("GRANT %s TO %s", c.owner, c.app) }},
		"the finisher is no member of what the application names": {options: ordered,
			owner: c.owner, wants: c.finisher,
			set: func() { c.run("GRANT %s TO %s; GRANT %s TO %[2]s", c.owner, c.app, c.finisher) }},
		"neither is a member": {options: named, owner: c.owner, wants: c.app + " and role "},
		"no owner role, and the finisher is no member": {options: unnamed, owner: c.app,
			wants: c.finisher},
		"the owner does not exist": {owner: c.owner + "!", wants: "does not exist",
			options: pgbranch.PrepareOptions{OwnerRole: c.owner + "!",
				Owner: txn.Owner{Finisher: c.finisher}}},
	}
}

type ownerCase struct {
	set     func()
	options pgbranch.PrepareOptions
	// owner is who the branch belongs to, in the end.
	owner string
	// wants is what the refusal says before that, if there is one.
	wants string
}

// A Yes is a promise that the branch can be committed. PostgreSQL lets nobody but the owner of a
// prepared transaction, or a superuser, do so.
func TestYesOnlyIfTheFinisherCanFinish(t *testing.T) {
	bothWays(t, func(t *testing.T, open func(string) *session) {
		for name := range ownerCases(&cast{}) {
			t.Run(name, func(t *testing.T) { testOwner(t, open, name, false) })
			t.Run("marked, "+name, func(t *testing.T) { testOwner(t, open, name, true) })
		}
	})
}

func testOwner(t *testing.T, open func(string) *session, name string, isMarked bool) {
	cast := newCast(t)
	c := ownerCases(cast)[name]
	if c.set != nil {
		c.set()
	}
	app := open(cast.app)
	prepare := func(name txn.Name) pgbranch.Verdict {
		o := c.options
		if isMarked {
			var err error
			if o.Mark, err = pgbranch.MarkTransaction(t.Context(), app.PgConn, false); err != nil {
				t.Fatal(err)
			}
		}
		return app.prepareWith(name, o)
	}
	if c.wants != "" {
		app.write()
		refused := newName()
		v := prepare(refused)
		rollbackLater(t, refused)
		if v.Vote != txn.VoteNo || !errors.Is(v.Err, pgbranch.ErrOwner) ||
			!strings.Contains(v.Reason, c.wants) || !v.Evidence.IsZero() {
			t.Fatalf("vote %v, %q (%v), want a No about %q", v.Vote, v.Reason, v.Err, c.wants)
		}
		if app.TxStatus() != 'I' || app.listed(refused) {
			t.Errorf("transaction status %c, listed %v", app.TxStatus(), app.listed(refused))
		}
		if err := pgbranch.Ownable(t.Context(), app.PgConn, c.options); err == nil ||
			!strings.HasSuffix(v.Reason, strings.TrimPrefix(err.Error(), "pgbranch: ")) {
			t.Errorf("asked before, it says %v", err)
		}
		cast.admin.run(pasted(t, v.Reason))
	}
	if err := pgbranch.Ownable(t.Context(), app.PgConn, c.options); err != nil {
		t.Error(err)
	}
	app.write()
	branch := newName()
	if v := prepare(branch); v.Vote != txn.VoteYes {
		t.Fatalf("vote %v: %s (%v)", v.Vote, v.Reason, v.Err)
	}
	if c.options.Owner.Finisher == "" {
		rollbackLater(t, branch)
		return
	}
	cast.finisher = c.options.Owner.Finisher
	cast.finishes(branch, c.owner)
	if user := app.run("SELECT current_user"); user != cast.app {
		t.Errorf("the session is now %s", user)
	}
}

// pasted is what a refusal says is to be run.
func pasted(t *testing.T, reason string) string {
	t.Helper()
	_, sql, ok := strings.Cut(reason, "run: ")
	if end := strings.LastIndex(sql, ";"); ok && end > 0 {
		return sql[:end]
	}
	t.Fatalf("nothing to run in %q", reason)
	return ""
}

// A grant counts as it stands when the branch is prepared, and not when its connection was made or
// its transaction began.
func TestGrantLostMeanwhileIsNo(t *testing.T) {
	bothWays(t, func(t *testing.T, open func(string) *session) {
		for _, named := range []bool{true, false} {
			c := newCast(t)
			o, role := pgbranch.PrepareOptions{Owner: txn.Owner{Finisher: c.finisher}}, c.app
			if named {
				o.Owner.Role, role = c.owner, c.owner
				c.run("GRANT %s TO %s", role, c.app)
			}
			c.run("GRANT %s TO %s", role, c.finisher)
			app := open(c.app)
			for range 2 {
				app.write()
				name := newName()
				if v := app.prepareWith(name, o); v.Vote != txn.VoteYes {
					t.Fatalf("vote %v: %s", v.Vote, v.Reason)
				}
				c.finishes(name, role)
			}
			app.write()
			c.run("REVOKE %s FROM %s", role, c.finisher)
			v := app.prepareWith(newName(), o)
			if v.Vote != txn.VoteNo || !errors.Is(v.Err, pgbranch.ErrOwner) {
				t.Errorf("%s revoked within the transaction: vote %v, %v", role, v.Vote, v.Err)
			}
		}
	})
}

// A transaction that has taken another role would leave its branch to that one. A superuser can
// take any, and those who may become that superuser cannot do so in one step.
func TestRoleTakenByTheTransactionIsJudged(t *testing.T) {
	bothWays(t, func(t *testing.T, open func(string) *session) {
		c := newCast(t)
		c.app = "postgres"
		c.run("GRANT %s TO %s", c.app, c.finisher)
		defer c.run("REVOKE %s FROM %s", c.app, c.finisher)
		app := open(c.app)
		app.write()
		app.run("SET LOCAL ROLE " + pgbranch.QuoteIdentifier(c.owner))
		v := app.prepareWith(newName(), pgbranch.PrepareOptions{
			Owner: txn.Owner{Finisher: c.finisher}})
		if v.Vote != txn.VoteNo || !errors.Is(v.Err, pgbranch.ErrOwner) ||
			!strings.Contains(v.Reason, "SET ROLE") {
			t.Errorf("vote %v: %s (%v)", v.Vote, v.Reason, v.Err)
		}
	})
}
