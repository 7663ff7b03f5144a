//go:build integration || soak

package text_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client/remote"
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
	log := newLog(t)
	start := func() (*process, *remote.Client) {
		return startCoordinator(t, log, database("gavel"), database("app"))
	}
	p, c := start()
	for _, text := range ordinaryTexts() {
		_, err := c.AcquireLock(t.Context(), txn.LockRequest{Name: text, Label: text,
			Session: "session " + text, TTL: time.Hour})
		if err != nil {
			t.Errorf("lock: %v", err)
		}
		gavel(t, nil, "exec", "--coordinator", p.grpc, "--label", text, "db", "SELECT").
			want(t, "COMMITTED")
		gavel(t, nil, "tx", "ls", "--finished", "--coordinator", p.grpc, "--label", text).
			want(t, text)
		b, err := c.Begin(t.Context(), txn.BeginRequest{Resources: []string{"db"}, Label: text,
			Timeout: time.Hour})
		if err != nil {
			t.Fatalf("label: %v", err)
		}
		if _, err := c.Begin(t.Context(), txn.BeginRequest{ID: b.ID, Part: text,
			Resources: []string{"db"}}); err != nil {
			t.Errorf("part: %v", err)
		}
		gavel(t, nil, "tx", "rollback", b.ID.String(), "--reason", text, "--coordinator",
			p.grpc).want(t, "")
	}
	p.Kill()
	p, c = start()
	locks := gavel(t, nil, "lock", "ls", "--coordinator", p.grpc)
	audit := gavel(t, nil, "audit", "--coordinator", p.grpc)
	held, err := c.Locks(t.Context(), "", "", 100)
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range ordinaryTexts() {
		locks.want(t, text)
		audit.want(t, text)
		if !slices.ContainsFunc(held, func(l txn.Lock) bool {
			return l.Name == text && l.Label == text
		}) {
			t.Errorf("no lock %q among %v", text, held)
		}
	}
	r, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+p.http+"/console/audit",
		nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Close = true
	_, page := fetch(t, http.DefaultClient, r)
	for _, text := range ordinaryTexts()[1:] {
		if !strings.Contains(page, text) {
			t.Errorf("the console lacks %q", text)
		}
	}
}

// want fails the test unless the command has succeeded, and has printed the text.
func (r result) want(t *testing.T, text string) {
	t.Helper()
	if r.code != 0 || !strings.Contains(r.out, text) {
		t.Errorf("want %q: exit code %d\n%s%s", text, r.code, r.out, r.err)
	}
}

func newLog(t *testing.T) string {
	t.Helper()
	log := t.TempDir() + "/log"
	gavel(t, nil, "log", "init", log).want(t, "")
	return log
}

// startCoordinator returns when the resource db, which runs SQL of clients, is registered.
func startCoordinator(t *testing.T, log, resource, execute string) (*process, *remote.Client) {
	t.Helper()
	p := serve(t, false, []string{"DB=" + resource + "&gavel_owner_role=gavel_owner",
		"APP=" + execute}, "coordinator", "--data", log, "--resource", "db=env:DB",
		"--execute", "db=env:APP")
	c, err := remote.Dial(p.grpc, remote.WithInsecure())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if c.Close(); t.Failed() {
			t.Log(p.log)
		}
	})
	await(t, "the resource is registered", func() bool {
		b, err := c.Begin(t.Context(), txn.BeginRequest{Resources: []string{"db"}})
		if err == nil {
			_, err = c.Rollback(t.Context(), b.ID, "")
		}
		if err != nil && txn.ReasonOf(err) != txn.ReasonNotReady {
			t.Fatal(err)
		}
		return err == nil
	})
	return p, c
}
