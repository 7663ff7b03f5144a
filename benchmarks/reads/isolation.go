package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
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

The table has the README's transfer at each level of client.GlobalIsolation, as a multiple of the
default level's rate. Each database has %d accounts, which are chosen at random. There were %d
rounds of %v. A transaction has failed if it still meets a conflict after %d retries. The sum of the
balances never changed.

`

// listLevels returns the default level first.
func listLevels() []client.Level {
	return []client.Level{"", client.ReadCommitted, client.RepeatableRead, client.Strict,
		client.Serializable, unnamed}
}

func (b *benchmark) measureIsolation(ctx context.Context) error {
	embedded, err := b.OpenEmbedded(ctx, b.Resources[2:])
	if err == nil {
		err = embedded.Settle(ctx)
	}
	if err != nil {
		return err
	}
	fmt.Fprintf(b.Report, isolationHeading, bench.DefaultAccounts, b.Rounds, b.Duration, maxRetries)
	levels, titles := listLevels(), []string{"transfer", "clients", "default"}
	for _, level := range levels[1:] {
		titles = append(titles, string(level))
	}
	titles = append(titles, "most retries per 100", "failed")
	b.AddRow(titles...)
	fmt.Fprintf(b.Report, "|---|%s\n", strings.Repeat("---:|", len(titles)-1))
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
	if err != nil {
		return err
	}
	rates := make([]string, len(listLevels()))
	rates[0] = section.FormatSpread(all[0].PerSecond, 0, "/s")
	for i := 1; i < len(all); i++ {
		rates[i] = section.FormatRatio(all[i].PerSecond, all[0].PerSecond)
	}
	b.AddRow(slices.Concat([]string{w.title, strconv.Itoa(clients)}, rates,
		formatConflicts(lines))...)
	return nil
}

// formatConflicts returns the highest share of retries at any level, and the sum of the failures.
func formatConflicts(lines []*levelLine) []string {
	var retries float64
	var failed, calls int64
	for _, l := range lines {
		retries = max(retries, float64(l.tries.Load())/float64(l.calls.Load())-1)
		failed, calls = failed+l.failed.Load(), calls+l.calls.Load()
	}
	return []string{fmt.Sprintf("%.1f", 100*retries), fmt.Sprintf("%d of %d", failed, calls)}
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
