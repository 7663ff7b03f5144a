package bench

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// WriteMarkdown writes the tables, for people.
func (r *Report) WriteMarkdown(w io.Writer) error {
	var b strings.Builder
	r.writeIntro(&b)
	if r.IsBrief() || r.HasLoads() {
		r.writeOverview(&b)
	}
	if !r.IsBrief() {
		r.writeThroughput(&b)
		r.writeGrowth(&b)
		r.writeWaiting(&b)
		r.writeOpenLoop(&b)
		r.writePhases(&b)
		r.writeCosts(&b)
	}
	r.writeGlossary(&b)
	r.writeConditions(&b)
	_, err := io.WriteString(w, b.String())
	return err
}

// writeTable writes a table whose first column is words and whose others are numbers.
func writeTable(b *strings.Builder, header []string, rows [][]string) {
	if len(rows) == 0 {
		return
	}
	fmt.Fprintf(b, "| %s |\n|---|%s\n", strings.Join(header, " | "),
		strings.Repeat("---:|", len(header)-1))
	for _, row := range rows {
		fmt.Fprintf(b, "| %s |\n", strings.Join(row, " | "))
	}
	b.WriteString("\n")
}

func (r *Report) writeIntro(b *strings.Builder) {
	fmt.Fprintf(b, "# What an atomic commit costs\n\nTransfers between real PostgreSQL "+
		"databases, by gavel and by hand in the same run. Each figure is the\nmedian over %d "+
		"rounds, %g s each. A line is compared with its floor in the same round.\n\nMoney: %s "+
		"before, %s after, checked %s times; %s transfers; nothing stayed prepared.\n\n",
		r.Settings.Rounds, r.Settings.DurationSeconds, FormatNumber(float64(r.Audit.Sum)),
		FormatNumber(float64(r.Audit.Sum)), FormatNumber(float64(r.Audit.Times)),
		FormatNumber(float64(r.Audit.Transfers)))
}

// pivotByLine lays summaries out with a row for each line and a column for each value of what
// varies.
func (r *Report) pivotByLine(
	all []Summary, varies func(Summary) int,
) (columns []int, rows [][]string) {
	for _, s := range all {
		columns = append(columns, varies(s))
	}
	slices.Sort(columns)
	columns = slices.Compact(columns)
	for _, l := range r.Lines {
		row := make([]string, len(columns)+1)
		row[0] = l.Name
		found := false
		for _, s := range all {
			if s.Line == l.Name {
				row[1+slices.Index(columns, varies(s))] = formatThroughput(s)
				found = true
			}
		}
		if found {
			rows = append(rows, row)
		}
	}
	return columns, rows
}

// formatThroughput is a throughput with its ratio, or, for a floor, with its spread.
func formatThroughput(s Summary) string {
	text := FormatNumber(s.PerSecond.Median)
	if s.Ratio == nil {
		return fmt.Sprintf("%s (%s–%s)", text, FormatNumber(s.PerSecond.Min),
			FormatNumber(s.PerSecond.Max))
	}
	return fmt.Sprintf("%s · **%.0f %%** (%.0f–%.0f)", text, 100*s.Ratio.Median, 100*s.Ratio.Min,
		100*s.Ratio.Max)
}

// FormatClients is a number of clients in words.
func FormatClients(n int) string { return pluralize(n, "client", "clients") }

func pluralize(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return strconv.Itoa(n) + " " + many
}

// tableHeader puts the header of a table together, with what is counted in the singular.
func tableHeader(columns []int, one, many string) []string {
	header := []string{"line"}
	for _, n := range columns {
		header = append(header, pluralize(n, one, many))
	}
	return header
}

func (r *Report) writeThroughput(b *strings.Builder) {
	columns, rows := r.pivotByLine(r.Select(Closed), func(s Summary) int { return s.Clients })
	fmt.Fprintf(b, "## Throughput, transfers per second\n\nBrackets show how far the rounds lie "+
		"apart.\n\n")
	writeTable(b, tableHeader(columns, "client", "clients"), rows)
	r.writeAborts(b)
}

// writeAborts tells which lines had to make transfers again. Most have none.
func (r *Report) writeAborts(b *strings.Builder) {
	var words []string
	for _, l := range r.Lines {
		n := int64(0)
		for _, s := range r.Summaries {
			if s.Line == l.Name {
				n += s.Aborted
			}
		}
		if n > 0 {
			words = append(words, fmt.Sprintf("%s %s", l.Name, FormatNumber(float64(n))))
		}
	}
	if len(words) > 0 {
		fmt.Fprintf(b, "Attempts that were aborted and made again, in the whole run: %s.\n\n",
			strings.Join(words, ", "))
	}
}

