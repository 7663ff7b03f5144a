package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// Distance is what lies between hosts, in milliseconds.
type Distance struct {
	// RoundTrip is what was asked for, and EmptyQuery what one took: the median of each round.
	RoundTrip  float64 `json:"round_trip_ms"`
	EmptyQuery Spread  `json:"empty_query_ms"`
}

// Waiting is how a line with hosts apart compares.
type Waiting struct {
	// Ratio of the median latency to that of the floor in the same round; nil for a floor.
	Ratio *Spread `json:"ratio,omitempty"`
	// RoundTrips is for how many a transfer waits one after the other. It is that of the fastest
	// tenth, which other work on the machine disturbs least.
	RoundTrips float64 `json:"round_trips"`
}

// extraRoundTrip is how much longer a round trip is in the cells that count round trips. It is long
// compared with all else that a transfer does, also on a busy machine.
const extraRoundTrip = 50 * time.Millisecond

// RunApart measures the waiting of one client whose coordinator and databases are as if on separate
// hosts. Resources and Coordinator of cfg must be such that setDelay makes every round trip to them
// longer by so much; at first there is no distance. Errors are those of Run.
//
// Each line has two cells, one after the other. The first is at the distance that is asked for. The
// second is further away, and what that adds to the latency, divided by what it adds to a round
// trip, is the number of round trips on the transfer's critical path.
func RunApart(
	ctx context.Context, cfg Config, roundTrip time.Duration,
	setDelay func(ctx context.Context, roundTrip time.Duration) error,
) (*Report, error) {
	cfg.Clients, cfg.Branches, cfg.Loads, cfg.Rate = []int{1}, []int{}, nil, 0
	// Two short cells for each line take no longer than one of the others.
	cfg.Duration = cfg.withDefaults().Duration / 2
	rows := selectRows(cfg.Lines, cfg.Markers)
	if len(cfg.Lines) == 0 || slices.Equal(cfg.Lines, DefaultLines()) {
		rows = slices.DeleteFunc(rows, func(r Row) bool { return !r.Apart })
	}
	var took []float64
	r, err := run(ctx, cfg, rows, func(ctx context.Context, r *runner) (err error) {
		took, err = r.measureApart(ctx, roundTrip, setDelay)
		return err
	})
	if err != nil {
		return nil, err
	}
	r.Distance = &Distance{RoundTrip: millis(roundTrip), EmptyQuery: SpreadOf(took)}
	r.compareWaiting()
	return r, nil
}

// measureApart measures all rounds, and what an empty query took in each, in milliseconds.
func (r *runner) measureApart(
	ctx context.Context, roundTrip time.Duration,
	setDelay func(context.Context, time.Duration) error,
) (took []float64, err error) {
	var lines []Cell
	for _, row := range r.rows {
		lines = append(lines, Cell{Apart, row.Name, 1, 2})
	}
	steps := []struct {
		Mode
		roundTrip time.Duration
	}{{Apart, roundTrip}, {Further, roundTrip + extraRoundTrip}}
	r.total = r.cfg.Rounds * len(steps) * len(lines)
	// A connection costs ten round trips, so lines open theirs before there is a distance.
	for _, c := range lines {
		if _, err := r.runCell(ctx, -1, c, 0); err != nil {
			return nil, err
		}
	}
	for round := range r.cfg.Rounds {
		if err := errors.Join(r.vacuum(ctx), setDelay(ctx, roundTrip)); err != nil {
			return nil, err
		}
		one, err := r.banks[0].measurePing(ctx)
		if err != nil {
			return nil, err
		}
		took = append(took, millis(one))
		random := rand.New(rand.NewPCG(r.cfg.Seed, uint64(round)))
		for _, c := range shuffleGroups([][]Cell{lines}, random)[0] {
			for _, step := range steps {
				if err := setDelay(ctx, step.roundTrip); err != nil {
					return nil, err
				}
				c.Mode = step.Mode
				if err := r.measureGroup(ctx, round, []Cell{c}, 0); err != nil {
					return nil, err
				}
			}
		}
	}
	return took, nil
}

