// Package bench is `gavel bench`: what an atomic commit costs on this machine, with gavel and by
// hand, and the proof that no money was lost on the way.
//
// The measuring is package bench's. This package brings what is measured together: two
// PostgreSQL servers of its own, or databases that it is given, and a coordinator, the production
// binary as a process of its own; and it hands out what was found.
package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/txlog/vfs"
)

// options are what the benchmark can be told.
type options struct {
	resources  map[string]string
	clients    []int
	branches   []int
	duration   time.Duration
	rounds     int
	rate       float64
	roundTrip  time.Duration
	lines      []string
	loads      []string
	reports    []string
	seed       uint64
	noProgress bool
	// binary is the program that is started as coordinator.
	binary string
}

const long = `Measure the cost of an atomic commit across two databases. The benchmark transfers
money with gavel and with hand-written two-phase commit, in a different order each round. After
every measurement, it checks that no money is lost.

Without --resource, it starts two temporary PostgreSQL servers and sets them up with gavel init.
It also simulates a network between the client, the coordinator and each database (--apart). With
--resource, it creates the table gavel_bench_account in each database and drops the table at the
end. Each server must allow one prepared transaction per client, up to 64.

A line is one way to run a transfer. Without --lines, the benchmark measures nine common lines
and prints one table, with these defaults:
` + briefFlags + `

It exits 0 if no money is lost, 1 if some is, 2 for a wrong command line, 3 if a database does not
answer, and 4 if a server allows too few prepared transactions.

Lines:
`

// formatLineNames lists the lines, a few to a line of text.
func formatLineNames() string {
	var b strings.Builder
	for names := range slices.Chunk(bench.Names(), 3) {
		b.WriteString("  " + strings.Join(names, ", ") + "\n")
	}
	return strings.TrimRight(b.String(), "\n")
}

// Command is `gavel bench`.
func Command(io ui.IO) *cobra.Command {
	o := options{resources: map[string]string{}}
	cmd := &cobra.Command{
		Use:   "bench [--resource A=URL --resource B=URL]",
		Short: "Measure what an atomic commit costs, compared with hand-written SQL",
		Long:  long + formatLineNames(),
		Example: `  gavel bench --rounds 1
  gavel bench --clients 16 --duration 5s --report report.md --report report.json
  gavel bench --lines all
  gavel bench --clients 256 --loads wrong-rows,errors,locked
  gavel bench --lines server-classic-applied --resource a=env:ADMIN_A --resource b=env:ADMIN_B`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var err error
			if o.binary, err = os.Executable(); err != nil {
				return fmt.Errorf("bench: find the program's own file: %w", err)
			}
			if len(o.resources) > 0 && !cmd.Flags().Changed("apart") {
				o.roundTrip = 0
			}
			if len(o.lines) == 0 {
				if err := setBriefDefaults(cmd.Flags()); err != nil {
					return err
				}
			}
			return o.run(cmd.Context(), io)
		},
	}
	o.addFlags(cmd.Flags())
	cmd.AddCommand(relaysCommand(io))
	return cmd
}

// briefFlags are the defaults of a run without --lines. Many short rounds give steadier medians
// than a few long ones.
const briefFlags = "--clients=8,64,256 --loads=hot,zipf --rounds=11 --duration=1s --branches=0 " +
	"--rate=0"

func setBriefDefaults(fs *pflag.FlagSet) error {
	for flag := range strings.FieldsSeq(briefFlags) {
		name, value, _ := strings.Cut(strings.TrimPrefix(flag, "--"), "=")
		if fs.Changed(name) {
			continue
		}
		if err := fs.Set(name, value); err != nil {
			return err
		}
	}
	return nil
}

