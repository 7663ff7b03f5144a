package demo

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

type scenario struct {
	io    ui.IO
	o     options
	dir   string
	start time.Time
	step  int
	// watchdog is set back by each step and each commit.
	watchdog *time.Timer

	coordinator *child.Process
	log         txn.LogID
}

func (s *scenario) printLine(format string, args ...any) {
	fmt.Fprintf(s.io.Out, format+"\n", args...)
}

func (s *scenario) printStep(format string, args ...any) {
	s.watchdog.Reset(stallTimeout)
	s.step++
	s.printLine("\n%d  "+format, append([]any{s.step}, args...)...)
}

func (s *scenario) printField(what, format string, args ...any) {
	s.printLine("     %-12s %s", what, fmt.Sprintf(format, args...))
}

func (s *scenario) logDir() string { return filepath.Join(s.dir, "log") }

// run plays the scenario, from the first transfer to the audit.
func (s *scenario) run(ctx context.Context, b banks) (err error) {
	s.printStep("Two databases, ready after %s", formatDuration(s.io.Now().Sub(s.start)))
	for _, line := range b.describe() {
		s.printLine("     %s", line)
	}
	s.printField("money", "%d accounts in each, %d in all", accounts, totalBalance)
	if err := s.openCoordinator(ctx, b); err != nil {
		return err
	}
	// Whatever happens, the process is gone when the demo is.
	defer s.coordinator.Kill()
	c, err := remote.Dial(s.coordinator.GRPC, remote.WithPauses(
		remote.Pauses{First: 5 * time.Millisecond, Most: 50 * time.Millisecond}))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	t := newTraffic(b, c)
	running, stop := context.WithCancel(ctx)
	defer func() { stop(); t.wg.Wait() }()
	s.printStep("%d clients move money; each transfer changes both databases or none", s.o.clients)
	s.printLine("     The coordinator is killed (kill -9) at random moments, until it dies between")
	s.printLine("     a decision and its second phase.")
	t.start(running, s.o.clients, s.o.seed)
	w, err := s.killUntilInDoubt(ctx, b, t)
	if err != nil {
		return err
	}
	s.printCrash(w)
	took, err := s.restartAndRecover(ctx, b, w)
	if err != nil {
		return err
	}
	answers, err := s.finishTraffic(ctx, t)
	if err != nil {
		return err
	}
	if err := s.drainAndStop(ctx, b, w); err != nil {
		return err
	}
	return s.auditAndReport(ctx, b, w, answers, took)
}

// openCoordinator makes a log and starts the production binary on it.
func (s *scenario) openCoordinator(ctx context.Context, b banks) (err error) {
	if s.log, err = coordinator.Init(vfs.OS(), s.logDir()); err != nil {
		return err
	}
	// How long an orphan waits is politeness; a demonstration is in a hurry.
	s.coordinator = child.Coordinator(s.o.binary, s.dir, "coordinator", "--data", s.logDir(),
		"--grace", "200ms", "--sweep", "100ms")
	for i, url := range b.urls() {
		s.coordinator.AddResource("--resource", bankNames[i], url)
	}
	if err := s.coordinator.Launch(ctx); err != nil {
		return err
	}
	s.printStep("A coordinator, the binary you would run")
	s.printField("process", "%d at %s", s.coordinator.PID(), s.coordinator.GRPC)
	s.printField("log", "%s, every decision is on disk before a client receives it", s.log)
	return nil
}

// crashState is a transaction whose coordinator died between its decision and its end, as read
// while no coordinator ran: the decision from the log, the prepared branches from the databases.
type crashState struct {
	id            txn.ID
	key           string
	names         [2]txn.Name
	stillPrepared [2]bool
	// decisions have no end in the log; prepared are all branches in the databases.
	decisions int
	prepared  [2]map[txn.Name]bool
	kills     int
	fence     txn.Fence
}

// maxKills bounds killUntilInDoubt: one kill in two or three meets the window. minKills are made in
// any case, so the audit has something to say about clients whose coordinator died under them.
const (
	maxKills = 300
	minKills = 3
)