// pingSamples is how many empty queries are measured in a round.
const pingSamples = 51

// measurePing returns the median time of an empty query.
func (b *bank) measurePing(ctx context.Context) (time.Duration, error) {
	conn, err := b.pool.Acquire(ctx)
	if err != nil {
		return 0, fmt.Errorf("bench: connect to resource %s: %w", b.Name, err)
	}
	defer conn.Release()
	var took []time.Duration
	for range pingSamples {
		start := time.Now()
		if err := conn.Ping(ctx); err != nil {
			return 0, fmt.Errorf("bench: send an empty query to resource %s: %w", b.Name, err)
		}
		took = append(took, time.Since(start))
	}
	slices.Sort(took)
	return took[pingSamples/2], nil
}

// compareWaiting completes the summaries of lines with hosts apart.
func (r *Report) compareWaiting() {
	p50 := func(line string) map[int]float64 {
		all := map[int]float64{}
		for _, f := range r.Figures {
			if f.Mode == Apart && f.Line == line {
				all[f.Round] = f.Latency.P50
			}
		}
		return all
	}
	floors := map[string]string{}
	for _, l := range r.Lines {
		floors[l.Name] = l.Floor
	}
	away := map[string]Latency{}
	for _, s := range r.Select(Further) {
		away[s.Line] = s.Latency
	}
	for i, s := range r.Summaries {
		if s.Mode != Apart {
			continue
		}
		w := &Waiting{RoundTrips: (away[s.Line].P10 - s.Latency.P10) / millis(extraRoundTrip)}
		if floor := p50(floors[s.Line]); len(floor) > 0 {
			var ratios []float64
			for round, ms := range p50(s.Line) {
				ratios = append(ratios, ms/floor[round])
			}
			ratio := SpreadOf(ratios)
			w.Ratio = &ratio
		}
		r.Summaries[i].Waiting = w
	}
}

// Join adds the report of RunApart.
func (r *Report) Join(o *Report) {
	r.Figures, r.Summaries = append(r.Figures, o.Figures...), append(r.Summaries, o.Summaries...)
	r.Audit.Sum += o.Audit.Sum
	r.Audit.Times += o.Audit.Times
	r.Audit.Transfers += o.Audit.Transfers
	r.Distance = o.Distance
}

// WaitingTable has a row for each line with hosts apart.
func (r *Report) WaitingTable() (header []string, rows [][]string) {
	for _, s := range r.Select(Apart) {
		ratio := ""
		if w := s.Waiting.Ratio; w != nil {
			ratio = fmt.Sprintf("%.2f × (%.2f–%.2f)", w.Median, w.Min, w.Max)
		}
		rows = append(rows, []string{s.Line, fmt.Sprintf("%.2f", s.Latency.P50),
			fmt.Sprintf("%.2f", s.Latency.P99), ratio,
			fmt.Sprintf("%.1f", s.Waiting.RoundTrips)})
	}
	return []string{"line", "p50", "p99", "p50 to floor", "round trips"}, rows
}

// writeWaiting writes the table of hosts apart.
func (r *Report) writeWaiting(b *strings.Builder) {
	if r.Distance == nil {
		return
	}
	fmt.Fprintf(b, "## Latency with hosts apart, 1 client, milliseconds\n\n"+
		"Client, coordinator and each database are as if on separate hosts, with a round trip "+
		"of %g ms between any two:\nan empty query takes %.2f ms. *Round trips* are those for "+
		"which a transfer waits one after the other.\nA measurement is half as long here.\n\n",
		r.Distance.RoundTrip, r.Distance.EmptyQuery.Median)
	header, rows := r.WaitingTable()
	writeTable(b, header, rows)
}
