//go:build integration || soak

package console_test

import (
	"fmt"
	"html"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/txn"
)

// TestLocksPageShowsHoldersAndQueues: the page names holders and waiters but not their sessions,
// and leads from each page of names to the next.
func TestLocksPageShowsHoldersAndQueues(t *testing.T) {
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t))
	v := visitor{t: t, addr: s.HTTP}
	v.await("/console/locks", "No lock is held")
	holdLock(t, s, "report "+markup, "web-1 "+markup, "web-2", "web-3")

	c, err := remote.Dial(s.GRPC)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	begun, err := c.Begin(t.Context(), txn.BeginRequest{Label: "import", Timeout: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	for i := range 51 {
		lock := txn.LockRequest{Name: fmt.Sprintf("a&b-%02d", i), ID: begun.ID}
		if _, err := c.AcquireLock(t.Context(), lock); err != nil {
			t.Fatal(err)
		}
	}

	r := v.await("/console/locks?waiting=1", "52 held 2 waiting", "held by web-1 "+markup,
		"lease ends in", "2 waiting web-2 has waited for", "web-3 has waited for")
	if strings.Contains(r.text, "a&b") {
		t.Error("a lock without a queue is listed:", r.text)
	}
	r = v.await("/console/locks?prefix=a%26b", "a&b-49", "until the transaction ends")
	if !strings.Contains(r.body, "/console/transactions/"+begun.ID.String()) {
		t.Error("no link leads to the holder:", r.body)
	}
	next := regexp.MustCompile(`rel="next" href="([^"]*)"`).FindStringSubmatch(r.body)
	if next == nil || strings.Contains(r.text, "a&b-50") {
		t.Fatal("the page has no end:", r.text)
	}
	r = v.await(html.UnescapeString(next[1]), "a&b-50")
	if strings.Contains(r.text, "a&b-49") || strings.Contains(r.text, "report") {
		t.Error("the second page:", r.text)
	}
	v.await("/console/locks?prefix=nothing", "No lock matches")
	if _, err := c.Rollback(t.Context(), begun.ID, "done"); err != nil {
		t.Error(err)
	}
}