func (r *Report) writeGrowth(b *strings.Builder) {
	columns, rows := r.pivotByLine(r.Select(Growth), func(s Summary) int { return s.Databases })
	if len(rows) == 0 {
		return
	}
	fmt.Fprintf(b, "## More branches, transfers per second at %d clients\n\n", growthClients)
	writeTable(b, tableHeader(columns, "branch", "branches"), rows)
}

func (r *Report) writeOpenLoop(b *strings.Builder) {
	all := r.Select(Open)
	if len(all) == 0 {
		return
	}
	fmt.Fprintf(b, "## Latency at a constant rate of %s transfers per second, milliseconds\n\n"+
		"The rate is %.0f %% of the best throughput of %s in the same round. A transfer counts "+
		"from when it was due.\n\n", FormatNumber(all[0].Rate), 100*r.Settings.Rate, floorName)
	var rows [][]string
	late := false
	for _, s := range all {
		l := s.Latency
		row := []string{s.Line}
		for _, ms := range []float64{l.Mean, l.P50, l.P90, l.P99, l.P999, l.Max} {
			row = append(row, fmt.Sprintf("%.2f", ms))
		}
		if s.Unstarted > 0 {
			row[0] += " †"
			late = true
		}
		rows = append(rows, row)
	}
	writeTable(b, []string{"line", "mean", "p50", "p90", "p99", "p99.9", "max"}, rows)
	if late {
		b.WriteString("† could not keep up with the rate: some transfers were never begun.\n\n")
	}
}

func (r *Report) writePhases(b *strings.Builder) {
	fmt.Fprintf(b, "## Where a commit's time goes at %s, milliseconds\n\n"+
		"The average of a round, as the client sees it. *begin* is what is left of the wait for "+
		"the coordinator when SQL is\ndone; *prepare* is over at the slowest branch; *commit* is "+
		"all that follows: with gavel the Commit call, which is\nthe decision on disk and, where "+
		"the answer waits for it, phase two.\n\n", FormatClients(r.ReferenceClients()))
	var rows [][]string
	for _, s := range r.Select(Closed) {
		if s.Clients != r.ReferenceClients() {
			continue
		}
		row, sum := []string{s.Line}, 0.0
		for _, ms := range s.Phases {
			row = append(row, fmt.Sprintf("%.2f", ms))
			sum += ms
		}
		rows = append(rows, append(row, fmt.Sprintf("%.2f", sum)))
	}
	header := []string{"line"}
	for p := range numPhases {
		header = append(header, p.String())
	}
	writeTable(b, append(header, "all"), rows)
}

func (r *Report) writeGlossary(b *strings.Builder) {
	b.WriteString("## The lines\n\n")
	for _, l := range r.Lines {
		floor := ""
		if l.Floor != "" {
			floor = " (compared with " + l.Floor + ")"
		}
		fmt.Fprintf(b, "- **%s**%s: %s.\n", l.Name, floor, l.About)
	}
	b.WriteString("\n")
}

func (r *Report) writeConditions(b *strings.Builder) {
	m := r.Machine
	fmt.Fprintf(b, "## Conditions\n\nEverything ran on one machine: clients, coordinators and "+
		"databases.\n\n")
	line := func(what, format string, args ...any) {
		fmt.Fprintf(b, "- %s: %s\n", what, fmt.Sprintf(format, args...))
	}
	b.WriteString(m.Markdown())
	line("program", "gavel %s, %s", r.Settings.Version, m.Go)
	for _, s := range r.Servers {
		var words []string
		for _, name := range slices.Sorted(maps.Keys(s.Settings)) {
			words = append(words, name+" "+s.Settings[name])
		}
		line(strings.Join(s.Resources, ", "), "PostgreSQL %s (%s)", s.Version,
			strings.Join(words, ", "))
	}
	line("run", "%s, seed %d, %s accounts in each database, lines in a new order in each round",
		m.When.Format("2006-01-02 15:04 MST"), r.Settings.Seed,
		FormatNumber(float64(r.Settings.Accounts)))
}

// Markdown describes the machine and its disk in two list items.
func (m Machine) Markdown() string {
	return fmt.Sprintf("- machine: %d × %s, %s, %s/%s, kernel %s\n"+
		"- disk: 64 bytes written and forced in %.2f ms (median)\n", m.CPUs,
		cmp.Or(m.CPU, "unknown"), cmp.Or(m.Memory, "unknown"), m.OS, m.Arch,
		cmp.Or(m.Kernel, "unknown"), m.SyncMillis)
}

// FormatNumber is a whole number with a comma after each three digits.
func FormatNumber(v float64) string {
	digits := strconv.FormatFloat(v, 'f', 0, 64)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}
