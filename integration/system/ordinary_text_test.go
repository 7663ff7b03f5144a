//go:build integration || soak

package system

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txn"
)

// ordinaryTexts are what customers are called, and what users type.
func ordinaryTexts() []string {
	return []string{
		`{"say": "\"O'Neil\"\n", "at": "C:\\x41\\101 $$ $1 %s"}`,
		"Grüße 1\u00a0000",
		"山田\u3000太郎",
		"می\u200cخواهم",
		"ශ්\u200dරී",
		"👨\u200d👩\u200d👧 ❤\ufe0f\u200d🔥",
		"🏴\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f",
		"\U0001fae9 \U0002ebf0",
	}
}

// TestOrdinaryTextsAreKept: labels, names and reasons are accepted, replayed after a crash, and
// shown as they were written.
func TestOrdinaryTextsAreKept(t *testing.T) {
	t.Parallel()
	r := newRig(t, rig.DatabaseConfig{Name: "db", Execute: true})
	p := startCoordinator(t, r)
	c := dialCoordinator(t, p)
	for _, text := range ordinaryTexts() {
		_, err := c.AcquireLock(t.Context(), txn.LockRequest{Name: text, Label: text,
			Session: "session " + text, TTL: time.Hour})
		if err != nil {
			t.Errorf("lock: %v", err)
		}
		runGavel(t, "exec", "--coordinator", p.GRPC, "--label", text, "db", "SELECT").
			wantOK(t, "COMMITTED")
		runGavel(t, "tx", "ls", "--finished", "--coordinator", p.GRPC, "--label", text).
			wantOK(t, text)
		b, err := c.Begin(t.Context(), txn.BeginRequest{Resources: []string{"db"}, Label: text,
			Timeout: time.Hour})
		if err != nil {
			t.Fatalf("label: %v", err)
		}
		if _, err := c.Begin(t.Context(), txn.BeginRequest{ID: b.ID, Part: text,
			Resources: []string{"db"}}); err != nil {
			t.Errorf("part: %v", err)
		}
		runGavel(t, "tx", "rollback", b.ID.String(), "--reason", text, "--coordinator",
			p.GRPC).wantOK(t)
	}
	must(t, p.Restart(t.Context()))
	c = dialCoordinator(t, p)
	locks := runGavel(t, "lock", "ls", "--coordinator", p.GRPC)
	audit := runGavel(t, "audit", "--coordinator", p.GRPC)
	held, err := c.Locks(t.Context(), "", "", 100)
	must(t, err)
	for _, text := range ordinaryTexts() {
		locks.wantOK(t, text)
		audit.wantOK(t, text)
		if !slices.ContainsFunc(held, func(l txn.Lock) bool {
			return l.Name == text && l.Label == text
		}) {
			t.Errorf("no lock %q among %v", text, held)
		}
	}
	page := p.Current().Get(t, "/console/audit")
	for _, text := range ordinaryTexts()[1:] {
		if !strings.Contains(page, text) {
			t.Errorf("the console lacks %q", text)
		}
	}
}
