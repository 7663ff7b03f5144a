//go:build integration || soak

package libraries_test

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// write commits messages: the rows of a query for topic, key and payload.
func write(t *testing.T, query string, args ...any) {
	t.Helper()
	must(t, banktest.A.Exec(t.Context(), "postgres", `INSERT INTO gavel.message (topic, key, payload)
		SELECT topic, key, convert_to(payload, 'UTF8')
		FROM (`+fmt.Sprintf(query, args...)+`) AS m (topic, key, payload); NOTIFY gavel_message`))
}

// writeNumbers commits messages of one key, whose payloads are the numbers from first to last.
func writeNumbers(t *testing.T, topic string, first, last int) {
	t.Helper()
	write(t, "SELECT '%s', 'alice', i::text FROM generate_series(%d, %d) i", topic, first, last)
}

func countMessages(t *testing.T, where string) int {
	t.Helper()
	return banktest.Scan[int](t, banktest.A, "SELECT count(*) FROM gavel.message WHERE "+where)
}

func emptyOutbox(t *testing.T) {
	t.Helper()
	must(t, banktest.A.Exec(t.Context(), "postgres", "DELETE FROM gavel.message"))
}

// awaitSent waits for an empty outbox. No message may be refused on the way.
func awaitSent(t *testing.T) {
	t.Helper()
	testmain.Await(t, "an empty outbox", func() bool {
		checkNoRefusal(t)
		return countMessages(t, "true") == 0
	})
}

// awaitOutage waits for a failed attempt, which must be no refusal.
func awaitOutage(t *testing.T) {
	t.Helper()
	testmain.Await(t, "a failed attempt", func() bool { return countMessages(t, "attempts > 0") > 0 })
	checkNoRefusal(t)
}

func checkNoRefusal(t *testing.T) {
	t.Helper()
	if refusals := readRefusals(t); refusals != "" {
		t.Fatalf("refused: %s", refusals)
	}
}

// readRefusals returns the keys and errors of the refused messages.
func readRefusals(t *testing.T) string {
	t.Helper()
	return banktest.Scan[string](t, banktest.A, `SELECT coalesce(string_agg(
		concat(key, ': ', error), E'\n' ORDER BY id), '') FROM gavel.message WHERE refusals > 0`)
}

// awaitRefusals waits until n messages are left, and all of them are refused.
func awaitRefusals(t *testing.T, n int) string {
	t.Helper()
	testmain.Await(t, "only refused messages", func() bool {
		if countMessages(t, "refusals > 0") > n {
			t.Fatalf("more than %d are refused:\n%s", n, readRefusals(t))
		}
		return countMessages(t, "true") == n && countMessages(t, "refusals > 0") == n
	})
	return readRefusals(t)
}

// checkFirstCopies wants the numbers from 1 to n, in their order. Copies may be among them.
func checkFirstCopies(t *testing.T, payloads []string, n int) {
	t.Helper()
	seen := map[string]bool{}
	for _, payload := range payloads {
		if !seen[payload] && payload != fmt.Sprint(len(seen)+1) {
			t.Fatalf("%s came after %d: %v", payload, len(seen), payloads)
		}
		seen[payload] = true
	}
	if len(seen) != n {
		t.Errorf("%d of %d messages arrived: %v", len(seen), n, payloads)
	}
}

// A relay is stopped in the middle of a key's messages. Another sends the rest, and the first
// copies stay in order when the stopped one goes on.
func TestPausedRelayIsReplaced(t *testing.T) {
	emptyOutbox(t)
	site := newReceiver(t)
	paused := startRelay(t, site.URL)
	site.setHook(func(payload string) {
		if payload == "2" {
			site.hook = nil
			if err := paused.Signal(syscall.SIGSTOP); err != nil {
				t.Error(err)
			}
		}
	})
	defer func() { _ = paused.Signal(syscall.SIGCONT) }()
	writeNumbers(t, topic, 1, 10)
	testmain.Await(t, "the pause", func() bool { return len(site.received()) >= 2 })
	second := startRelay(t, site.URL)
	awaitSent(t)
	writeNumbers(t, topic, 11, 200)
	must(t, paused.Signal(syscall.SIGCONT))
	awaitSent(t)
	second.end(syscall.SIGTERM)
	writeNumbers(t, topic, 201, 210)
	awaitSent(t)
	checkFirstCopies(t, site.received(), 210)
}
