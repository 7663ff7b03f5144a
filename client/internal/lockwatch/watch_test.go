package lockwatch

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/txn"
)

// TestWatchKnowsIdleLimit: the limit is named if it was exceeded before the first error, and only
// then.
func TestWatchKnowsIdleLimit(t *testing.T) {
	const limit = 30 * time.Second
	broken := errors.New("broken pipe")
	ended := &pgconn.PgError{Code: sqlStateIdleTimeout}
	for name, tc := range map[string]struct {
		pause time.Duration
		err   error
		want  bool
	}{
		"the server says so":           {limit - time.Millisecond, ended, true},
		"a limit of the application":   {time.Second, ended, false},
		"nothing arrives":              {limit, broken, true},
		"the session was lost earlier": {limit - time.Millisecond, broken, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := Watch{Idle: limit}
				w.Begin()
				w.End()
				w.Note(nil)
				time.Sleep(tc.pause)
				w.Begin()
				w.End()
				w.Note(tc.err)
				// What follows is not the reason.
				time.Sleep(2 * limit)
				w.Begin()
				e := w.Explain(client.Ending{Standing: txn.StandingRolledBack, Err: tc.err})
				if got := strings.Contains(e.Reason, "idle for longer than 30s"); got != tc.want {
					t.Errorf("reason %q", e.Reason)
				}
				if again := w.Explain(e); again.Reason != e.Reason {
					t.Errorf("told twice: %q", again.Reason)
				}
			})
		})
	}
}

// TestWatchKnowsWhyIdle: the session was idle for too long because the transaction was in its own
// way, for which no limit is high enough.
func TestWatchKnowsWhyIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := Watch{Idle: time.Second}
		w.Begin()
		w.End()
		w.setPeerWait(holder{"the other branch waited", true})
		time.Sleep(time.Minute)
		w.Begin()
		w.Note(&pgconn.PgError{Code: sqlStateIdleTimeout})
		if r := w.Advise(client.Review{}); r.Advice != "the other branch waited" || !r.Entangled {
			t.Errorf("%+v", r)
		}
	})
}

// TestWatchExplainsEnd: after the last statement only the end of the branch can find out.
func TestWatchExplainsEnd(t *testing.T) {
	const lostAnswer = "the answer to COMMIT was lost"
	synctest.Test(t, func(t *testing.T) {
		w := Watch{Idle: time.Second}
		w.Begin()
		w.End()
		time.Sleep(time.Minute)
		w.Begin()
		e := w.Explain(client.Ending{Reason: lostAnswer, Err: errors.New("connection reset")})
		if !strings.HasPrefix(e.Reason, lostAnswer+": ") ||
			!strings.Contains(e.Reason, "client.Timeout") {
			t.Errorf("reason %q", e.Reason)
		}
		if e := w.Explain(client.Ending{Standing: txn.StandingCommitted}); e.Reason != "" {
			t.Errorf("a success has the reason %q", e.Reason)
		}
	})
}

// TestWatchKnowsIdleBeforeSeveralSteps: a plain COMMIT of pgxtx first sends what is queued.
func TestWatchKnowsIdleBeforeSeveralSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := Watch{Idle: time.Second}
		w.Begin()
		w.End()
		time.Sleep(time.Minute)
		w.Begin()
		w.Begin()
		e := w.Explain(client.Ending{Err: errors.New("connection reset")})
		if !strings.Contains(e.Reason, "client.Timeout") {
			t.Errorf("reason %q", e.Reason)
		}
	})
}
