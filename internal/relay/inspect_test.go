package relay_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/gavel-tx/gavel/internal/relay"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func (w *world) readBacklog(limits relay.Limits) relay.Backlog {
	w.t.Helper()
	b, err := relay.ReadBacklog(w.t.Context(), w.db(), limits)
	if err != nil {
		w.t.Fatal(err)
	}
	return b
}

// TestReadBacklogStopsAtItsLimits: the server reads far fewer rows than the table has, although its
// statistics call the table empty. Each number that is cut off is marked.
func TestReadBacklogStopsAtItsLimits(t *testing.T) {
	w := newWorld(t)
	w.exec("ALTER TABLE gavel.message SET (autovacuum_enabled = off); ANALYZE gavel.message")
	// Through the trigger, these rows would take seconds.
	w.exec(`ALTER TABLE gavel.message DISABLE TRIGGER place;
		INSERT INTO gavel.message (id, lane, topic, attempts, dead)
		SELECT i, i, CASE WHEN i = 90 THEN 'rare' WHEN i > 19995 THEN 'new' ELSE 'big' END,
			(i <= 10000)::int, CASE WHEN i <= 90 THEN now() END
		FROM generate_series(1, 20000) AS i`)

	b := w.readBacklog(relay.Limits{Topics: 5, Waiting: 200, Failed: 100, Listed: 3})
	got := ""
	for _, t := range b.Topics {
		got += fmt.Sprintln(t.Name, t.Waiting, t.MaxWaiting, t.Failing, t.Dead)
	}
	for _, f := range append(b.Dead, b.Failing...) {
		got += fmt.Sprint(f.ID, " ")
	}
	const want = "big 100 19905 10 89\nnew 5 5 0 0\nrare 0 0 0 1\n1 2 90 91 92 93 "
	if got != want || !b.HasMoreFailures || b.HasMoreTopics || b.HasRelay {
		t.Errorf("got %q, want %q: %+v", got, want, b)
	}
	var rows int
	testmain.Await(t, "the statistics of the ended session", func() bool {
		err := w.conn.QueryRow(t.Context(), `SELECT seq_tup_read + idx_tup_fetch
			FROM pg_stat_user_tables WHERE relname = 'message'`).Scan(&rows)
		return err == nil && rows > 0
	})
	if rows > 1000 {
		t.Errorf("the server has read %d rows", rows)
	}

	b = w.readBacklog(relay.Limits{Topics: 1, Waiting: 200, Failed: 100, Listed: 3})
	if !b.HasMoreTopics || len(b.Topics) != 2 || b.Topics[1].Dead != 1 {
		t.Errorf("with one topic: %+v", b)
	}
}

// TestChangeDeadNeedsApproval: a change whose audit entry is refused does not take effect.
func TestChangeDeadNeedsApproval(t *testing.T) {
	w := newWorld(t)
	w.fill("paid", "NULL", "x", 2)
	w.exec("UPDATE gavel.message SET attempts = 8, dead = now()")
	db := w.db()
	g, err := relay.FindDead(t.Context(), db, 1)
	if err != nil || g.Count != 2 {
		t.Fatalf("%+v, %v", g, err)
	}
	refusal := errors.New("the log is lost")
	for _, drop := range []bool{true, false} {
		change := relay.DeadChange{ID: 1, UUID: g.First.UUID, Drop: drop, Last: g.Last}
		_, err = relay.ChangeDead(t.Context(), db, change,
			func(string, int) error { return refusal })
		b := w.readBacklog(relay.Limits{Topics: 9, Waiting: 9, Failed: 9, Listed: 9})
		if !errors.Is(err, refusal) || len(b.Dead) != 2 {
			t.Errorf("changed without approval: %v, %+v", err, b)
		}
	}
}
