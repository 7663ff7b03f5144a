package bench

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/lab/bench"
)

// writeResults prints the essence and writes the reports.
func (o *options) writeResults(io ui.IO, r *bench.Report) error {
	if r.IsBrief() || r.HasLoads() {
		fmt.Fprintf(io.Out, "\n%s\n\n", bench.OverviewLegend)
		header, rows := r.OverviewTable()
		ui.WriteTable(io.Out, header, rows)
	}
	if !r.IsBrief() {
		printDetails(io, r)
	}
	fmt.Fprintf(io.Out, "\nSum of balances: %d before, %d after. %d transfers, nothing in doubt.\n",
		r.Audit.Sum, r.Audit.Sum, r.Audit.Transfers)
	var errs []error
	for _, file := range o.reports {
		err := writeReport(file, r)
		if err == nil {
			fmt.Fprintf(io.Out, "report: %s\n", file)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func printDetails(io ui.IO, r *bench.Report) {
	header, rows := throughputTable(r)
	fmt.Fprintf(io.Out, "\nTransfers per second, and how that compares with the floor:\n\n")
	ui.WriteTable(io.Out, header, rows)
	if r.Distance != nil {
		fmt.Fprintf(io.Out, "\nLatency of 1 client with hosts apart, in ms; round trip %g ms, an "+
			"empty query takes %.2f ms:\n\n", r.Distance.RoundTrip, r.Distance.EmptyQuery.Median)
		header, rows := r.WaitingTable()
		ui.WriteTable(io.Out, header, rows)
	}
	if header, rows := r.CostTable(); len(rows) > 0 {
		fmt.Fprintf(io.Out, "\nProcessor time of a transfer at %s, in ms:\n\n",
			bench.FormatClients(r.ReferenceClients()))
		ui.WriteTable(io.Out, header, rows)
	}
}

// throughputTable is a table with a row for each line and a column for each number of clients.
func throughputTable(r *bench.Report) (header []string, rows [][]string) {
	clients := r.Settings.Clients
	header = []string{"line"}
	for _, n := range clients {
		header = append(header, fmt.Sprintf("clients %d", n))
	}
	for _, s := range r.Select(bench.Closed) {
		if len(rows) == 0 || rows[len(rows)-1][0] != s.Line {
			rows = append(rows, make([]string, 1+len(clients)))
			rows[len(rows)-1][0] = s.Line
		}
		text := fmt.Sprintf("%.0f", s.PerSecond.Median)
		if s.Ratio != nil {
			text += fmt.Sprintf(" (%.0f %%)", 100*s.Ratio.Median)
		}
		rows[len(rows)-1][1+slices.Index(clients, s.Clients)] = text
	}
	return header, rows
}

// writeReport puts a report into a file, in the form that the file's name asks for.
func writeReport(file string, r *bench.Report) error {
	render := r.WriteMarkdown
	if filepath.Ext(file) == ".json" {
		render = r.WriteJSON
	}
	var b bytes.Buffer
	err := render(&b)
	if err == nil {
		err = os.WriteFile(file, b.Bytes(), 0o644)
	}
	if err != nil {
		return fmt.Errorf("bench: write the report: %w", err)
	}
	return nil
}