func (o *options) addFlags(fs *pflag.FlagSet) {
	settings.AddResources(fs, o.resources)
	fs.IntSliceVar(&o.clients, "clients", []int{1, 8, 32, 64}, "numbers of concurrent clients, "+
		"each measured separately")
	fs.StringSliceVar(&o.loads, "loads", nil, "workloads to measure in addition to uniform "+
		"accounts: hot, zipf, and for groups wrong-rows, errors, locked; or none")
	fs.IntSliceVar(&o.branches, "branches", []int{2, 4, 8}, "numbers of databases in a transfer, "+
		"for the cost of more branches; 0 skips it")
	input.DurationVar(fs, &o.duration, "duration", 1500*time.Millisecond,
		"duration of one measurement; warm-up adds a fifth, and measurements with --apart take "+
			"half as long")
	fs.IntVar(&o.rounds, "rounds", 5, "how many times everything is measured")
	fs.Float64Var(&o.rate, "rate", 0.25, "arrival rate for latencies, as a fraction of the best "+
		"throughput of 2pc-pipelined-log; 0 skips latencies")
	input.DurationVar(fs, &o.roundTrip, "apart", 500*time.Microsecond,
		"simulated network round-trip time between client, coordinator and databases; 0 skips "+
			"these measurements")
	fs.StringSliceVar(&o.lines, "lines", nil, "lines to measure in detail, together with their "+
		"baselines; or all")
	fs.StringSliceVar(&o.reports, "report", nil, "write the report to this `FILE`, .json or .md "+
		"(repeat the flag for both)")
	fs.Uint64Var(&o.seed, "seed", 0, "seed of order, accounts and amounts; 0 chooses one at random")
	fs.BoolVar(&o.noProgress, "no-progress", false, "show no progress")
}

// validate refuses, before anything is started, what would fail after all the work.
func (o *options) validate() error {
	if err := settings.CheckResources(o.resources); err != nil {
		return err
	}
	if len(o.resources) == 1 {
		return exit.Usagef("Give two --resource flags, or none.", "--resource must be given twice "+
			"or not at all")
	}
	for _, file := range o.reports {
		if ext := filepath.Ext(file); ext != ".json" && ext != ".md" {
			return exit.Usagef("", "--report must end in .json or .md (got %s)", file)
		}
		if info, err := os.Stat(filepath.Dir(file)); err != nil || !info.IsDir() {
			return exit.Usagef("Create the directory first.",
				"--report %s: there is no such directory", file)
		}
	}
	if o.roundTrip < 0 || o.roundTrip > maxRoundTrip {
		return exit.Usagef("", "--apart must be between 0 and %v (got %v)",
			maxRoundTrip, o.roundTrip)
	}
	if o.roundTrip > 0 && len(o.resources) > 0 {
		return exit.Usagef("Leave out --apart, or --resource.",
			"--apart is for the private servers, and not for databases of --resource")
	}
	for _, n := range o.branches {
		if n != 0 && (n < 2 || n > privateDatabases) {
			return exit.Usagef("", "--branches must be 0 or between 2 and %d (got %d)",
				privateDatabases, n)
		}
	}
	if len(o.clients) == 0 {
		return exit.Usagef("", "--clients must name at least one number")
	}
	if o.duration == 0 || o.rounds == 0 {
		return exit.Usagef("", "--duration and --rounds must be positive")
	}
	// Two stand in for databases that do not exist yet.
	err := o.benchConfig(&databases{resources: []bench.Resource{{}, {}},
		hasMarkers: true}).Validate()
	if err != nil {
		return exit.Usagef("See gavel bench --help.", "%v", err)
	}
	return nil
}

func (o *options) benchConfig(dbs *databases) bench.Config {
	clients := slices.Compact(slices.Sorted(slices.Values(o.clients)))
	branches := slices.Compact(slices.Sorted(slices.Values(o.branches)))
	branches = slices.DeleteFunc(branches, func(n int) bool { return n == 0 })
	lines := o.lines
	if len(lines) == 0 {
		lines = bench.DefaultLines()
	} else if slices.Equal(lines, []string{"all"}) {
		lines = nil
	}
	var loads []bench.Mode
	for _, load := range slices.Compact(slices.Sorted(slices.Values(o.loads))) {
		if load != "none" {
			loads = append(loads, bench.Mode(load))
		}
	}
	return bench.Config{Resources: dbs.resources, Markers: dbs.hasMarkers, Clients: clients,
		Branches: branches, Duration: o.duration, Rounds: o.rounds, Rate: o.rate, Lines: lines,
		Loads: loads, Seed: o.seed, Version: build.Read().Version}
}

