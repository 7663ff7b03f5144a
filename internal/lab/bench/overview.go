package bench

import (
	"fmt"
	"slices"
	"strings"
)

// IsBrief reports whether the report has only the default lines, and no open loop or growth. One
// table then shows it.
func (r *Report) IsBrief() bool {
	return len(r.Select(Open))+len(r.Select(Growth)) == 0 &&
		slices.EqualFunc(r.Lines, DefaultLines(),
			func(l LineOf, name string) bool { return l.Name == name })
}

// OverviewLegend explains [Report.OverviewTable].
const OverviewLegend = `The floor is in transfers per second. Other lines are multiples of it.
"hot" takes all money from one account; "zipf" chooses accounts by Zipf's law.
A column with failures compares a group with itself, and counts failed members too.
"cpu" is the CPU time per transfer of all processes, at the highest client count, in µs.
"apart" is the latency of one client in ms, with a network between all processes.`

// OverviewTable has a row for each line, and a column for each load of a closed loop.
func (r *Report) OverviewTable() (header []string, rows [][]string) {
	header = []string{"line"}
	cells := map[[2]string]string{}
	put := func(line, column, text string) {
		if !slices.Contains(header, column) {
			header = append(header, column)
		}
		cells[[2]string{line, column}] = text
	}
	for _, s := range r.Select(Closed) {
		put(s.Line, FormatClients(s.Clients), formatMultiple(s))
	}
	for _, load := range Loads() {
		for _, s := range r.Select(load) {
			put(s.Line, fmt.Sprintf("%d, %s", s.Clients, load), formatMultiple(s))
		}
	}
	for _, s := range r.Select(Closed) {
		if _, ok := s.Cost[CostDatabases]; ok && s.Clients == slices.Max(r.Settings.Clients) {
			total := s.Cost[CostApplication] + s.Cost[CostCoordinator] + s.Cost[CostDatabases]
			put(s.Line, "cpu", FormatNumber(1000*total))
		}
	}
	for _, s := range r.Select(Apart) {
		put(s.Line, "apart", fmt.Sprintf("%.1f", s.Latency.P50))
	}
	for _, l := range r.Lines {
		row := []string{l.Name}
		for _, column := range header[1:] {
			row = append(row, cells[[2]string{l.Name, column}])
		}
		rows = append(rows, row)
	}
	return header, rows
}

func formatMultiple(s Summary) string {
	switch {
	case s.Ratio == nil:
		return FormatNumber(s.PerSecond.Median)
	case s.Ratio.Median >= 10:
		return fmt.Sprintf("%.1f ×", s.Ratio.Median)
	}
	return fmt.Sprintf("%.2f ×", s.Ratio.Median)
}

// HasLoads reports whether any of [Loads] was measured.
func (r *Report) HasLoads() bool {
	return slices.ContainsFunc(r.Summaries,
		func(s Summary) bool { return slices.Contains(Loads(), s.Mode) })
}

func (r *Report) writeOverview(b *strings.Builder) {
	fmt.Fprintf(b, "## Transfers\n\n%s\n\n", OverviewLegend)
	header, rows := r.OverviewTable()
	writeTable(b, header, rows)
	if r.Distance != nil {
		fmt.Fprintf(b, "The network has a round trip of %g ms. ", r.Distance.RoundTrip)
	}
	fmt.Fprintf(b, "Lines without groups share %d connections to each database.\n\n",
		maxConnections)
}
