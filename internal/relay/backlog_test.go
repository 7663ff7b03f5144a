package relay_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/relay"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// failBad answers the payload "bad" with a status.
func failBad(status int) func(_, payload string) int {
	return func(_, payload string) int {
		if payload == "bad" {
			return status
		}
		return http.StatusOK
	}
}

func TestFailingKeysDoNotStarveOthers(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.answer = failBad(http.StatusInternalServerError)
	w.fill("paid", "'a' || i", "bad", 300)
	w.write("paid", "alice", "between")
	w.fill("paid", "'b' || i", "bad", 300)
	w.relay("*")
	w.await("paid/alice", "between")
	w.write("paid", "alice", "after")
	w.await("paid/alice", "between after")
}

// The backlog is longer than what the relay reads at first, or follows without a survey.
func TestBacklogOfAKeyDoesNotStarveOthers(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.relay("*")
	w.write("paid", "alice", "before")
	w.await("paid/alice", "before")
	w.fill("paid", "'hot'", "x", 60_000)
	w.write("paid", "alice", "after")
	w.await("paid/alice", "before after")
	if w.count("key = 'hot'") < 30_000 {
		t.Error("the message has waited for the backlog")
	}
}

// A transaction commits a low id after higher ones were sent. It may be prepared meanwhile.
func TestLateCommitKeepsItsPlace(t *testing.T) {
	t.Parallel()
	for _, prepare := range []bool{false, true} {
		w := newWorld(t)
		w.relay("*")
		late := newWorldConn(t, w)
		late("BEGIN; INSERT INTO gavel.message (topic, key, payload) VALUES ('paid', 'alice', 'a')")
		var sent []string
		commit := "COMMIT"
		// These turns would move a watermark that does not wait.
		for i := range 30 {
			if sent = append(sent, fmt.Sprint(i)); prepare && i == 15 {
				late("PREPARE TRANSACTION 'late'")
				commit = "COMMIT PREPARED 'late'"
			}
			w.write("paid", "bob", sent[i])
			w.exec("NOTIFY gavel_message")
			w.await("paid/bob", strings.Join(sent, " "))
		}
		late(commit)
		w.write("paid", "alice", "b")
		w.awaitPayload("paid/alice", "b")
		if got := w.received("paid/alice"); got != "a b" {
			t.Errorf("prepared %v: the messages arrived as %q", prepare, got)
		}
	}
}

// Writers with their own keys commit in any order, and some roll back.
func TestConcurrentWritersKeepTheirOrder(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.relay("*")
	const writers, each = 6, 150
	done := make(chan struct{})
	for key := range writers {
		run := newWorldConn(t, w)
		go func() {
			defer func() { done <- struct{}{} }()
			for i := range each {
				put := fmt.Sprintf(`BEGIN; INSERT INTO gavel.message (topic, key, payload)
					VALUES ('paid', '%d', '%d'); SELECT pg_sleep(%v);`, key, i,
					map[bool]float64{true: 0.12}[(i+7*key)%40 == 0])
				run(put + "ROLLBACK;" + put + "NOTIFY gavel_message; COMMIT")
			}
		}()
	}
	var want []string
	for i := range each {
		want = append(want, fmt.Sprint(i))
	}
	for range writers {
		<-done
	}
	testmain.Await(t, "an empty table", func() bool { return w.count("true") == 0 })
	for key := range writers {
		if got := w.received(fmt.Sprint("paid/", key)); got != strings.Join(want, " ") {
			t.Errorf("key %d: %s", key, got)
		}
	}
}

func TestIDsThatStartAgainAreFound(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.relay("*")
	w.fill("paid", "'bob'", "x", 500)
	testmain.Await(t, "an empty table", func() bool { return w.count("true") == 0 })
	w.exec("TRUNCATE gavel.message RESTART IDENTITY")
	w.write("paid", "alice", "a")
	w.exec("SELECT setval('gavel.message_id', 1000)")
	w.write("paid", "alice", "b")
	w.awaitPayload("paid/alice", "b")
	if got := w.received("paid/alice"); got != "a b" {
		t.Errorf("the messages arrived as %q", got)
	}
}

// More bytes wait than the relay holds at one time.
func TestLargeMessagesTakeTurns(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.fill("paid", "'k' || i % 20", strings.Repeat("x", 1_000_000), 50)
	w.relay("*")
	testmain.Await(t, "an empty table", func() bool { return w.count("true") == 0 })
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, payload := range w.ids {
		if len(payload) != 1_000_000 {
			t.Errorf("a payload has %d bytes", len(payload))
		}
	}
	if len(w.ids) != 50 {
		t.Errorf("%d messages arrived", len(w.ids))
	}
}

