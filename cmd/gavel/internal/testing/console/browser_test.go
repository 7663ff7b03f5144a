//go:build integration || soak

package console_test

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	"github.com/gavel-tx/gavel/internal/testutil/browser"
)

// begin begins a transaction with a label, and returns its page.
func begin(t *testing.T, base, label string) string {
	t.Helper()
	body, err := json.Marshal(map[string]any{"label": label, "timeout": "3600s",
		"resources": []string{"bank_a", "bank_b"}})
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.Post(base+web.Path+"BeginTransaction", "application/json",
		strings.NewReader(string(body)))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	var begun struct {
		ID string `json:"transactionId"`
	}
	if err := json.Unmarshal(answer, &begun); err != nil || begun.ID == "" {
		t.Fatalf("%s, %v", answer, err)
	}
	return "/console/transactions/" + begun.ID
}

// serveTransactions starts a coordinator, and returns the pages of two open transactions.
func serveTransactions(t *testing.T) (base, first, hanging string) {
	t.Helper()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	c := clitest.MakeCrash(t)
	s := clitest.Start(t, append([]string{"coordinator", "--data", c.Log, "--drain", "10ms"},
		c.Resources()...)...)
	base = "http://" + s.HTTP
	first = begin(t, base, `<script>alert("x")</script><img src=x onerror=alert(1)>`)
	hanging = begin(t, base, "a transfer with a label that is so long that it needs several lines")
	return base, first, hanging
}

// TestBrowser opens a page with a hostile label, and rolls a transaction back.
func TestBrowser(t *testing.T) {
	b := browser.Install(t)
	base, first, hanging := serveTransactions(t)
	b.Look(t, "pages", base, first)
	b.Look(t, "act", base, hanging)
}
