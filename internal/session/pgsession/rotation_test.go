//go:build integration || soak

package pgsession_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/internal/session"
	"github.com/gavel-tx/gavel/internal/session/pgsession"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/login"
	"github.com/gavel-tx/gavel/txn"
)

func TestSessionsOfADroppedLoginAreReplaced(t *testing.T) {
	testdb.Exec(t, srv, "postgres", "CREATE ROLE v1 LOGIN IN ROLE app")
	var isRotated, hasReconnected atomic.Bool
	db, err := pgsession.New(pgsession.Config{DSN: dsn("v1"), MaxSessions: 1,
		Credentials: login.Func(func(context.Context) (c login.Credentials, _ error) {
			if isRotated.Load() {
				hasReconnected.Store(true)
				c.DSN = dsn("app")
			}
			return c, nil
		})})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	// The pool has two connections, so it connects again only after it has closed one.
	useBoth := func() bool {
		for seq := range txn.Seq(2) {
			conn, err := db.Open(t.Context(), txn.Name{Log: 1, Seq: seq + 1, Branch: 1},
				session.Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Rollback(t.Context())
		}
		return hasReconnected.Load()
	}
	useBoth()
	isRotated.Store(true)
	testdb.Exec(t, srv, "postgres", "DROP ROLE v1")
	testmain.Await(t, "a connection with the new login", useBoth)
}
