package dev

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/txn"
)

// commitHook is the coordinator as its client sees it, with something that happens when all
// branches are prepared and before the coordinator receives the votes.
type commitHook struct {
	*remote.Client
	beforeCommit func()
	// prepared are the names of the branches.
	prepared []string
}

// Commit implements client.Decider. An intent is only announced while branches are being prepared.
func (c *commitHook) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	if !r.Intent && c.prepared == nil {
		for _, v := range r.Votes {
			c.prepared = append(c.prepared, txn.NameOf(r.ID, v.Branch).String())
		}
		c.beforeCommit()
	}
	return c.Client.Commit(ctx, r)
}

// commitHalfway kills bank_b in the middle of a transfer, and returns in the one moment that
// matters: the decision is durable, and only one of the databases has followed it. It returns the
// names of the branches, or none if the transfer failed before.
//
// The moment needs no luck. A database that is killed while it is prepared cannot be told of the
// decision.
func (s *base) commitHalfway(ctx context.Context) (prepared []string, err error) {
	a, b := s.servers[0], s.servers[1]
	d := &commitHook{Client: s.conn, beforeCommit: func() {
		b.Kill()
		s.printLine("kill -9", "bank_b, when both databases have prepared a transfer of %d",
			transferAmount)
	}}
	err = s.transfer(ctx, d, transferAmount, client.Ack(txn.AckDecided))
	if d.prepared == nil {
		s.printLine("not crashed", "the transfer failed: %v", err)
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("dev: a transfer that both databases had prepared: %w", err)
	}
	return d.prepared, a.awaitBranchesEnd(ctx, d.prepared)
}

// demonstrateCrash kills bank_b and the coordinator in the middle of a transfer, and lets them
// recover.
func (s *singleNode) demonstrateCrash(ctx context.Context) error {
	a, b := s.servers[0], s.servers[1]
	prepared, err := s.commitHalfway(ctx)
	if err != nil || prepared == nil {
		return err
	}
	s.coordinator.Kill()
	s.printLine("kill -9", "the coordinator, when it has decided to commit")
	if err := b.restart(ctx); err != nil {
		return err
	}
	alice, err1 := a.balance(ctx)
	bob, err2 := b.balance(ctx)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	s.printLine("in doubt", "alice has paid: %d; bob has not received it yet: %d", alice, bob)
	begun := s.io.Now()
	if err := s.coordinator.Launch(ctx); err != nil {
		return err
	}
	return s.awaitRecovery(ctx, prepared, begun, "the coordinator")
}

// awaitRecovery waits until a transfer has ended at bank_b too, and tells how long after the last
// kill was made good that is.
func (s *base) awaitRecovery(
	ctx context.Context, prepared []string, begun time.Time, started string,
) error {
	b := s.servers[1]
	if err := b.awaitBranchesEnd(ctx, prepared); err != nil {
		return err
	}
	took := s.io.Now().Sub(begun)
	bob, err := b.balance(ctx)
	if err != nil {
		return err
	}
	s.printLine("recovered", "bob has received it: %d, %s after %s was started again", bob,
		took.Round(time.Millisecond), started)
	return nil
}

// printLine prints one of the lines that follow a key.
func (s *base) printLine(title, format string, args ...any) {
	fmt.Fprintf(s.io.Out, "  %-12s %s\n", title, fmt.Sprintf(format, args...))
}

// pollInterval is the time between two looks at a database.
const pollInterval = 2 * time.Millisecond

// awaitBranchesEnd waits until none of these branches is prepared at the bank.
func (b *postgresBank) awaitBranchesEnd(ctx context.Context, names []string) error {
	const query = `SELECT NOT EXISTS (SELECT FROM pg_prepared_xacts WHERE gid = ANY ($1))`
	return pause.Until(ctx, pollInterval, func() (ended bool, err error) {
		err = b.pool.QueryRow(ctx, query, names).Scan(&ended)
		return ended, err
	})
}

// demonstrateCrash kills bank_b and the owner of the log in the middle of a transfer. Another
// coordinator takes the log over, and finishes the transfer once bank_b is back.
func (t *cluster) demonstrateCrash(ctx context.Context) error {
	a, b := t.servers[0], t.servers[1]
	prepared, err := t.commitHalfway(ctx)
	if err != nil || prepared == nil {
		return err
	}
	if owner := t.coordinators.Owner(ctx); owner >= 0 {
		<-t.supervisors[owner].toggle(", when it has decided to commit")
	}
	alice, err := a.balance(ctx)
	if err != nil {
		return err
	}
	t.printLine("in doubt", "alice has paid: %d; bob cannot receive it while bank_b is down", alice)
	if err := b.restart(ctx); err != nil {
		return err
	}
	return t.awaitRecovery(ctx, prepared, t.io.Now(), "bank_b")
}
