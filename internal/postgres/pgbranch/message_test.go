package pgbranch_test

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/txn"
)

// outboxed makes a database that is set up for messages.
func outboxed(t *testing.T) string {
	t.Helper()
	database := testdb.NewDatabase(t, srv)
	openDatabase(t, srv, database, "postgres").run(
		strings.Join(pgbranch.OutboxSchema("resolver", "app"), ";"))
	return database
}

// For each key, the ids of messages are in the order of the commits, at every isolation level. The
// second transaction wants to write while the first one is open, and the first one writes again.
// Transactions with other keys, or without one, do not wait.
func TestMessagesOfAKeyAreInCommitOrder(t *testing.T) {
	database := outboxed(t)
	for _, level := range []string{"READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"} {
		first := openDatabase(t, srv, database, "app")
		second := openDatabase(t, srv, database, "app")
		watcher := openDatabase(t, srv, database, "postgres")
		watcher.run("TRUNCATE gavel.message")
		first.run("BEGIN ISOLATION LEVEL " + level + `;
			INSERT INTO gavel.message (topic, key, payload)
				VALUES ('t', 'k', 'a'), ('t', 'l', 'a')`)
		ended := make(chan error)
		go func() {
			ended <- second.try("BEGIN ISOLATION LEVEL " + level + `; SELECT;
				INSERT INTO gavel.message (topic, key, payload)
					VALUES ('t', 'm', 'c'), ('t', 'k', 'c'); COMMIT`)
		}()
		awaitWait(watcher, second.PID(), "advisory")
		other := openDatabase(t, srv, database, "app")
		other.run(`INSERT INTO gavel.message (topic, key, payload)
			VALUES ('t', 'x', 'other'), ('u', 'k', 'other'), ('t', NULL, 'other')`)
		first.run(`INSERT INTO gavel.message (topic, key, payload) VALUES ('t', 'k', 'b')`)
		name := newName()
		if v := first.prepare(name); v.Vote != txn.VoteYes {
			t.Fatalf("vote %v: %s", v.Vote, v.Reason)
		}
		awaitWait(watcher, second.PID(), "advisory") // it waits for the prepared branch, too
		if v := first.finish(name, true); v.Err != nil {
			t.Fatal(v.Err)
		}
		if err := <-ended; err != nil {
			t.Fatal(err)
		}
		got := watcher.run(`SELECT string_agg(convert_from(payload, 'UTF8'), '' ORDER BY id)
			FROM gavel.message WHERE topic = 't' AND key = 'k'`)
		if got != "abc" {
			t.Errorf("%s: the messages are in the order %q, and their commits were abc", level, got)
		}
	}
}

// An application can write messages, and nothing that would change their order or hide them.
func TestApplicationsOnlyWriteMessages(t *testing.T) {
	database := outboxed(t)
	app := openDatabase(t, srv, database, "app")
	app.run(`INSERT INTO gavel.message (topic, headers) VALUES ('t', '{"a": "b"}')`)
	for _, sql := range []string{
		"INSERT INTO gavel.message (id, topic) VALUES (1, 't')",
		"INSERT INTO gavel.message (topic, dead) VALUES ('t', now())",
		"SELECT setval('gavel.message_id', 1)", "SELECT id FROM gavel.message",
		"DELETE FROM gavel.message", "DELETE FROM gavel.received",
		"INSERT INTO gavel.message (topic) VALUES ('a b')",
		"INSERT INTO gavel.message (topic, key) VALUES ('t', '')",
		`INSERT INTO gavel.message (topic, headers) VALUES ('t', '{"a": 1}')`,
		"INSERT INTO gavel.message (topic, payload) SELECT 't', " +
			"convert_to(repeat('x', 1000001), 'UTF8')",
	} {
		if err := app.try(sql); err == nil {
			t.Errorf("%s: it was not refused", sql)
		}
	}
}

// Only ids that are old enough are forgotten.
func TestReceivedMessagesAreForgotten(t *testing.T) {
	database := outboxed(t)
	s := openDatabase(t, srv, database, "postgres")
	s.run(`INSERT INTO gavel.received SELECT 'c', i::text, now() - interval '8 days 1 minute'
		FROM generate_series(1, 10001) i;
		INSERT INTO gavel.received VALUES ('c', 'young', now() - interval '7 days 23 hours')`)
	resolver := openDatabase(t, srv, database, "resolver")
	for _, want := range []bool{true, false} {
		more, err := pgbranch.Forget(t.Context(), resolver.PgConn)
		if err != nil || more != want {
			t.Fatalf("more %v, %v", more, err)
		}
	}
	if left := s.run("SELECT string_agg(message, ' ') FROM gavel.received"); left != "young" {
		t.Errorf("left: %s", left)
	}
}
