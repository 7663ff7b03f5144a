package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gavel-tx/gavel/benchmarks/internal/section"
	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/lab/bench"
)

const writers, readers = 12, 4

const readsHeading = `
## Consistent reads in parallel with writers

%d writers make transfers between two PostgreSQL databases while %d readers read both, in %d rounds
of %v. Unthrottled readers take CPU time from the writers at any level, so the cost of consistency
is the difference to readers with plain statements.

| figure | result |
|---|---|
`

// readMode is a kind of reader.
type readMode struct {
	level client.Level
	// interval is the time between two reads of a reader. Zero means unthrottled.
	interval time.Duration
	// rates has the reads per second of each run of full duration. The first run is a warm-up.
	rates []float64
}

func (m *readMode) String() string {
	if m.interval == 0 {
		return string(m.level)
	}
	return fmt.Sprintf("%s, each every %v", m.level, m.interval)
}

func (b *benchmark) measureReads(ctx context.Context) error {
	modes := []*readMode{{level: client.ReadCommitted}, {level: client.RepeatableRead},
		{level: client.Strict}, {level: client.RepeatableRead, interval: 100 * time.Millisecond}}
	c := client.New(b.Rigs[0].Conn)
	loads := []bench.Load{bench.SDKLine(c, b.DBs[:2], false).ClosedLoop}
	for _, m := range modes {
		loads = append(loads, b.addReaders(loads[0], c, m))
	}
	if b.before != "" {
		conn := b.Rigs[1].Conn
		loads = append(loads, bench.SDKLine(client.New(conn), b.DBs[2:], false).ClosedLoop)
	}
	all, err := b.Compare(ctx, writers, loads...)
	if err != nil {
		return err
	}
	alone, withReaders := all[0].PerSecond, all[1:]
	fmt.Fprintf(b.Report, readsHeading, writers, readers, b.Rounds, b.Duration)
	b.AddRow("transfers per second without readers", section.FormatSpread(alone, 0, "/s"))
	if b.before != "" {
		b.AddRow("the same, against a build without consistent reads",
			section.FormatRatio(alone, all[len(all)-1].PerSecond))
	}
	for i, m := range modes {
		b.AddRow(fmt.Sprintf("transfers with readers at %s, against none", m),
			section.FormatRatio(withReaders[i].PerSecond, alone))
		if i > 0 && m.interval == 0 {
			b.AddRow(fmt.Sprintf("the same at %s, against readers with plain statements", m),
				section.FormatRatio(withReaders[i].PerSecond, withReaders[0].PerSecond))
		}
	}
	for _, m := range modes {
		b.AddRow("reads per second at "+m.String(), section.FormatSpread(m.rates[1:], 0, "/s"))
	}
	return nil
}

// addReaders returns a load that runs readers in parallel with write.
func (b *benchmark) addReaders(write bench.Load, c *client.Client, m *readMode) bench.Load {
	return func(ctx context.Context, clients int, d time.Duration) ([]time.Duration, error) {
		var reads atomic.Int64
		var group errgroup.Group
		start := time.Now()
		writing, stop := context.WithCancel(ctx)
		for range readers {
			group.Go(func() error {
				for next := start; writing.Err() == nil; pause.For(writing, time.Until(next)) {
					if err := b.readAccounts(ctx, c, m.level); err == nil {
						reads.Add(1)
					} else if !errors.Is(err, client.ErrLocalCommits) {
						return err
					}
					next = next.Add(m.interval)
				}
				return nil
			})
		}
		latencies, err := write(ctx, clients, d)
		stop()
		if d == b.Duration {
			m.rates = append(m.rates, float64(reads.Load())/time.Since(start).Seconds())
		}
		return latencies, errors.Join(err, group.Wait())
	}
}

// readAccounts reads one account of each database.
func (b *benchmark) readAccounts(ctx context.Context, c *client.Client, level client.Level) error {
	return c.ReadTx(ctx, func(ctx context.Context) error {
		for _, db := range b.DBs[:2] {
			err := db.QueryRow(ctx, "SELECT balance FROM "+bench.AccountTable+" WHERE id = $1",
				rand.IntN(bench.DefaultAccounts)).Scan(new(int64))
			if err != nil {
				return err
			}
		}
		return nil
	}, b.DBs[0], b.DBs[1], level)
}
