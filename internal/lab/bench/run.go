package bench

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/prometheus/procfs"
)

// Mode says how transfers are asked for.
type Mode string

// The modes.
const (
	// Closed: each client makes one transfer after the other.
	Closed Mode = "closed"
	// Open: transfers are due at a constant rate.
	Open Mode = "open"
	// Growth is Closed, over more and more databases.
	Growth Mode = "growth"
	// Apart is Closed, with client, coordinator and each database as if on separate hosts.
	Apart Mode = "apart"
	// Further is Apart with a longer distance.
	Further Mode = "further"

	// Hot is Closed, with one account at the first database for all transfers.
	Hot Mode = "hot"
	// Zipf is Closed, with accounts by Zipf's law, exponent 1.1.
	Zipf Mode = "zipf"
	// WrongRows and Errors are Closed for gavel's groups, where 10 % of the transfers name no
	// account, or make a statement fail. In Locked, 1 % want an account that stays locked.
	WrongRows Mode = "wrong-rows"
	Errors    Mode = "errors"
	Locked    Mode = "locked"
)

// Loads are the modes that [Config.Loads] may have.
func Loads() []Mode { return []Mode{Hot, Zipf, WrongRows, Errors, Locked} }

func (m Mode) isContended() bool { return m == Hot || m == Zipf }

func (m Mode) hasFaults() bool { return m == WrongRows || m == Errors || m == Locked }

// Cell is what is measured in every round: a line under a load.
type Cell struct {
	Mode      Mode   `json:"mode"`
	Line      string `json:"line"`
	Clients   int    `json:"clients"`
	Databases int    `json:"databases"`
}

// String says what the cell measures.
func (c Cell) String() string {
	return fmt.Sprintf("%s of %s, %d clients, %d databases", c.Mode, c.Line, c.Clients, c.Databases)
}

// floorCell is the cell that this one is compared with.
func (c Cell) floorCell(rows []Row) (Cell, bool) {
	if c.Mode.hasFaults() {
		c.Mode = Closed
		return c, true
	}
	for _, r := range rows {
		if r.Name == c.Line && r.Floor != "" {
			c.Line = r.Floor
			return c, true
		}
	}
	return c, false
}

// planGroups returns the cells of one round. Within a group everything but the line is the same, so
// lines which are compared are measured close to each other. The last group is the open loop, whose
// rate comes from the others.
func planGroups(cfg Config, rows []Row) (all [][]Cell, paced []Cell) {
	for _, clients := range cfg.Clients {
		var g []Cell
		for _, r := range rows {
			g = append(g, Cell{Closed, r.Name, clients, 2})
			if clients != slices.Max(cfg.Clients) {
				continue
			}
			if r.Paced && cfg.Rate > 0 {
				paced = append(paced, Cell{Open, r.Name, clients, 2})
			}
			for _, load := range cfg.Loads {
				if load.hasFaults() && r.Groups && r.Name != groupsByHandName {
					g = append(g, Cell{load, r.Name, clients, 2})
				}
			}
		}
		all = append(all, g)
	}
	for _, load := range cfg.Loads {
		if !load.isContended() {
			continue
		}
		var g []Cell
		for _, r := range rows {
			g = append(g, Cell{load, r.Name, min(slices.Max(cfg.Clients), maxConnections), 2})
		}
		all = append(all, g)
	}
	for _, n := range cfg.Branches {
		var g []Cell
		for _, r := range rows {
			if r.Growing {
				g = append(g, Cell{Growth, r.Name, growthClients, n})
			}
		}
		all = append(all, g)
	}
	if !slices.ContainsFunc(rows, func(r Row) bool { return r.Name == floorName }) {
		paced = nil
	}
	return all, paced
}

// shuffleGroups puts the groups, and the cells of each, into a new order.
func shuffleGroups(all [][]Cell, random *rand.Rand) [][]Cell {
	all = slices.Clone(all)
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	for i := range all {
		all[i] = slices.Clone(all[i])
		g := all[i]
		random.Shuffle(len(g), func(i, j int) { g[i], g[j] = g[j], g[i] })
	}
	return all
}

// runner is a run under way.
type runner struct {
	*environment
	rows  []Row
	total int
	// proc is /proc, if there is one.
	proc procfs.FS
	// report grows; latencies are those of all rounds, by cell.
	report    *Report
	latencies map[Cell]*hdrhistogram.Histogram
}

// Run measures everything that cfg asks for, but for hosts apart. The tables that it makes are
// dropped when it returns. The report of a run that failed is nil. Errors wrap ErrConfig,
// ErrUnreachable, ErrCapacity or ErrTable where nothing was measured, and ErrAudit where money was
// lost or a branch stayed prepared.
func Run(ctx context.Context, cfg Config) (*Report, error) {
	rows := selectRows(cfg.Lines, cfg.Markers)
	return run(ctx, cfg, rows, func(ctx context.Context, r *runner) error {
		return r.measureRounds(ctx)
	})
}

func run(
	ctx context.Context, cfg Config, rows []Row, measure func(context.Context, *runner) error,
) (_ *Report, err error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	w, err := openEnvironment(ctx, cfg)
	if err != nil {
		return nil, err
	}
	// Clearing away must not depend on a context that may be why it is needed.
	defer func() { err = errors.Join(err, w.close(context.WithoutCancel(ctx))) }()
	return w.measure(ctx, rows, measure)
}

