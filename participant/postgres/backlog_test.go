package postgres_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant"
)

const codeQueryCanceled = "57014"

func TestBacklogHasWaitingAndDeadMessagesOfEachTopic(t *testing.T) {
	connect(t, srv, "postgres").run("CREATE DATABASE backlog")
	conn, err := pgconn.Connect(t.Context(), srv.DSN("backlog"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(context.Background())
	admin := &session{PgConn: conn, t: t}
	c := config(srv)
	c.DSN = srv.DSN("backlog") + "&user=gavel"
	r := openResource(t, c)
	if all, err := r.Backlog(t.Context()); err != nil || len(all) > 0 {
		t.Errorf("without an outbox: %v, %v", all, err)
	}
	admin.run(strings.Join(pgbranch.OutboxSchema("gavel"), ";"))
	admin.run(`INSERT INTO gavel.message (topic, written)
			SELECT unnest(ARRAY['a', 'a', 'a', 'b']), now() - interval '2 hours';
		UPDATE gavel.message SET attempts = 8, dead = now() - interval '1 hour' WHERE id > 2;
		INSERT INTO gavel.message (topic) SELECT 't' || n FROM generate_series(1, 200) n`)
	all, err := r.Backlog(t.Context())
	for pgbranch.SQLState(err) == codeQueryCanceled { // The machine has stalled.
		all, err = r.Backlog(t.Context())
	}
	if err != nil || len(all) != participant.MaxBacklogTopics {
		t.Fatalf("%d topics, %v", len(all), err)
	}
	for i, want := range []string{"a 2 1 2 1", "b 0 1 0 1"} {
		b := all[i]
		if got := fmt.Sprintf("%s %d %d %d %d", b.Topic, b.Waiting, b.Dead, b.Oldest/time.Hour,
			b.DeadFor/time.Hour); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	admin.run("BEGIN; LOCK gavel.message")
	if _, err := r.Backlog(t.Context()); pgbranch.SQLState(err) != codeQueryCanceled {
		t.Errorf("the server does not end a wait for the table: %v", err)
	}
	admin.run("ROLLBACK")
	admin.run("REVOKE SELECT ON gavel.message FROM gavel")
	if all, err := r.Backlog(t.Context()); err == nil {
		t.Errorf("an outbox that cannot be read has %v", all)
	}
}
