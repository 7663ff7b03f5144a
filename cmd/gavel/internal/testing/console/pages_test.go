//go:build soak

package console_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/browser"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// lookAtQueues opens the pages of messages and locks, and drops a message.
func lookAtQueues(t *testing.T, b browser.Browser) {
	t.Helper()
	srv := testdb.StartPostgres(t, pghost.Config{})
	s := startCoordinator(t, "--resource", makeOutbox(t, srv, "orders"),
		"--resource", "ledger=grpc://"+testmain.RefusingAddr(t))
	holdLock(t, s, "nightly-report", "web-1, process 4711", "web-2, process 815", markup)
	holdLock(t, s, "a-name-that-is-too-long-for-one-line-of-a-phone/tenant/0123456789abcdef", "")
	b.Look(t, "drop", "http://"+s.HTTP)
}

// The incidents of the drill cover the pages of failures.
func TestBrowserOpensEachPage(t *testing.T) {
	b := browser.Install(t)
	base, first, _ := serveTransactions(t)
	b.Look(t, "pages", base, "/console/", "/console/transactions", "/console/transactions?ended=1",
		"/console/transactions?label=nothing", first, first+"/rollback", "/console/in-doubt",
		"/console/resources", "/console/coordinators", "/console/audit", "/console/docs",
		"/console/docs/getting-started", "/console/docs/bench")
	b.Look(t, "keys", base)
	t.Run("queues", func(t *testing.T) { lookAtQueues(t, b) })
}
