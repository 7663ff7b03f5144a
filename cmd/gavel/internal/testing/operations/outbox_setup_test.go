//go:build integration || soak

package operations_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestSetupSeparatesRoles: what the application writes is sent by the adapter's role, and an
// application may neither read nor remove what is to be sent.
func TestSetupSeparatesRoles(t *testing.T) {
	testdb.CreateDatabase(t, srv, "news")
	t.Setenv("A", srv.TCPDSN("news"))
	line := []string{"init", "outbox", "--resource", "a=env:A", "--role", "gavel", "--application",
		"the app"}
	testdb.Exec(t, srv, "news", clitest.Run(t, line...).Want(t, exit.OK).Out)
	for range 2 {
		clitest.Run(t, append(line, "--apply")...).Want(t, exit.OK, "set up for gavel, the app")
	}
	testdb.Exec(t, srv, "news", `SET ROLE "the app";
		INSERT INTO gavel.outbox (topic, payload) VALUES ('jobs', 'one');
		SELECT gavel.pg_notify('jobs', 'two')`)
	for _, forbidden := range []string{"SELECT topic FROM gavel.outbox",
		"DELETE FROM gavel.outbox"} {
		if srv.Exec(t.Context(), "news", `SET ROLE "the app"; `+forbidden) == nil {
			t.Errorf("the application may run %s", forbidden)
		}
	}
	conn, err := pgx.Connect(t.Context(), srv.DSN("news")+"&user=gavel")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(context.Background())
	if _, err := conn.Exec(t.Context(), "LISTEN jobs"); err != nil {
		t.Fatal(err)
	}
	sender, err := pgconn.Connect(t.Context(), srv.DSN("news")+"&user=gavel")
	if err != nil {
		t.Fatal(err)
	}
	defer sender.Close(context.Background())
	if err := pgbranch.Deliver(t.Context(), sender); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"one", "two"} {
		limited, cancel := context.WithTimeout(t.Context(), testmain.Timeout)
		defer cancel()
		if got, err := conn.WaitForNotification(limited); err != nil || got.Payload != want {
			t.Fatalf("notified of %v, %v, want %s", got, err, want)
		}
	}
}
