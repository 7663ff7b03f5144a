// Package section has the flags and formats of the programs that add a section to the
// report of `gavel bench`. The gavel binary does not link it.
package section

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// Main calls run with the command line, and exits with code 1 if run fails.
func Main(run func(ctx context.Context, args []string, out io.Writer) error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// Section is one run of a program.
type Section struct {
	// These fields are set by flags.
	Gavel, File string
	Rounds      int
	Duration    time.Duration

	// These fields are valid during [Section.Run].
	*bench.Session
	Dir      string
	Postgres pghost.Installation
	Rigs     []*rig.Rig
	// Resources are the databases of all Rigs.
	Resources []bench.Resource
	// Report receives the text of the section.
	Report io.Writer

	mu       sync.Mutex
	cleanups []func(context.Context) error
}

// NewFlagSet returns the flags that all programs have. Usage and report are printed to out.
func (s *Section) NewFlagSet(name string, duration time.Duration, out io.Writer) *flag.FlagSet {
	fs := flag.NewFlagSet(name, flag.ContinueOnError)
	fs.SetOutput(out)
	s.Report = out
	fs.StringVar(&s.Gavel, "gavel", "bin/gavel", "the program that is measured")
	fs.StringVar(&s.File, "out", "build/bench/"+name+".md", "the report")
	fs.IntVar(&s.Rounds, "rounds", 9, "how often figures that are compared are measured")
	fs.DurationVar(&s.Duration, "duration", duration, "duration of one measurement")
	return fs
}

// Defer registers a function that is called at the end of [Section.Run], in reverse order.
func (s *Section) Defer(f func(context.Context) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cleanups = append(s.cleanups, f)
}

// Run starts the installations, calls measure, and writes the report.
func (s *Section) Run(
	ctx context.Context, measure func(context.Context) error, configs ...rig.Config,
) (err error) {
	if s.Dir, err = os.MkdirTemp("", "gavel-bench-"); err != nil {
		return err
	}
	defer func() {
		for _, cleanup := range slices.Backward(s.cleanups) {
			err = errors.Join(err, cleanup(context.WithoutCancel(ctx)))
		}
		err = errors.Join(err, os.RemoveAll(s.Dir))
	}()
	if s.Postgres, err = pghost.Ensure(ctx, os.Stderr); err != nil {
		return err
	}
	for _, config := range configs {
		r, err := s.StartRig(ctx, config)
		if err != nil {
			return err
		}
		s.Rigs = append(s.Rigs, r)
		for _, d := range r.Databases {
			s.Resources = append(s.Resources, bench.Resource{Name: d.Name, DSN: d.AppURL(),
				CoordinatorDSN: d.URL(rig.CoordinatorRole), OwnerRole: rig.OwnerRole})
		}
	}
	var text bytes.Buffer
	s.Report = io.MultiWriter(s.Report, &text)
	cfg := bench.Config{Resources: s.Resources, Dir: s.Dir, Duration: s.Duration, Rounds: s.Rounds}
	return bench.WithSession(ctx, cfg, func(session *bench.Session) error {
		s.Session = session
		if err := measure(ctx); err != nil {
			return err
		}
		s.WriteConditions()
		return os.WriteFile(s.File, text.Bytes(), 0o644)
	})
}

// WriteConditions ends a section with PostgreSQL's version and the machine. [Section.Run] calls it
// for the last section of a report.
func (s *Section) WriteConditions() {
	fmt.Fprintf(s.Report, "\n- PostgreSQL: %s\n%s", s.Postgres.Version, s.Machine.Markdown())
}

// Clients is the number of clients that the servers of [NewConfig] allow.
const Clients = 64

// NewConfig returns an installation with a private server for each named database. The databases
// are empty, and clients use their Unix sockets.
func NewConfig(names ...string) rig.Config {
	config := rig.Config{Schema: []string{}}
	for _, name := range names {
		config.Databases = append(config.Databases,
			rig.DatabaseConfig{Name: name, Socket: true, Settings: bench.ServerSettings(Clients)})
	}
	return config
}

// StartRig starts an installation until the end of the run. Its binary defaults to s.Gavel.
func (s *Section) StartRig(ctx context.Context, config rig.Config) (*rig.Rig, error) {
	config.Gavel = cmp.Or(config.Gavel, s.Gavel)
	config.Postgres, config.FullSegments = s.Postgres, true
	r, err := rig.Start(ctx, config)
	if err == nil {
		s.Defer(r.Close)
	}
	return r, err
}

// AddRow appends a table row to the report.
func (s *Section) AddRow(cells ...string) {
	fmt.Fprintf(s.Report, "| %s |\n", strings.Join(cells, " | "))
}

// FormatSpread formats the median, followed by minimum and maximum.
func FormatSpread(values []float64, decimals int, unit string) string {
	s := bench.SpreadOf(values)
	return fmt.Sprintf("**%.*f %s** (%.*f–%.*f)", decimals, s.Median, unit, decimals, s.Min,
		decimals, s.Max)
}

// FormatRatio divides values by base round by round, and formats the spread of the ratios.
func FormatRatio(values, base []float64) string {
	ratios := make([]float64, len(values))
	for i := range values {
		ratios[i] = values[i] / base[i]
	}
	return FormatSpread(ratios, 2, "×")
}
