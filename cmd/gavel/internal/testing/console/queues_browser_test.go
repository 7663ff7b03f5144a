//go:build integration || soak

package console_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/browser"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// lookAtQueues opens the pages of messages and locks, and drops a message.
func lookAtQueues(t *testing.T, b browser.Browser) {
	t.Helper()
	s := startCoordinator(t, "--resource", makeOutbox(t, startPostgres(t), "orders"),
		"--resource", "ledger=grpc://"+testmain.RefusingAddr(t))
	holdLock(t, s, "nightly-report", "web-1, process 4711", "web-2, process 815", markup)
	holdLock(t, s, "a-name-that-is-too-long-for-one-line-of-a-phone/tenant/0123456789abcdef", "")
	b.Look(t, "drop", "http://"+s.HTTP)
}
