package remote

import (
	"errors"
	"testing"

	"github.com/gavel-tx/gavel/internal/base/retryable"
	"github.com/gavel-tx/gavel/txn"
)

func TestCallsWithAttachedBranchesAreSentOnce(t *testing.T) {
	lines := []line{{err: lost()}, {err: lost()}, {result: committed()}}
	run(t, lines, func(t *testing.T, c *Client, s *scripted) {
		attached := []txn.BranchNo{1}
		_, err := c.Commit(t.Context(), txn.CommitRequest{ID: testID(), Attached: attached})
		_, partErr := c.Begin(t.Context(), txn.BeginRequest{ID: testID(), Attached: attached})
		if !errors.Is(err, txn.ErrUnknown) || partErr == nil || s.calls != 2 {
			t.Errorf("after %d calls: %v, and %v", s.calls, err, partErr)
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		_, err = c.Commit(t.Context(), txn.CommitRequest{ID: testID(), Attached: attached})
		_, partErr = c.Begin(t.Context(), txn.BeginRequest{ID: testID(), Attached: attached})
		if !errors.Is(err, retryable.ErrClosed) || !errors.Is(partErr, retryable.ErrClosed) {
			t.Errorf("after Close: %v, and %v", err, partErr)
		}
	})
}

func TestCloseDeliversQueuedCommit(t *testing.T) {
	run(t, []line{{result: committed()}}, func(t *testing.T, c *Client, s *scripted) {
		_, err := c.Begin(t.Context(), txn.BeginRequest{})
		hasSession := c.dispatcher.currentSession() != nil
		if c.QueueCommit(txn.CommitRequest{ID: testID()}) {
			t.Error("a client that does not prefetch has queued its commit")
		}
		if session := c.dispatcher.currentSession(); hasSession {
			session.mu.Lock()
			session.mu.prefetched.wasUsed = true
			session.mu.Unlock()
		}
		isQueued := c.QueueCommit(txn.CommitRequest{ID: testID()})
		if err := errors.Join(err, c.Close()); err != nil {
			t.Fatal(err)
		}
		if isQueued != hasSession || isQueued != (s.commit != nil) {
			t.Errorf("session %t, queued %t, received %v", hasSession, isQueued, s.commit)
		}
	})
}
