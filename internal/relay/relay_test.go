package relay_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/relay"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// Each message arrives, those of a key in the order of their commits, and nothing stays in the
// table.
func TestMessagesArriveInOrder(t *testing.T) {
	w := newWorld(t)
	w.relay("*")
	var want []string
	for i := range 100 {
		want = append(want, fmt.Sprint(i))
		for _, key := range []string{"alice", "bob", ""} {
			w.write("paid", key, want[i])
		}
		w.write("other", "alice", want[i])
	}
	for _, lane := range []string{"paid/alice", "paid/bob", "other/alice"} {
		w.await(lane, strings.Join(want, " "))
	}
	testmain.Await(t, "an empty table", func() bool { return w.count("true") == 0 })
	if n := len(strings.Fields(w.received("paid/"))); n != 100 || w.copies > 0 {
		t.Errorf("%d messages without a key, %d copies", n, w.copies)
	}
}

// The relay loses its database after the broker has stored a message, and before the message is
// removed: it arrives again, with the same id, and nothing is lost or out of order.
func TestCrashBeforeRemovalRepeats(t *testing.T) {
	w := newWorld(t)
	killer := newWorldConn(t, w)
	var cut atomic.Bool
	w.answer = func(_, payload string) int {
		if payload == "b" && cut.CompareAndSwap(false, true) {
			killer(`SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity
				WHERE application_name = 'gavel relay' AND datname = current_database()`)
		}
		return http.StatusOK
	}
	for _, payload := range []string{"a", "b", "c", "d"} {
		w.write("paid", "alice", payload)
	}
	w.relay("paid")
	w.await("paid/alice", "a b c d")
	testmain.Await(t, "an empty table", func() bool { return w.count("true") == 0 })
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.copies == 0 {
		t.Error("no message arrived twice")
	}
}

// A message that fails holds up its key, and nothing else. It is sent when the broker takes it.
func TestFailureHoldsItsKey(t *testing.T) {
	w := newWorld(t)
	var well atomic.Bool
	w.answer = func(topic, payload string) int {
		if !well.Load() && (payload == "bad" || topic == "down") {
			return http.StatusServiceUnavailable
		}
		return http.StatusOK
	}
	for i := range 200 {
		w.write("down", "", fmt.Sprint(i))
	}
	for _, payload := range []string{"a", "bad", "c"} {
		w.write("paid", "alice", payload)
	}
	w.write("paid", "bob", "later")
	w.relay("paid", "down")
	w.await("paid/bob", "later")
	testmain.Await(t, "many attempts", func() bool {
		return w.count("attempts > 10 AND topic = 'paid'") == 1 // more than a refusal gets
	})
	w.await("paid/alice", "a")
	well.Store(true)
	w.await("paid/alice", "a bad c")
	testmain.Await(t, "an empty table", func() bool { return w.count("true") == 0 })
}

// A message that its broker refuses becomes a dead letter, and its successors are sent. It is sent
// again when an operator wants that.
func TestRefusedMessageIsDead(t *testing.T) {
	w := newWorld(t)
	var tries atomic.Int32
	var well atomic.Bool
	w.answer = func(_, payload string) int {
		if payload == "bad" && !well.Load() {
			tries.Add(1)
			return http.StatusBadRequest
		}
		return http.StatusOK
	}
	for _, payload := range []string{"a", "bad", "c", "bad", "e"} {
		w.write("paid", "alice", payload)
	}
	w.relay("*")
	w.await("paid/alice", "a c e")
	if n := tries.Load(); n != 16 {
		t.Errorf("%d attempts for two messages, want 8 each", n)
	}
	out, err := relay.List(t.Context(), "bank", w.db(), 10)
	if err != nil || len(out.Failed) != 2 || !out.Failed[0].Dead || out.Failed[0].Next != nil ||
		out.Failed[0].Error != "the server answered 400 Bad Request" || out.Topics[0].Dead != 2 {
		t.Fatalf("%+v, %v", out, err)
	}
	if n, err := relay.Drop(t.Context(), w.db(), []int64{out.Failed[0].ID}); n != 1 || err != nil {
		t.Errorf("dropped %d: %v", n, err)
	}
	well.Store(true)
	if n, err := relay.Retry(t.Context(), w.db(), nil); n != 1 || err != nil {
		t.Errorf("retried %d: %v", n, err)
	}
	w.await("paid/alice", "a c e bad")
}

// One of two relays sends, and the other one takes over. Messages of a topic without a broker wait.
func TestOneRelaySends(t *testing.T) {
	w := newWorld(t)
	first := w.relay("paid")
	w.write("else", "alice", "x")
	w.write("paid", "alice", "a")
	w.await("paid/alice", "a")
	w.relay("paid")
	testmain.Await(t, "a second relay", func() (both bool) {
		err := w.conn.QueryRow(t.Context(), `SELECT count(*) = 2 FROM pg_stat_activity
			WHERE application_name = 'gavel relay lease' AND datname = current_database()`).
			Scan(&both)
		return both && err == nil
	})
	holders := func() (n int) {
		err := w.conn.QueryRow(t.Context(), `SELECT count(*) FROM pg_locks l
			WHERE l.locktype = 'advisory' AND l.objid = 0 AND l.granted AND l.database =
				(SELECT oid FROM pg_database WHERE datname = current_database())`).Scan(&n)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	if n := holders(); n != 1 {
		t.Errorf("%d relays send", n)
	}
	if err := first.Close(); err != nil {
		t.Error(err)
	}
	w.write("paid", "alice", "b")
	w.await("paid/alice", "a b")
	if n := w.count("topic = 'else' AND attempts = 0"); n != 1 {
		t.Errorf("%d messages wait", n)
	}
}

// TestRemovalIsNoCommitForStrictReads: the relay's deletes are housekeeping. Autovacuum may commit
// at any moment, so one quiet round is enough.
func TestRemovalIsNoCommitForStrictReads(t *testing.T) {
	w := newWorldIn(t, rig.DatabaseConfig{Private: true})
	for range 5 {
		w.write("paid", "", "1")
		saw, err := pgbranch.See(t.Context(), w.conn.PgConn())
		if err != nil {
			t.Fatal(err)
		}
		r := w.relay("paid")
		testmain.Await(t, "the message is removed", func() bool { return w.count("true") == 0 })
		changed, err := pgbranch.CommittedSince(t.Context(), w.conn.PgConn(), saw)
		if err = errors.Join(err, r.Close()); err != nil {
			t.Fatal(err)
		}
		if !changed {
			return
		}
	}
	t.Error("the removal of a message counts as a commit")
}

// The relay has only the rights of its role, at a database with unusual defaults.
func TestTextArrivesAtAnyDefaults(t *testing.T) {
	t.Parallel()
	name := "latin_" + strings.ToLower(rand.Text())
	rig.Must(t, rig.SharedPostgres(t, 0).Exec(t.Context(), "postgres",
		"CREATE DATABASE "+name+" TEMPLATE template0 LOCALE 'C' ENCODING LATIN1"))
	w := newWorldIn(t, rig.DatabaseConfig{Database: name})
	w.exec(`INSERT INTO gavel.message (topic, key, payload) VALUES ('paid', U&'J\00FCrgen', 'a');
		DO $$BEGIN EXECUTE format('ALTER DATABASE %1$I SET default_transaction_read_only = on;
			ALTER DATABASE %1$I SET default_transaction_isolation = serializable',
			current_database()); END$$`)
	w.relay("*")
	w.await("paid/Jürgen", "a")
	testmain.Await(t, "an empty table", func() bool { return w.count("true") == 0 })
}