func (w *environment) measure(
	ctx context.Context, rows []Row, measure func(context.Context, *runner) error,
) (_ *Report, err error) {
	r := &runner{environment: w, rows: rows, latencies: map[Cell]*hdrhistogram.Histogram{}}
	// Without it there are no processes in it.
	r.proc, _ = procfs.NewDefaultFS()
	if r.report, err = newReport(w, r.rows); err != nil {
		return nil, err
	}
	if err := measure(ctx, r); err != nil {
		return nil, err
	}
	r.report.summarize(r.rows, r.latencies)
	return r.report, nil
}

func (r *runner) measureRounds(ctx context.Context) error {
	all, paced := planGroups(r.cfg, r.rows)
	r.total = r.cfg.Rounds * (len(slices.Concat(all...)) + len(paced))
	for round := range r.cfg.Rounds {
		random := rand.New(rand.NewPCG(r.cfg.Seed, uint64(round)))
		for _, g := range shuffleGroups(all, random) {
			if err := r.measureGroup(ctx, round, g, 0); err != nil {
				return err
			}
		}
		for _, g := range shuffleGroups([][]Cell{paced}, random) {
			rate := r.cfg.Rate * r.report.bestThroughput(round, floorName)
			if err := r.measureGroup(ctx, round, g, rate); err != nil {
				return err
			}
		}
	}
	return nil
}

// measureGroup measures cells one after the other.
func (r *runner) measureGroup(ctx context.Context, round int, cells []Cell, rate float64) error {
	for _, c := range cells {
		if err := r.recordCell(ctx, round, c, rate); err != nil {
			return fmt.Errorf("%w (round %d, %s)", err, round+1, c)
		}
		r.cfg.Progress(len(r.report.Figures), r.total)
	}
	return nil
}

// recordCell measures one cell: warm-up, measurement, and when everything has come to rest the
// audit.
func (r *runner) recordCell(ctx context.Context, round int, c Cell, rate float64) error {
	if c.Mode != Apart && c.Mode != Further {
		if err := r.vacuum(ctx); err != nil {
			return err
		}
	}
	stats, err := r.runCell(ctx, round, c, rate)
	if err != nil {
		return err
	}
	if err := r.awaitIdle(ctx); err != nil {
		return err
	}
	f := r.buildFigure(round, c, rate, stats)
	// What a line has left to be done after its answers belongs to its cost.
	f.Cost = r.cfg.Processes.ReadCPUTime(r.proc).perTransfer(stats.cpuBefore, len(stats.latencies))
	if err := r.auditBalances(ctx); err != nil {
		return err
	}
	r.report.Figures = append(r.report.Figures, f)
	return nil
}

func (r *runner) openLine(ctx context.Context, row Row, c Cell) (Line, error) {
	clients := c.Clients
	if !row.Groups {
		clients = min(clients, maxConnections)
	}
	line, err := row.open(ctx, r.environment, clients, c.Databases)
	switch {
	case err != nil:
		return nil, err
	case c.Mode.hasFaults():
		return newFaultyLine(ctx, r.environment, line, c.Mode)
	case clients < c.Clients:
		return newPooledLine(line, clients), nil
	}
	return line, nil
}

func (r *runner) runCell(ctx context.Context, round int, c Cell, rate float64) (loadStats, error) {
	row := r.rows[slices.IndexFunc(r.rows, func(row Row) bool { return row.Name == c.Line })]
	if row.load != nil {
		return r.runLoad(ctx, row.load, c.Clients)
	}
	line, err := r.openLine(ctx, row, c)
	if err != nil {
		return loadStats{}, err
	}
	defer line.Close()
	l := workload{line: line, clients: c.Clients, databases: c.Databases, accounts: r.cfg.Accounts,
		mode: c.Mode, seed: [2]uint64{r.cfg.Seed, c.seed(round)}}
	if _, err := l.runClosedLoop(ctx, r.cfg.Duration/5); err != nil {
		return loadStats{}, err
	}
	before := r.cfg.Processes.ReadCPUTime(r.proc)
	var stats loadStats
	if c.Mode == Open {
		stats, err = l.runOpenLoop(ctx, r.cfg.Duration, rate)
	} else {
		stats, err = l.runClosedLoop(ctx, r.cfg.Duration)
	}
	stats.cpuBefore = before
	return stats, err
}

// seed gives each cell of each round clients of its own.
func (c Cell) seed(round int) uint64 {
	h := fnv.New64a()
	fmt.Fprintf(h, "%d %s", round, c)
	return h.Sum64()
}

func (r *runner) buildFigure(round int, c Cell, rate float64, stats loadStats) Figure {
	h := newHistogram()
	for _, d := range stats.latencies {
		// What is longer than the histogram can tell counts as the longest that it can.
		_ = h.RecordValue(min(int64(d), h.HighestTrackableValue()))
	}
	if r.latencies[c] == nil {
		r.latencies[c] = newHistogram()
	}
	r.latencies[c].Merge(h)
	return Figure{Cell: c, Round: round + 1, Rate: rate, Transfers: int64(len(stats.latencies)),
		Aborted: stats.aborted, Unstarted: stats.unstarted, Seconds: stats.elapsed.Seconds(),
		PerSecond: stats.perSecond(), Latency: latencyOf(h), Phases: stats.averagePhases()}
}
