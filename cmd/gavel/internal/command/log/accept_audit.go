package log

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// maxTakeAttempts bounds how often the command competes with coordinators for the log.
const maxTakeAttempts = 5

// appendAudit puts an act on record, durably. Only the owner can append, so it takes the log, also
// from a coordinator that works: one may have been waiting for this very act.
func appendAudit(ctx context.Context, s *logstore.Shared, e txn.AuditEntry) (err error) {
	e.By, _ = txn.OperatorOf(ctx)
	e.Wall = time.Now().UnixNano()
	for range maxTakeAttempts {
		err = takeAndAppend(ctx, s, e)
		_, isTaken := errors.AsType[*txlog.LockedError](err)
		if !isTaken && !errors.Is(err, txlog.ErrMoved) && !errors.Is(err, txlog.ErrDeposed) {
			break
		}
	}
	if errors.Is(err, txlog.ErrNotALog) {
		return nil // An interrupted move has left no log to write to.
	}
	return err
}

// takeAndAppend is no coordinator: with other settings than the real one, that would let outcomes
// and keys expire early.
func takeAndAppend(ctx context.Context, s *logstore.Shared, e txn.AuditEntry) error {
	// Failed may follow Persisted.
	done := make(chan error, 2)
	log, err := s.Open(ctx, txlog.Events{
		Persisted: func(txlog.Persisted) { done <- nil },
		Failed:    func(err error) { done <- err },
	})
	if err != nil {
		return err
	}
	defer log.Close() // the entry is durable before, or its fate is reported
	state, _, err := coordinator.ReadStateFrom(ctx, s)
	if err != nil {
		return err
	}
	entry := record.Encode(nil, state.NextAudit(e))
	if _, err := log.Append([]txlog.Record{entry}, true); err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(s.Patience):
		return fmt.Errorf("the log has not stored the audit entry in %s", s.Patience)
	}
}
