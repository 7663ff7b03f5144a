//go:build soak

package bench_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/lab/bench"
)

// TestWhole is all of it, on two real servers, but short: every line moves money, none is lost, and
// the reports can be read.
func TestWhole(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "report.json")
	r := run(t, t.Context(), "--rounds", "1", "--duration", "100ms", "--clients", "2,1",
		"--lines", "all",
		"--seed", "7", "--report", file, "--report", filepath.Join(dir, "report.md"))
	r.Want(t, exit.OK, "(seed 7)", "Sum of balances", "nothing in doubt", "CLIENTS 1",
		"ROUND TRIPS",
		"report: "+file)
	body, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	report, err := bench.ReadJSON(body)
	if err != nil {
		t.Fatal(err)
	}
	seen := map[bench.Mode][]string{}
	for _, s := range report.Summaries {
		if s.PerSecond.Min <= 0 || s.Latency.P50 <= 0 {
			t.Errorf("%v: %+v", s.Cell, s)
		}
		if !slices.Contains(seen[s.Mode], s.Line) {
			seen[s.Mode] = append(seen[s.Mode], s.Line)
		}
	}
	if got := seen[bench.Closed]; !slices.Equal(got, bench.Names()) {
		t.Errorf("measured %v", got)
	}
	if far := seen[bench.Apart]; !slices.Equal(far, []string{"2pc-pipelined-log",
		"server-classic-applied", "server-queued-applied", "server-delegate-applied",
		"server-queued-decided", "embedded-queued-applied", "embedded-queued-decided",
		"server-group", "embedded-group"}) || report.Distance.RoundTrip != 0.5 {
		t.Errorf("apart: %v, %+v", far, report.Distance)
	}
	if len(seen[bench.Open]) == 0 || len(seen[bench.Growth]) == 0 {
		t.Errorf("measured %v", seen)
	}
	for _, f := range report.Figures {
		if f.Transfers == 0 || f.Aborted < 0 {
			t.Errorf("%+v", f)
		}
	}
	if report.Audit.Times != len(report.Figures) || len(report.Servers) != 2 ||
		report.Servers[0].Settings["fsync"] != "on" {
		t.Errorf("%+v, %+v", report.Audit, report.Servers)
	}
	text, err := os.ReadFile(filepath.Join(dir, "report.md"))
	if err != nil || !strings.Contains(string(text), "| 2pc-pipelined-log |") {
		t.Errorf("%v: %s", err, text)
	}
}

func TestDefaultReportIsOneTable(t *testing.T) {
	file := filepath.Join(t.TempDir(), "report.md")
	run(t, t.Context(), "--rounds", "1", "--duration", "20ms", "--clients", "65", "--apart", "0s",
		"--loads", "hot,zipf,wrong-rows,errors,locked", "--report", file).
		Want(t, exit.OK, "65 CLIENTS", "64, ZIPF", "65, LOCKED", "groups-by-hand")
	text, err := os.ReadFile(file)
	if err != nil || strings.Count(string(text), "\n| line |") != 1 {
		t.Errorf("%v: %s", err, text)
	}
}

// TestLoss: a run that has lost money fails loudly, and still clears away.
func TestLoss(t *testing.T) {
	g := start(t, nil)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var join sync.WaitGroup
	join.Go(func() {
		if err := meddle(ctx, g.srv.TCPDSN("a")); err != nil {
			t.Error(err)
		}
	})
	args := slices.Concat(quick, g.flags, []string{"--rounds", "100", "--report",
		filepath.Join(t.TempDir(), "none.json")})
	r := run(t, t.Context(), args...)
	cancel()
	join.Wait()
	r.Want(t, exit.Failure, "the audit failed", "all balances add up to", "Ignore all figures")
	if strings.Contains(r.Out, "Sum of balances") {
		t.Errorf("it says that nothing was lost: %s", r.Out)
	}
	g.clean(t)
}
