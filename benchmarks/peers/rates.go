package main

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/prometheus/procfs"

	"github.com/gavel-tx/gavel/internal/lab/bench"
)

// sample is one measurement, or the sum of several.
type sample struct {
	transfers int
	seconds   float64
	// These are CPU times in seconds. The application's time includes its JIT compiler.
	application, compiler, coordinator, databases float64
	// machine is the time of all CPUs in seconds, and idle is its unused part.
	machine, idle float64
}

func (s *sample) add(other sample) {
	s.transfers += other.transfers
	s.seconds += other.seconds
	s.addCPU(other, 1)
}

func (s *sample) addCPU(other sample, sign float64) {
	s.application += sign * other.application
	s.compiler += sign * other.compiler
	s.coordinator += sign * other.coordinator
	s.databases += sign * other.databases
	s.machine += sign * other.machine
	s.idle += sign * other.idle
}

// compilerShare returns the fraction of one CPU that the JIT compiler used.
func (s *sample) compilerShare() float64 { return s.compiler / s.seconds }

type cell struct {
	line string
	load load
}

// comparison is a run that measures rates.
type comparison struct {
	*benchmark
	workers []*worker
	installation
	// withDelegate serves the lines with the delegate. It is nil if no such line is selected.
	withDelegate *installation

	// samples has one sample for each round.
	samples map[cell][]sample
	// statements has, for each line, the statements per transfer of application and coordinator.
	statements map[string][2]float64
	roundTrip  time.Duration
}

// newComparison returns a run at the two PostgreSQL servers.
func (b *benchmark) newComparison() *comparison {
	c := &comparison{benchmark: b, installation: *newInstallation(b.Rigs[0]),
		samples: map[cell][]sample{}, statements: map[string][2]float64{}}
	if len(b.Rigs) > 1 {
		c.withDelegate = newInstallation(b.Rigs[1])
	}
	return c
}

func (b *benchmark) measureRates(ctx context.Context) error {
	c := b.newComparison()
	return runSteps(ctx, c.startWorkers, c.measureLocal,
		func(ctx context.Context) error {
			return c.measureApart(ctx, hostRoundTrip, listDistantLoads())
		},
		c.countStatements, c.writeReport, c.writeChart)
}

