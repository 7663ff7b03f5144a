// Package section has the flags, servers and formats of the programs that add a section to the
// report of `gavel bench`. The gavel binary does not link it.
package section

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txlog/vfs"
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

	// ExtraClients raises the limits of the servers, which allow 64 clients. Defaults to 0.
	ExtraClients int
	// UsesInit gives Resources the tables and roles of `gavel init`. Defaults to a superuser.
	UsesInit bool

	// These fields are valid during [Section.Run].
	*bench.Session
	Dir       string
	Postgres  pghost.Installation
	Servers   []*pghost.Server
	Resources []bench.Resource
	// Report receives the text of the section.
	Report io.Writer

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
func (s *Section) Defer(f func(context.Context) error) { s.cleanups = append(s.cleanups, f) }

// Run starts a PostgreSQL server for each database, calls measure, and writes the report.
func (s *Section) Run(
	ctx context.Context, databases int, measure func(context.Context) error,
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
	for i := range databases {
		srv, err := s.Postgres.Start(ctx, pghost.Config{Name: fmt.Sprint("bank_", i+1),
			Settings: bench.ServerSettings(64 + s.ExtraClients)})
		if err != nil {
			return err
		}
		s.Defer(srv.Stop)
		s.Servers = append(s.Servers, srv)
		s.Resources = append(s.Resources,
			bench.Resource{Name: srv.Name(), DSN: srv.DSN("postgres")})
	}
	if s.UsesInit {
		if err := s.initResources(ctx); err != nil {
			return err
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
		fmt.Fprintf(s.Report, "\n- PostgreSQL: %s\n%s", s.Postgres.Version, s.Machine.Markdown())
		return os.WriteFile(s.File, text.Bytes(), 0o644)
	})
}

func (s *Section) initResources(ctx context.Context) error {
	var names []string
	for _, r := range s.Resources {
		names = append(names, r.Name)
	}
	if _, err := child.Init(ctx, s.Gavel, s.Dir, s.Servers, names); err != nil {
		return err
	}
	for i, srv := range s.Servers {
		err := srv.Exec(ctx, names[i], "GRANT CREATE ON SCHEMA public TO "+child.ApplicationRole)
		if err != nil {
			return err
		}
		urls := child.URLsFor(srv.DSN(names[i]))
		s.Resources[i] = bench.Resource{Name: names[i], DSN: urls.Application,
			CoordinatorDSN: urls.Coordinator, OwnerRole: child.OwnerRole}
	}
	return nil
}

// NewCoordinator returns a process that is not started yet. The end of the run kills the process.
func (s *Section) NewCoordinator(binary, name string, resources []bench.Resource) *child.Process {
	p := child.Coordinator(binary, s.Dir, name)
	for _, r := range resources {
		address := r.DSN
		if s.UsesInit {
			address = r.CoordinatorDSN + "&gavel_owner_role=" + r.OwnerRole
		}
		p.AddResource("--resource", r.Name, address)
	}
	s.Defer(func(context.Context) error { p.Kill(); return nil })
	return p
}

// Launch starts a coordinator on a new log in a directory, and connects to the coordinator.
func (s *Section) Launch(ctx context.Context, p *child.Process) (*remote.Client, error) {
	log := p.Journal + ".data"
	if _, err := coordinator.Init(vfs.OS(), log); err != nil {
		return nil, err
	}
	p.Args = append(p.Args, "--data", log)
	if err := p.Launch(ctx); err != nil {
		return nil, err
	}
	return s.Dial(p.GRPC)
}

// Dial returns a connection that the end of the run closes.
func (s *Section) Dial(addresses string) (*remote.Client, error) {
	conn, err := remote.Dial(addresses)
	if err == nil {
		s.Defer(func(context.Context) error { return conn.Close() })
	}
	return conn, err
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
