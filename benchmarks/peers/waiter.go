package main

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// waiter is a plain session of the application's role that needs a row of a held transfer.
type waiter struct {
	stage    stage
	bank     int
	conn     *pgx.Conn
	database *rig.Database
	// done is closed when the session no longer waits.
	done chan struct{}

	// served is when the session got the row. prepared is when an unprepared transfer was first
	// seen prepared. Both may be zero, and may be read when wait has returned.
	served, prepared time.Time
}

func (t *trial) openWaiter(ctx context.Context, s stage, index int) (*waiter, error) {
	b := t.Databases[index]
	conn, err := pgx.Connect(ctx, b.AppURL())
	if err != nil {
		return nil, err
	}
	t.OnClose(conn.Close)
	return &waiter{stage: s, bank: index, conn: conn, database: b, done: make(chan struct{})}, nil
}

// wait gives up without an error when ctx ends.
func (w *waiter) wait(ctx context.Context, t *transfer) error {
	account := t.accountAt(w.bank)
	var group errgroup.Group
	group.Go(func() error {
		defer close(w.done)
		_, err := w.conn.Exec(ctx, "UPDATE acct SET bal = bal WHERE id = $1", account)
		if err == nil {
			w.served = time.Now()
		}
		return err
	})
	if w.stage == unprepared {
		group.Go(func() error { return w.watchForPrepare(ctx, account) })
	}
	if err := group.Wait(); err != nil && ctx.Err() == nil {
		return fmt.Errorf("wait for account %d: %w", account, err)
	}
	return nil
}

func (w *waiter) watchForPrepare(ctx context.Context, account int) error {
	for w.prepared.IsZero() && pause.For(ctx, 2*pace) && !isClosed(w.done) {
		lock, err := readLock(ctx, w.database, account)
		if err != nil {
			return err
		}
		if lock.preparedName != "" {
			w.prepared = time.Now()
		}
	}
	return nil
}