// run is the whole benchmark, with its cleaning up, also after an interruption.
func (o *options) run(ctx context.Context, io ui.IO) (err error) {
	if err := o.validate(); err != nil {
		return err
	}
	if o.seed == 0 {
		o.seed = rand.Uint64N(1_000_000) + 1
	}
	dir, err := os.MkdirTemp("", "gavel-bench-")
	if err != nil {
		return fmt.Errorf("bench: make a directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	dbs, err := o.openDatabases(ctx, io, dir)
	if err != nil {
		return explainError(err)
	}
	// Cleaning up must not depend on a context that may be why it is needed.
	defer func() { err = errors.Join(err, dbs.stop(context.WithoutCancel(ctx))) }()
	report, err := o.measure(ctx, io, dir, dbs)
	if err == nil && o.roundTrip > 0 {
		var distanceReport *bench.Report
		if distanceReport, err = o.measureOverRelays(ctx, io, dir, dbs); err == nil {
			report.Join(distanceReport)
		}
	}
	if err != nil {
		return explainError(err)
	}
	return o.writeResults(io, report)
}

// stopTimeout is how long a process of ours may take to end in order.
const stopTimeout = 20 * time.Second

// stopProcess ends one, also after an interruption. An exit code that is not 0 says that it had not
// survived the run, whatever its clients saw.
func stopProcess(ctx context.Context, p interface{ Stop(context.Context) error }) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	return p.Stop(ctx)
}

// startCoordinator makes a log in dir and starts a coordinator on it, as an operator would.
func startCoordinator(
	ctx context.Context, binary, dir string, dbs *databases,
) (*child.Process, error) {
	log := filepath.Join(dir, "log")
	if _, err := coordinator.Init(vfs.OS(), log); err != nil {
		return nil, err
	}
	p := child.Coordinator(binary, dir, "coordinator", "--data", log)
	for i, r := range dbs.resources {
		p.AddResource("--resource", r.Name, dbs.urls[i])
	}
	return p, p.Start(ctx)
}

// measure starts the coordinator process and lets the bench run beside it.
func (o *options) measure(
	ctx context.Context, io ui.IO, dir string, dbs *databases,
) (_ *bench.Report, err error) {
	c, err := startCoordinator(ctx, o.binary, dir, dbs)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, stopProcess(ctx, c)) }()
	cfg := o.benchConfig(dbs)
	cfg.Dir, cfg.Coordinator = dir, c.GRPC
	cfg.Processes = dbs.processes(c)
	fmt.Fprintf(io.Out, "gavel bench: transfers between %s (seed %d)\n", dbs.description, o.seed)
	defer o.showProgress(io, &cfg, "measurements")()
	return bench.Run(ctx, cfg)
}

// showProgress shows the progress of a run until it is done.
func (o *options) showProgress(io ui.IO, cfg *bench.Config, title string) (done func()) {
	if o.noProgress {
		return func() {}
	}
	// The bar is drawn by a goroutine of its own, so its title says nothing that changes.
	bar := io.NewBar(title, ui.Items, 0)
	cfg.Progress = func(done, total int) { bar.Set(int64(done), int64(total)) }
	return bar.Done
}

// explainError gives an error of the bench its exit code, and its meaning for the data.
func explainError(err error) error {
	const dropped = "The benchmark's own tables are dropped; nothing else was changed."
	e := &exit.Error{What: err.Error(), Err: err, Data: dropped}
	switch {
	case errors.Is(err, bench.ErrAudit):
		e.Code = exit.Failure
		e.Do = "Ignore all figures of this run. Run it again with the same seed, and report the " +
			"fault."
	case errors.Is(err, bench.ErrConfig):
		e.Code, e.Data = exit.Usage, ""
	case errors.Is(err, bench.ErrUnreachable):
		e.Code, e.Do = exit.Unreachable, "Check the address, and that the server is running."
	case errors.Is(err, bench.ErrCapacity):
		e.Code = exit.Refused
		e.Do = "Raise the setting and restart the server, or measure with fewer --clients."
	case errors.Is(err, bench.ErrTable):
		e.Code, e.Data = exit.Refused, "Nothing was changed there."
		e.Do = "Wait if another benchmark is running there. If one was killed, drop the table."
	default:
		return err
	}
	return e
}
