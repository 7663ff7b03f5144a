//go:build integration || soak

package mysql_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/login"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/txn"
)

// TestTwoConnectionsSufficeThroughARotation uses accounts with a limit of two connections.
func TestTwoConnectionsSufficeThroughARotation(t *testing.T) {
	root := connect(t, srv, "root", "bank")
	var user atomic.Value
	rotate := func(name string) {
		root.run("CREATE USER " + name + "@localhost WITH MAX_USER_CONNECTIONS 2")
		root.run("GRANT SELECT ON bank.* TO " + name + "@localhost")
		for _, grant := range xabranch.FinishGrants(name + "@localhost") {
			root.run(grant)
		}
		user.Store(name)
	}
	rotate("v1")
	c := config(srv)
	c.Credentials = login.Func(func(context.Context) (login.Credentials, error) {
		return login.Credentials{DSN: srv.DSN(user.Load().(string), "bank")}, nil
	})
	r, f := openResource(t, c), newFence()
	commit := func() {
		branches := make([]participant.Branch, 12)
		for i := range branches {
			branches[i] = prepared(t, srv, "bank")
		}
		findings, err := r.Commit(t.Context(), f, branches)
		if err != nil || findings[0].Standing != txn.StandingCommitted {
			t.Fatalf("the branches stay prepared: %+v, %v", findings, err)
		}
	}
	commit()
	rotate("v2")
	defer root.run("DROP USER v2@localhost")
	root.run("DROP USER v1@localhost")
	l, err := r.List(t.Context(), f)
	if err != nil || l.Connections.Limit == 0 || l.Connections.Needed == 0 {
		t.Fatalf("the listing after the rotation: %+v, %v", l, err)
	}
	commit()
}

// newFinisher creates an account for the adapter, with a limit of 20 connections.
func newFinisher(t *testing.T, root *session, user string) mysql.Config {
	account := user + "@localhost"
	root.run("CREATE USER " + account + " WITH MAX_USER_CONNECTIONS 20")
	t.Cleanup(func() { root.run("DROP USER " + account) })
	root.run("GRANT SELECT ON bank.* TO " + account)
	for _, grant := range xabranch.FinishGrants(account) {
		root.run(grant)
	}
	c := config(srv)
	c.DSN = srv.DSN(user, "bank")
	return c
}

func TestStandbyCommitsOnSpareConnections(t *testing.T) {
	root := connect(t, srv, "root", "bank")
	c := newFinisher(t, root, "standby")
	r, err := mysql.New(c)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := r.OpenSpares(t.Context()); err != nil {
		t.Fatal(err)
	}
	for range 18 {
		connect(t, srv, "standby", "bank")
	}
	if other, err := mysql.Open(t.Context(), c); err == nil {
		other.Close()
		t.Fatal("the account has a free connection")
	}
	b := prepared(t, srv, "bank")
	if _, err := r.Describe(t.Context()); err != nil {
		t.Error(err)
	}
	findings, err := r.Commit(t.Context(), newFence(), []participant.Branch{b})
	if err != nil || findings[0].Standing != txn.StandingCommitted {
		t.Fatalf("the branch stays prepared: %+v, %v", findings, err)
	}
}
