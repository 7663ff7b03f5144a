package node

import (
	"log/slog"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/txn"
)

// The transaction would expire before the drain stops admitting work.
func TestDrainDoesNotWaitForAnAbsentClient(t *testing.T) {
	logger := slog.New(slog.DiscardHandler)
	c, err := coordinator.Open(t.Context(), coordinator.Config{Dir: testdb.Log(t),
		SegmentSize: testdb.SegmentSize, Logger: logger})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	begun, err := c.Begin(t.Context(), txn.BeginRequest{Client: "gone", Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	(&Owner{Coordinator: c}).Drain(server.New(c, server.Options{}), time.Hour, logger)
	if r, err := c.Outcome(t.Context(), begun.ID); err != nil || r.Cause != txn.CauseClientLost {
		t.Errorf("got %+v, %v; want the cause %s", r, err, txn.CauseClientLost)
	}
}
