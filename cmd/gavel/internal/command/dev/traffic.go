package dev

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/base/pause"
)

const (
	// transferInterval is the time between two small transfers, and transferTimeout what one of
	// them may take.
	transferInterval = 50 * time.Millisecond
	transferTimeout  = 10 * time.Second
	// maxAmount is the largest of the amounts, which take turns.
	maxAmount = 9
	// stallThreshold is the time without a transfer after which the last line says so.
	stallThreshold = time.Second
)

// createTillTable makes the table of the small transfers, unless the data was kept. They have their
// own, so the accounts change only by what the user does.
func (b *postgresBank) createTillTable(ctx context.Context) error {
	_, err := b.pool.Exec(ctx, fmt.Sprintf(
		`CREATE TABLE IF NOT EXISTS till AS SELECT %d::bigint AS bal`, openingBalance))
	return err
}

// trafficStats is what the small transfers have shown. It may be used concurrently.
type trafficStats struct {
	mu        sync.Mutex
	balances  [2]int
	transfers int
	// lastCommit is the end of the last transfer, and failedAt that of a process since then, or
	// zero.
	lastCommit, failedAt time.Time
}

// recordFailure notes the end of a process.
func (p *trafficStats) recordFailure(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.failedAt.IsZero() {
		p.failedAt = now
	}
}

// recordTransfer notes a transfer. If it is the first one that began after the end of a process,
// it returns how long after that it was committed.
func (p *trafficStats) recordTransfer(
	balances [2]int, begun, now time.Time,
) (after time.Duration, first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.balances, p.lastCommit = balances, now
	p.transfers++
	if p.failedAt.IsZero() || begun.Before(p.failedAt) {
		return 0, false
	}
	after, p.failedAt = now.Sub(p.failedAt), time.Time{}
	return after, true
}

// summary is the part of the last line.
func (p *trafficStats) summary(now time.Time) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.transfers == 0 {
		return "no transfer yet"
	}
	text := fmt.Sprintf("%d + %d = %d", p.balances[0], p.balances[1], p.balances[0]+p.balances[1])
	if silent := now.Sub(p.lastCommit); silent >= stallThreshold {
		return fmt.Sprintf("%s, waiting for %s", text, silent.Truncate(time.Second))
	}
	return fmt.Sprintf("%s, %d transfers", text, p.transfers)
}

// generateTraffic makes small transfers until ctx ends. One that fails has changed nothing, or is
// finished by the next owner of the log; the next one tells.
func (t *cluster) generateTraffic(ctx context.Context) {
	for n := 0; ; n++ {
		begun := t.io.Now()
		if balances, err := t.transferBetweenTills(ctx, nthAmount(n)); err == nil {
			if after, first := t.stats.recordTransfer(balances, begun, t.io.Now()); first {
				t.reportResumed(ctx, after)
			}
		}
		if !pause.For(ctx, transferInterval) {
			return
		}
	}
}

// nthAmount is the amount of the n-th transfer: there, and back by another one. Each turn of 2 ×
// maxAmount transfers adds up to nothing.
func nthAmount(n int) int {
	turn := n / 2
	if n%2 == 0 {
		return turn%maxAmount + 1
	}
	return -((turn+maxAmount/2)%maxAmount + 1)
}

// reportResumed prints that transfers are committed again.
func (t *cluster) reportResumed(ctx context.Context, after time.Duration) {
	if owner, err := t.coordinators.AwaitOwner(ctx); err == nil {
		t.printLine("committed", "the next transfer, %s later; coordinator %d owns the log",
			after.Round(time.Millisecond), owner+1)
	}
}

// transferBetweenTills moves money between the tills, and returns what they have then. Both are
// locked until the end of the transaction, so the two numbers are of one moment.
func (t *cluster) transferBetweenTills(
	ctx context.Context, amount int,
) (balances [2]int, err error) {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	err = client.New(t.conn).InTx(ctx, func(ctx context.Context) error {
		for i, change := range []int{-amount, amount} {
			b := t.servers[i]
			err := pgxtx.New(b.name, b.pool).QueryRow(ctx,
				`UPDATE till SET bal = bal + $1 RETURNING bal`, change).Scan(&balances[i])
			if err != nil {
				return err
			}
		}
		return nil
	})
	return balances, err
}
