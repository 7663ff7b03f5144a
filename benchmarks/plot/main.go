// Command plot draws the report of `gavel bench` as one self-contained SVG: throughput by clients
// and by branches, the distribution of latencies, how much of one is the distance between hosts,
// and where the time of a commit goes.
//
//	go -C benchmarks/plot run . -in "$PWD/report.json" -out "$PWD/report.svg"
//
// It is a separate module, so gavel neither links nor requires the plotting library.
package main

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"os"

	"github.com/gavel-tx/gavel/internal/lab/bench"
)

func main() {
	if err := run(os.Args[1:], os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// run is the program. What it says about its flags goes to says.
func run(args []string, says io.Writer) error {
	fs := flag.NewFlagSet("plot", flag.ContinueOnError)
	fs.SetOutput(says)
	in := fs.String("in", "report.json", "the report to draw")
	out := fs.String("out", "report.svg", "the picture")
	if err := fs.Parse(args); err != nil {
		return err
	}
	file, err := os.Open(*in)
	if err != nil {
		return fmt.Errorf("plot: %w", err)
	}
	defer file.Close()
	report, err := bench.ReadJSON(file)
	if err != nil {
		return err
	}
	var picture bytes.Buffer
	if err := render(&picture, report); err != nil {
		return fmt.Errorf("plot: %w", err)
	}
	return os.WriteFile(*out, picture.Bytes(), 0o644)
}
