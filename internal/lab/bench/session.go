package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/txn"
)

// Load runs transfers with a number of clients for d, and returns the latency of each transfer.
type Load func(ctx context.Context, clients int, d time.Duration) ([]time.Duration, error)

// LineFunc is a [Line] that holds no resources.
type LineFunc func(context.Context, Transfer) error

// Transfer calls f.
func (f LineFunc) Transfer(ctx context.Context, _ int, t Transfer) error { return f(ctx, t) }

// Close does nothing.
func (LineFunc) Close() {}

// ClosedLoop is the [Load] in which each client calls f repeatedly, with accounts of two databases.
func (f LineFunc) ClosedLoop(
	ctx context.Context, clients int, d time.Duration,
) ([]time.Duration, error) {
	stats, err := workload{line: f, clients: clients, databases: 2, accounts: DefaultAccounts,
		seed: [2]uint64{rand.Uint64()}}.runClosedLoop(ctx, d)
	return stats.latencies, err
}

// SDKLine makes transfers through c. Unless isParallel is set, it updates the databases in order.
func SDKLine(c *client.Client, dbs []*pgxtx.DB, isParallel bool) LineFunc {
	return func(ctx context.Context, t Transfer) error {
		t.IsContended = !isParallel
		return sdkLine{client: c, dbs: dbs}.Transfer(ctx, 0, t)
	}
}

// Session lets another benchmark use the runner with its own coordinators and loads.
type Session struct {
	*environment
	// DBs are in the order of [Config.Resources].
	DBs     []*pgxtx.DB
	Machine Machine
}

// WithSession creates the accounts, calls use, and drops the accounts. It reads Resources, Dir,
// Duration and Rounds of cfg. The databases must be private.
func WithSession(ctx context.Context, cfg Config, use func(*Session) error) (err error) {
	if err := cfg.Validate(); err != nil {
		return err
	}
	cfg.isSession, cfg.Seed = true, rand.Uint64()
	w, err := openEnvironment(ctx, cfg.withDefaults())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.close(context.WithoutCancel(ctx))) }()
	w.namePrefixes = append(w.namePrefixes, txn.NamePrefix)
	s := &Session{environment: w}
	for _, b := range w.banks {
		s.DBs = append(s.DBs, b.db)
	}
	if s.Machine, err = describeMachine(w.decisions); err != nil {
		return err
	}
	return use(s)
}

// Series has a value for each round: transfers per second, and the median latency in milliseconds.
type Series struct{ PerSecond, P50 []float64 }

// Compare measures loads as [Run] measures lines, and returns a series for each load.
func (s *Session) Compare(ctx context.Context, clients int, loads ...Load) ([]Series, error) {
	var rows []Row
	all, byLine := make([]Series, len(loads)), map[string]*Series{}
	for i, load := range loads {
		// The first run opens the connections, and is not recorded.
		if _, err := load(ctx, clients, s.cfg.Duration); err != nil {
			return nil, err
		}
		rows = append(rows, Row{Name: fmt.Sprint("load ", i+1), load: load})
		byLine[rows[i].Name] = &all[i]
	}
	s.cfg.Clients = []int{clients}
	report, err := s.measure(ctx, rows,
		func(ctx context.Context, r *runner) error { return r.measureRounds(ctx) })
	if err != nil {
		return nil, err
	}
	for _, f := range report.Figures {
		series := byLine[f.Line]
		series.PerSecond = append(series.PerSecond, f.PerSecond)
		series.P50 = append(series.P50, f.Latency.P50)
	}
	return all, nil
}

// Audit waits until no branch is prepared, and checks the sum of the balances.
func (s *Session) Audit(ctx context.Context) error {
	if err := s.awaitIdle(ctx); err != nil {
		return err
	}
	return s.auditBalances(ctx)
}

func (r *runner) runLoad(ctx context.Context, load Load, clients int) (loadStats, error) {
	if _, err := load(ctx, clients, r.cfg.Duration/5); err != nil {
		return loadStats{}, err
	}
	start := time.Now()
	latencies, err := load(ctx, clients, r.cfg.Duration)
	return loadStats{latencies: latencies, elapsed: time.Since(start)}, err
}
