package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/benchmarks/internal/section"
	"github.com/gavel-tx/gavel/internal/lab/bench"
)

const ratesHeading = `
## Compared with Atomikos, Narayana and hand-written code

A transfer updates a row on each of two PostgreSQL servers, and returns when both have committed.
Each caller has its own rows. gavel's clients use a coordinator server, over TCP without TLS.

The table has transfers per second and their ratios, from %d rounds of %v in random order.
**Below 1, gavel is slower.** After each measurement, the balances matched the reported transfers,
and no branch was prepared.

`

const loadsLegend = `
Each pool has a connection for each caller, up to %d. With "hosts apart", a proxy separates the
application, the coordinator and each database by a measured round trip of %.2f ms. Narayana's log
stays on the application's host. With "one hot row", all callers make the same transfer.
`

const costsHeading = `
The next table has the cost of one transfer: statements with one caller, including background work,
and CPU time with 32 callers. "JIT" is the share of one CPU that the JVM's compiler still used.

`

func (b *benchmark) addHeader(titles ...string) {
	b.AddRow(titles...)
	fmt.Fprintf(b.Report, "|---|%s\n", strings.Repeat("---:|", len(titles)-1))
}

func (c *comparison) writeReport(ctx context.Context) error {
	loads := slices.Concat(listLocalLoads(), listDistantLoads())
	fmt.Fprintf(c.Report, ratesHeading, c.Rounds, c.Duration)
	c.addLoadHeader(loads)
	c.addRates(loads)
	c.addRatios(loads, listComparisons())
	c.describeLines()
	fmt.Fprintf(c.Report, loadsLegend, maxPool, 1000*c.roundTrip.Seconds())
	c.writeCosts()
	return c.writeVersions(ctx)
}

func (c *comparison) addLoadHeader(loads []load) {
	titles := []string{"line"}
	for _, ld := range loads {
		titles = append(titles, ld.title)
	}
	c.addHeader(titles...)
}

func (c *comparison) addRates(loads []load) {
	for _, w := range c.workers {
		c.addLoadRow(w.name, loads, func(ld load) string {
			if !w.hasLoad(ld) {
				return ""
			}
			return bench.FormatNumber(bench.SpreadOf(c.listRates(w.name, ld)).Median)
		})
	}
}

func (c *comparison) describeLines() {
	fmt.Fprintln(c.Report)
	for _, w := range c.workers {
		fmt.Fprintf(c.Report, "- **%s**: %s\n", w.name, w.description)
	}
}

func (c *comparison) addRatios(loads []load, pairs [][2]string) {
	for _, pair := range pairs {
		c.addLoadRow(pair[0]+" against "+pair[1], loads, func(ld load) string {
			rates, base := c.listRates(pair[0], ld), c.listRates(pair[1], ld)
			if rates == nil || base == nil {
				return ""
			}
			return section.FormatRatio(rates, base)
		})
	}
}

// addLoadRow leaves out a row that has no figures.
func (c *comparison) addLoadRow(title string, loads []load, format func(load) string) {
	row := []string{title}
	for _, ld := range loads {
		row = append(row, format(ld))
	}
	if slices.Max(row[1:]) != "" {
		c.AddRow(row...)
	}
}

func (c *comparison) listRates(line string, ld load) (rates []float64) {
	for _, s := range c.samples[cell{line, ld}] {
		rates = append(rates, float64(s.transfers)/s.seconds)
	}
	return rates
}

func (c *comparison) writeCosts() {
	fmt.Fprint(c.Report, costsHeading)
	c.addHeader("line", "application's statements", "coordinator's statements", "application, µs",
		"coordinator, µs", "PostgreSQL, µs", "JIT")
	for _, w := range c.workers {
		row := []string{w.name}
		for _, n := range c.statements[w.name] {
			row = append(row, fmt.Sprintf("%.1f", n))
		}
		c.AddRow(append(row, c.formatCPU(w)...)...)
	}
}

// formatCPU returns the three CPU times of a transfer and the JIT's share, under the load [busy].
func (c *comparison) formatCPU(w *worker) (cells []string) {
	total := c.sumSamples(w, busy)
	for _, seconds := range []float64{total.application, total.coordinator, total.databases} {
		cells = append(cells, bench.FormatNumber(1e6*seconds/float64(total.transfers)))
	}
	return append(cells, c.formatJIT(w, busy))
}

func (c *comparison) sumSamples(w *worker, ld load) (total sample) {
	for _, s := range c.samples[cell{w.name, ld}] {
		total.add(s)
	}
	return total
}

// formatJIT returns "" for a worker that is not a JVM.
func (c *comparison) formatJIT(w *worker, ld load) string {
	if !w.isJava() {
		return ""
	}
	total := c.sumSamples(w, ld)
	return fmt.Sprintf("%.0f%%", 100*total.compilerShare())
}

// writeVersions begins the list of conditions, which package section completes.
func (b *benchmark) writeVersions(ctx context.Context) error {
	out, err := exec.CommandContext(ctx, filepath.Join(b.workersDir, "run"), "versions").Output()
	if err != nil {
		return fmt.Errorf("read the versions of the workers: %w", err)
	}
	fmt.Fprintf(b.Report, "\n- versions: %s\n- run: %s",
		strings.ReplaceAll(strings.TrimSpace(string(out)), "\n", ", "),
		b.Machine.When.Format("2006-01-02 15:04 MST"))
	return nil
}