// A message waits as Retry-After asks, until an operator ends that by a command or by hand.
func TestRetryAfterIsKept(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	var well atomic.Bool
	w.retryAfter = "3000"
	w.answer = func(string, string) int {
		if !well.Load() {
			return http.StatusTooManyRequests
		}
		return http.StatusOK
	}
	w.write("paid", "alice", "a")
	w.write("paid", "bob", "a")
	w.write("paid", "bob", "b")
	w.relay("*")
	const asked = "attempts = 1 AND next > now() + interval '45 minutes'"
	testmain.Await(t, "two pauses", func() bool { return w.count(asked) == 2 })
	well.Store(true)
	w.exec("DELETE FROM gavel.message WHERE id = 2")
	w.await("paid/bob", "b")
	if w.count(asked) != 1 {
		t.Error("the server was asked before its time")
	}
	if n, err := relay.Retry(t.Context(), w.db(), []int64{1}); n != 1 || err != nil {
		t.Fatalf("retried %d: %v", n, err)
	}
	w.await("paid/alice", "a")
}

// The ids start again while a message is being sent. Its removal must not hit the new one.
func TestNewMessageWithTheSameIDIsKept(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	run := newWorldConn(t, w)
	w.answer = func(_, payload string) int {
		if payload == "old" {
			run(`TRUNCATE gavel.message RESTART IDENTITY;
				INSERT INTO gavel.message (topic, key, payload) VALUES ('paid', 'bob', 'new')`)
		}
		return http.StatusOK
	}
	w.write("paid", "bob", "old")
	w.relay("*")
	w.await("paid/bob", "old new")
}

// A receiver keeps large messages of one topic for as long as the test lasts.
func TestHangingTopicLeavesRoom(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	var hanging atomic.Int32
	w.answer = func(topic, _ string) int {
		if topic == "hangs" {
			hanging.Add(1)
			<-t.Context().Done()
		}
		return http.StatusOK
	}
	w.fill("hangs", "NULL", strings.Repeat("x", 1_000_000), 40)
	w.relay("*")
	testmain.Await(t, "a message that hangs", func() bool { return hanging.Load() > 0 })
	w.write("paid", "alice", "a")
	w.await("paid/alice", "a")
	if n := hanging.Load(); n > 24 {
		t.Errorf("one topic has taken %d MB", n)
	}
}

// newBenchmarkWorld uses a private server, because the shared servers run no autovacuum.
func newBenchmarkWorld(b *testing.B) *world {
	return newWorldIn(b, rig.DatabaseConfig{Private: true})
}

// BenchmarkBacklog reports the processor time of the relay's session at PostgreSQL, for a message.
// It sends the whole backlog.
func BenchmarkBacklog(b *testing.B) {
	for _, form := range []string{"paid", "*", "snapshot"} {
		for _, n := range []int{10_000, 1_000_000} {
			b.Run(fmt.Sprint(form, "/", n), func(b *testing.B) { drainBacklog(b, form, n) })
		}
	}
}

func drainBacklog(b *testing.B, form string, n int) {
	w := newBenchmarkWorld(b)
	var got atomic.Int64
	done := make(chan struct{})
	w.site.Config.Handler = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if got.Add(1) == int64(n) {
			close(done)
		}
	})
	w.fill("paid", "NULL", "x", n)
	w.exec("VACUUM ANALYZE gavel.message")
	if form == "snapshot" {
		newWorldConn(b, w)("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
		form = "*"
	}
	began := time.Now()
	w.relay(form)
	<-done
	b.ReportMetric(float64(n)/time.Since(began).Seconds(), "messages/s")
	b.ReportMetric(float64(readRelayTime(b, w.conn).Nanoseconds())/1000/float64(n), "µs/message")
}

// readRelayTime returns the processor time of the relay's session, as Linux counts it.
func readRelayTime(b *testing.B, conn *pgx.Conn) (spent time.Duration) {
	err := conn.QueryRow(context.Background(), `SELECT split_part(
		pg_read_file('/proc/' || pid || '/schedstat'), ' ', 1)::bigint FROM pg_stat_activity
		WHERE application_name = 'gavel relay' AND datname = current_database()`).
		Scan((*int64)(&spent))
	if err != nil {
		b.Fatal(err)
	}
	return spent
}

// BenchmarkFairness reports the time from the commit of a message to its arrival.
func BenchmarkFairness(b *testing.B) {
	for name, fill := range map[string]func(*world){
		"failing-keys": func(w *world) { w.fill("paid", "'k' || i", "bad", 300) },
		"hot-key":      func(w *world) { w.fill("paid", "'hot'", "x", 300_000) },
	} {
		b.Run(name, func(b *testing.B) {
			w := newBenchmarkWorld(b)
			w.firstPause, w.lastPause, w.answer = 0, 0, failBad(http.StatusInternalServerError)
			fill(w)
			w.write("paid", "alice", "a")
			b.ResetTimer()
			w.relay("*")
			w.await("paid/alice", "a")
			b.StopTimer()
		})
	}
}