// killUntilInDoubt kills the coordinator until it has died in the window.
func (s *scenario) killUntilInDoubt(ctx context.Context, b banks, t *traffic) (crashState, error) {
	random := rand.New(rand.NewPCG(s.o.seed, 0))
	bar := s.io.NewBar("transfers so far", ui.Items, int64(s.o.transfers))
	defer bar.Done()
	progress := s.trackProgress(bar, s.o.transfers-1)
	for kills := 1; kills <= maxKills; kills++ {
		if err := s.awaitTraffic(ctx, t, random, progress); err != nil {
			return crashState{}, err
		}
		s.coordinator.Kill()
		w, found, err := s.inspectCrash(ctx, b)
		if w.kills = kills; found && kills >= minKills || err != nil {
			return w, err
		}
		if err := s.coordinator.Launch(ctx); err != nil {
			return crashState{}, err
		}
	}
	return crashState{}, fmt.Errorf("demo: none of %d kills hit a moment between a decision "+
		"and its second phase",
		maxKills)
}

// awaitTraffic waits for the first commits of this life of the coordinator, and then for a random
// moment: phase two of some client is under way nearly always.
func (s *scenario) awaitTraffic(
	ctx context.Context, t *traffic, random *rand.Rand, progress func(int),
) error {
	done, _, err := t.committedCount()
	if err == nil {
		err = t.awaitCommits(ctx, done+1, progress)
	}
	if err != nil {
		return err
	}
	if !pause.For(ctx, time.Duration(5+random.IntN(76))*time.Millisecond) {
		return context.Cause(ctx)
	}
	return nil
}

// inspectCrash reads log and databases while the coordinator is dead.
func (s *scenario) inspectCrash(
	ctx context.Context, b banks,
) (w crashState, found bool, err error) {
	state, info, err := coordinator.ReadState(vfs.OS(), s.logDir())
	if err != nil {
		return w, false, err
	}
	// Whoever asks now does so in the place of the next epoch: nobody else speaks for the log, and
	// the dead one must not, should it still have a word on its way.
	w.fence = txn.Fence{Log: info.ID, Epoch: info.Epoch + 1, LSN: info.Tail}
	if w.prepared, err = b.listPrepared(ctx, w.fence); err != nil {
		return w, false, err
	}
	open := state.OpenDecisions()
	w.decisions = len(open)
	for _, d := range open {
		half := w.forDecision(d, state)
		if half.stillPrepared[0] || half.stillPrepared[1] {
			w, found = half, true
		}
		if half.stillPrepared[0] != half.stillPrepared[1] {
			// Committed here and prepared there: the picture that nobody wants to see.
			return w, true, nil
		}
	}
	return w, found, nil
}

// forDecision is the same crash with an eye on one decision.
func (w crashState) forDecision(d *protocol.Decided, state *protocol.State) crashState {
	w.id, w.key, w.stillPrepared = d.Commit.ID, d.Commit.Label, [2]bool{}
	for _, branch := range d.Commit.Branches {
		i := slices.Index(bankNames[:], state.Resources()[branch.RM-1].Name)
		w.names[i] = txn.NameOf(d.Commit.ID, branch.Branch)
		w.stillPrepared[i] = w.prepared[i][w.names[i]]
	}
	return w
}

// printCrash prints the crash as it is on disk.
func (s *scenario) printCrash(w crashState) {
	s.printStep("Kill %d. The coordinator is dead, and has left this", w.kills)
	s.printField("transaction", "%s (%s)", w.id, w.key)
	s.printField("log", "COMMIT is durable and END is missing: decided, not finished")
	for i, name := range bankNames {
		if w.stillPrepared[i] {
			s.printField(name, "PREPARED as %s, rows locked", w.names[i])
		} else {
			s.printField(name, "already committed")
		}
	}
	s.printField("in all", "%d decisions without an end, %d branches prepared", w.decisions,
		len(w.prepared[0])+len(w.prepared[1]))
}

// restartAndRecover starts the coordinator again and measures, from the moment it is started, how
// long it takes until the transaction of the crash is committed everywhere.
func (s *scenario) restartAndRecover(
	ctx context.Context, b banks, w crashState,
) (time.Duration, error) {
	begun := s.io.Now()
	if err := s.coordinator.Start(ctx); err != nil {
		return 0, err
	}
	s.printStep("The coordinator is started again and recovers automatically")
	err := s.pollPrepared(ctx, b, w.fence, func(now [2]map[txn.Name]bool) (bool, error) {
		has, err := b.hasLedgerEntry(ctx, w.key)
		return has[0] && has[1] && !now[0][w.names[0]] && !now[1][w.names[1]], err
	})
	if err != nil {
		return 0, fmt.Errorf("demo: %s was decided but not committed: %w", w.id, err)
	}
	took := s.io.Now().Sub(begun)
	s.printField(formatDuration(took), "%s is committed in both databases", w.key)
	err = s.pollPrepared(ctx, b, w.fence, func(now [2]map[txn.Name]bool) (bool, error) {
		for i := range now {
			for name := range w.prepared[i] {
				if now[i][name] {
					return false, nil
				}
			}
		}
		return true, nil
	})
	if err != nil {
		return 0, fmt.Errorf("demo: branches that the crash left prepared were not finished: %w",
			err)
	}
	s.printField(formatDuration(s.io.Now().Sub(begun)),
		"no branch from before the crash is in doubt")
	return took, nil
}

