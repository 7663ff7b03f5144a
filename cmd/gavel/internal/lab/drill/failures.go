package main

import (
	"context"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
)

// stageFailingTransfers has a migration add a constraint that no transfer meets.
func stageFailingTransfers(ctx context.Context, s *site) error {
	return s.breakTransfers(ctx, 1,
		"ALTER TABLE acct ADD CONSTRAINT new_limit CHECK (bal < 0) NOT VALID")
}

// stageRevoke has a migration revoke a permission that transfers need at one bank.
func stageRevoke(bank int) func(context.Context, *site) error {
	return func(ctx context.Context, s *site) error {
		return s.breakTransfers(ctx, bank, "REVOKE UPDATE ON acct FROM app")
	}
}

// stageOutage stops a database that four callers use.
func stageOutage(ctx context.Context, s *site) error {
	s.banks[1].Kill()
	s.startCallers(ctx, 4)
	return nil
}

func (s *site) breakTransfers(ctx context.Context, bank int, sql string) error {
	if err := s.banks[bank].Exec(ctx, "postgres", sql); err != nil {
		return err
	}
	s.startCallers(ctx, 1)
	return nil
}

// startCallers starts n callers. Each repeats a transfer until it commits.
func (s *site) startCallers(ctx context.Context, n int) {
	s.failures.Store(0)
	ctx, s.cancelClient = context.WithCancel(ctx)
	for range n {
		s.clients.Go(func() {
			for s.transfer(ctx, nil) != nil && pause.For(ctx, 30*time.Millisecond) {
				s.failures.Add(1)
			}
		})
	}
}
