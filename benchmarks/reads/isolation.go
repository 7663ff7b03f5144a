package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/gavel-tx/gavel/benchmarks/internal/section"
	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/lab/bench"
)

const (
	// manyClients is the larger of the two numbers of clients.
	manyClients = 32
	// maxRetries is how often a transaction is repeated before it counts as failed.
	maxRetries = 5
	// unnamed stands for the serializable level without the names of the databases.
	unnamed = client.Serializable + " without names"
)

const isolationHeading = `
## Isolation for writers

The transfer of the README at each level of client.GlobalIsolation: an UPDATE at one PostgreSQL
database, then one at another, acknowledged when both have committed. Each database has %d
accounts, which are chosen at random. Servers, coordinator and clients ran on one machine. A rate is
the median of %d rounds, with minimum and maximum in brackets; a ratio compares two measurements
of %v in the same round. A transaction has failed if it still meets a conflict after %d retries.
After each measurement, the sum of the balances was unchanged.

| transfer | clients | level | transfers | against the default | retries per 100 | failed |
|---|---:|---|---:|---:|---:|---:|
`

func (b *benchmark) measureIsolation(ctx context.Context) error {
	embedded, err := b.OpenEmbedded(ctx, b.Resources[2:])
	if err == nil {
		err = embedded.Settle(ctx)
	}
	if err != nil {
		return err
	}
	fmt.Fprintf(b.Report, isolationHeading, bench.DefaultAccounts, b.Rounds, b.Duration, maxRetries)
	levels := []client.Level{"", client.ReadCommitted, client.RepeatableRead, client.Strict,
		client.Serializable, unnamed}
	for _, w := range []workload{
		{"at one database", b.Rigs[0].Conn, b.DBs[0], b.DBs[0], levels[:2]},
		{"coordinator process", b.Rigs[0].Conn, b.DBs[0], b.DBs[1], levels},
		{"embedded coordinator", embedded, b.DBs[2], b.DBs[3], levels},
	} {
		for _, clients := range []int{1, manyClients} {
			if err := b.compareLevels(ctx, w, clients); err != nil {
				return fmt.Errorf("%s: %w", w.title, err)
			}
		}
	}
	return nil
}

// workload is a kind of transfer. Its levels are compared with the first level.
type workload struct {
	title    string
	decider  client.Decider
	from, to *pgxtx.DB
	levels   []client.Level
}

func (b *benchmark) compareLevels(ctx context.Context, w workload, clients int) error {
	var lines []*levelLine
	var loads []bench.Load
	for _, level := range w.levels {
		var snapshots []client.ReadOption
		switch level {
		case unnamed:
			level = client.Serializable
		case client.RepeatableRead, client.Strict, client.Serializable:
			snapshots = []client.ReadOption{w.from, w.to}
		}
		l := &levelLine{workload: w}
		l.client = client.New(w.decider, client.GlobalIsolation(level, snapshots...),
			client.Retry(maxRetries), client.Trace(l))
		lines, loads = append(lines, l), append(loads, bench.LineFunc(l.transfer).ClosedLoop)
	}
	all, err := b.Compare(ctx, clients, loads...)
	for i, series := range all {
		ratio, calls := "", lines[i].calls.Load()
		if i > 0 {
			ratio = section.FormatRatio(series.PerSecond, all[0].PerSecond)
		}
		b.AddRow(w.title, strconv.Itoa(clients), cmp.Or(string(w.levels[i]), "default"),
			section.FormatSpread(series.PerSecond, 0, "/s"), ratio,
			fmt.Sprintf("%.1f", 100*float64(lines[i].tries.Load()-calls)/float64(calls)),
			fmt.Sprintf("%d of %d", lines[i].failed.Load(), calls))
	}
	return err
}

// levelLine makes transfers at one level. Its counters include the warm-ups.
type levelLine struct {
	workload
	client               *client.Client
	calls, failed, tries atomic.Int64
}

// transfer counts a call of InTx that runs out of retries as failed, and calls InTx again.
func (l *levelLine) transfer(ctx context.Context, t bench.Transfer) error {
	const add = "UPDATE " + bench.AccountTable +
		" SET balance = balance + $1 WHERE id = $2 RETURNING balance"
	if l.from == l.to {
		slices.Sort(t.Accounts) // Locking the rows in order avoids deadlocks.
	}
	for ; ; l.failed.Add(1) {
		l.calls.Add(1)
		err := l.client.InTx(ctx, func(ctx context.Context) error {
			if err := l.from.QueryRow(ctx, add, -1, t.Accounts[0]).Scan(new(int64)); err != nil {
				return err
			}
			return l.to.QueryRow(ctx, add, 1, t.Accounts[1]).Scan(new(int64))
		})
		aborted, ok := errors.AsType[*client.AbortedError](err)
		if !ok || !aborted.Retryable || ctx.Err() != nil {
			return err
		}
	}
}

// Start implements client.Tracer, to count tries. The function of InTx cannot count them: it is not
// called if the snapshots could not be opened.
func (l *levelLine) Start(
	ctx context.Context, s client.Span,
) (context.Context, func(client.SpanEnd)) {
	if s.Kind == client.SpanTransaction {
		l.tries.Add(1)
	}
	return ctx, func(client.SpanEnd) {}
}