// pollInterval is the time between two looks at the databases.
const pollInterval = 2 * time.Millisecond

func (s *scenario) pollPrepared(
	ctx context.Context, b banks, f txn.Fence,
	done func([2]map[txn.Name]bool) (bool, error),
) error {
	return pause.Until(ctx, pollInterval, func() (bool, error) {
		select {
		case <-s.coordinator.Ended():
			return false, fmt.Errorf("the coordinator ended: %s\n%s", s.coordinator.ExitStatus(),
				s.coordinator.Tail())
		default:
		}
		now, err := b.listPrepared(ctx, f)
		if err != nil {
			return false, err
		}
		return done(now)
	})
}

// finishTraffic lets the clients do the rest.
func (s *scenario) finishTraffic(ctx context.Context, t *traffic) ([]attemptResult, error) {
	s.printStep("The clients continue and finish")
	bar := s.io.NewBar("transfers", ui.Items, int64(s.o.transfers))
	defer bar.Done()
	return t.finish(ctx, s.o.transfers, s.trackProgress(bar, s.o.transfers))
}

// trackProgress returns a function that takes the number of commits. The bar shows at most limit.
func (s *scenario) trackProgress(bar *ui.Bar, limit int) func(commits int) {
	last := 0
	return func(commits int) {
		if commits > last {
			s.watchdog.Reset(stallTimeout)
		}
		last = commits
		bar.Set(int64(min(commits, limit)), int64(s.o.transfers))
	}
}

// drainAndStop waits until the last orphan of an attempt that was rolled back is gone, and ends the
// coordinator in order.
func (s *scenario) drainAndStop(ctx context.Context, b banks, w crashState) error {
	err := s.pollPrepared(ctx, b, w.fence, func(now [2]map[txn.Name]bool) (bool, error) {
		return len(now[0])+len(now[1]) == 0, nil
	})
	if err != nil {
		return fmt.Errorf("demo: branches stay prepared: %w", err)
	}
	return s.coordinator.Stop(ctx)
}

// maxFaults bounds how many faults are told.
const maxFaults = 10

// auditAndReport audits the ledgers against all answers that the clients received.
func (s *scenario) auditAndReport(
	ctx context.Context, b banks, w crashState, answers []attemptResult, took time.Duration,
) error {
	all, err := b.readLedgers(ctx)
	if err != nil {
		return err
	}
	faults := auditLedgers(all, answers)
	rep, err := txlog.Verify(vfs.OS(), s.logDir(), nil)
	if err != nil {
		return err
	}
	for _, f := range rep.Faults {
		faults = append(faults, f)
	}
	left, err := b.countPrepared(ctx, w.fence)
	if err != nil {
		return err
	}
	if left > 0 {
		faults = append(faults, fmt.Errorf("%d branches are still prepared", left))
	}
	if len(faults) > 0 {
		return fmt.Errorf("demo: the proof failed: %w",
			errors.Join(faults[:min(len(faults), maxFaults)]...))
	}
	n := countAnswers(answers)
	s.printStep("The proof")
	s.printField("money", "%d before, %d after", totalBalance, all.sum)
	s.printField("transfers", "%d, each in both ledgers or in neither", len(all.ledgers[0]))
	s.printField("answers", "all correct: %d committed, %d rolled back and repeated, "+
		"%d unknown for a while",
		n.committed, n.rolledBack, n.inDoubt)
	s.printField("in doubt", "nothing: no branch is prepared in either database")
	s.printField("log", "every byte verified, %d records", rep.Records)
	s.printLine("\nEvery database voted; the gavel fell once. Recovery took %s, all of it %s.",
		formatDuration(took), formatDuration(s.io.Now().Sub(s.start)))
	return nil
}

func formatDuration(d time.Duration) string {
	if d < time.Second {
		return d.Round(time.Millisecond).String()
	}
	return d.Round(100 * time.Millisecond).String()
}