func runSteps(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (c *comparison) startWorkers(ctx context.Context) error {
	if err := c.restartCoordinators(ctx, direct); err != nil {
		return err
	}
	for _, l := range c.selectLines() {
		w, err := c.startWorker(ctx, l)
		if err != nil {
			return err
		}
		c.workers = append(c.workers, w)
		if err := c.connect(ctx, w, direct, direct, l.poolSize()); err != nil {
			return err
		}
	}
	return nil
}

// warmTransfers gives each connection about 100 transfers. Drivers prepare a statement after 5
// uses, and PostgreSQL keeps its plan after 5 more. The JIT compiler of Node.js needs the rest.
const warmTransfers = 3000

// warmUpOtherRuntimes warms up the workers that are not JVMs.
func (c *comparison) warmUpOtherRuntimes(ctx context.Context) error {
	deadline := time.Now().Add(c.warmUp)
	for _, w := range c.workers {
		for done := 0; !w.isJava() && done < warmTransfers && time.Now().Before(deadline); {
			s, err := c.runCounted(ctx, w, busy, c.Duration)
			if err != nil {
				return err
			}
			done += s.transfers
		}
	}
	return nil
}

// warmShare is the [sample.compilerShare] below which a JVM is warm.
const warmShare = 0.04

// warmUpLoads runs the loads of each worker twice. It then keeps running the JVM whose compiler
// was busiest, until all JVMs are warm or the time is over.
func (c *comparison) warmUpLoads(ctx context.Context, loads ...load) error {
	deadline := time.Now().Add(c.warmUp)
	shares := make([]float64, len(c.workers))
	for pass := 0; ; pass++ {
		i := pass % len(shares)
		if pass >= 2*len(shares) {
			i = slices.Index(shares, slices.Max(shares))
			if shares[i] < warmShare || time.Now().After(deadline) {
				return nil
			}
		}
		w := c.workers[i]
		var total sample
		for _, ld := range loads {
			if !w.hasLoad(ld) {
				continue
			}
			s, err := c.measure(ctx, w, ld)
			if err != nil {
				return err
			}
			total.add(s)
		}
		shares[i] = total.compilerShare()
		log.Printf("warm-up of %s: JIT compiler at %.0f%% of a CPU", w.name, 100*shares[i])
	}
}

// measureLocal finishes one family of lines before it warms up the next. A worker that is idle for
// minutes loses its warm state, such as its HTTP connections.
func (c *comparison) measureLocal(ctx context.Context) error {
	all, families := c.workers, map[string][]*worker{}
	defer func() { c.workers = all }()
	for _, w := range all {
		families[w.family()] = append(families[w.family()], w)
	}
	for _, c.workers = range families {
		if err := c.warmUpOtherRuntimes(ctx); err != nil {
			return err
		}
		if err := c.warmUpLoads(ctx, listLocalLoads()...); err != nil {
			return err
		}
		if err := c.measureRounds(ctx, listLocalLoads()...); err != nil {
			return err
		}
	}
	return nil
}

// measureRounds measures the lines of a load one after the other, so a slow period of the machine
// affects both sides of a ratio.
func (c *comparison) measureRounds(ctx context.Context, loads ...load) error {
	for round := range c.Rounds {
		log.Printf("round %d of %d", round+1, c.Rounds)
		for _, ld := range loads {
			if err := c.measureRound(ctx, ld); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *comparison) measureRound(ctx context.Context, ld load) error {
	for _, i := range rand.Perm(len(c.workers)) {
		w := c.workers[i]
		if !w.hasLoad(ld) {
			continue
		}
		s, err := c.measure(ctx, w, ld)
		if err != nil {
			return err
		}
		at := cell{w.name, ld}
		c.samples[at] = append(c.samples[at], s)
	}
	return nil
}

// measure begins with a short unrecorded run, in which the pools check their idle connections.
func (c *comparison) measure(ctx context.Context, w *worker, ld load) (sample, error) {
	if _, err := c.runCounted(ctx, w, ld, c.Duration/8); err != nil {
		return sample{}, err
	}
	before, err := c.readCPU(w)
	if err != nil {
		return sample{}, err
	}
	s, err := c.runCounted(ctx, w, ld, c.Duration)
	if err != nil {
		return s, err
	}
	after, err := c.readCPU(w)
	if err != nil {
		return s, err
	}
	s.addCPU(after, 1)
	s.addCPU(before, -1)
	at := c.findInstallation(w)
	if err := at.sums.audit(ctx, at.rig); err != nil {
		return s, fmt.Errorf("%s with %s: %w", w.name, ld.title, err)
	}
	return s, nil
}

// runCounted adds the transfers of a run to the expected sums.
func (c *comparison) runCounted(
	ctx context.Context, w *worker, ld load, d time.Duration,
) (sample, error) {
	s, err := w.runLoad(ctx, ld, d)
	at := c.findInstallation(w)
	at.sums = at.sums.addTransfers(s.transfers, ld.databases)
	if err == nil && w.name == goDecided {
		// The last transfers may still be in phase two.
		err = c.rig.AwaitNothingPrepared(ctx)
	}
	return s, err
}

func (c *comparison) readCPU(w *worker) (s sample, err error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return s, err
	}
	at := c.findInstallation(w)
	processes := bench.Processes{Application: w.proc.PID(), Databases: at.serverPIDs}
	if w.usesGavel() {
		processes.Coordinator = at.coordinator.PID()
	}
	millis := processes.ReadCPUTime(proc)
	s.application = millis[bench.CostApplication] / 1000
	s.coordinator = millis[bench.CostCoordinator] / 1000
	s.databases = millis[bench.CostDatabases] / 1000
	stat, err := proc.Stat()
	if err != nil {
		return s, err
	}
	all := stat.CPUTotal
	s.idle = all.Idle + all.Iowait
	s.machine = s.idle + all.User + all.Nice + all.System + all.IRQ + all.SoftIRQ + all.Steal
	s.compiler, err = w.readCompilerSeconds()
	return s, err
}

// reconnect keeps the warm process, and warms up its new connections for a load.
func (c *comparison) reconnect(
	ctx context.Context, w *worker, ld load, toBanks, toCoordinator route,
) error {
	// The recovery of a peer needs one more connection.
	if err := c.connect(ctx, w, toBanks, toCoordinator, ld.callers+1); err != nil {
		return err
	}
	// The first transfer opens the connections, and drivers prepare a statement on its fifth use.
	for range 10 {
		if _, err := c.runCounted(ctx, w, ld, c.Duration/50); err != nil {
			return err
		}
	}
	return nil
}

// measureApart puts application, coordinator and both databases on separate simulated hosts. The
// last load must have the most callers.
func (c *comparison) measureApart(
	ctx context.Context, roundTrip time.Duration, loads []load,
) error {
	largest := loads[len(loads)-1]
	relays, err := c.startRelays(ctx, roundTrip)
	if err != nil {
		return err
	}
	if err := c.restartCoordinators(ctx, relays.RelayTo); err != nil {
		return err
	}
	for _, w := range c.workers {
		if !w.hasLoad(largest) {
			continue
		}
		if err := c.reconnect(ctx, w, largest, relays.RelayTo, relays.RelayTo); err != nil {
			return err
		}
	}
	if err := c.measureRounds(ctx, loads...); err != nil {
		return err
	}
	c.roundTrip, err = measureRoundTrip(ctx, relays.RelayTo)
	return err
}

// countStatements follows the rates, because a tap slows down its connections.
func (c *comparison) countStatements(ctx context.Context) error {
	var coordinator tap
	if err := c.restartCoordinators(ctx, c.routeThrough(&coordinator)); err != nil {
		return err
	}
	for _, w := range c.workers {
		var application tap
		if err := c.reconnect(ctx, w, single, c.routeThrough(&application), direct); err != nil {
			return err
		}
		application.statements.Store(0)
		coordinator.statements.Store(0)
		s, err := c.runCounted(ctx, w, single, c.Duration/2)
		if err != nil {
			return err
		}
		counts := [2]float64{float64(application.statements.Load()) / float64(s.transfers)}
		if w.usesGavel() {
			counts[1] = float64(coordinator.statements.Load()) / float64(s.transfers)
		}
		c.statements[w.name] = counts
		at := c.findInstallation(w)
		if err := at.sums.audit(ctx, at.rig); err != nil {
			return err
		}
	}
	return nil
}
