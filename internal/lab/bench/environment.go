package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// environment is everything that lines share for the time of a run. All of it is there from the
// first cell to the last, so no line has the machine more to itself than another.
type environment struct {
	cfg   Config
	banks []*bank
	// runID is in the names that are prepared by hand, so no other run's are taken for ours.
	runID     string
	decisions *decisionLog
	// pinCount counts the lines that were opened on pinned connections; it is in the names
	// too.
	pinCount int
	// The two coordinators, and where health is asked for.
	server, embedded decider
	health           *grpc.ClientConn
	// namePrefixes are the beginnings of all names that this run prepares.
	namePrefixes []string
	// logs are those of the coordinators.
	logs []txn.LogID
	// closers end the rest, in the reverse order.
	closers []func() error
}

// decider is a coordinator as clients see it.
type decider interface {
	client.Decider
	client.Rollbacker
}

// settleTimeout bounds every wait for what goes on in the background.
const settleTimeout = 30 * time.Second

// openEnvironment makes everything, or leaves nothing.
func openEnvironment(ctx context.Context, cfg Config) (_ *environment, err error) {
	w := &environment{cfg: cfg, runID: strconv.FormatUint(cfg.Seed, 36)}
	w.namePrefixes = []string{w.namePrefix()}
	defer func() {
		if err != nil {
			err = errors.Join(err, w.close(context.WithoutCancel(ctx)))
		}
	}()
	for i, r := range cfg.Resources {
		b, err := openBank(ctx, r, cfg.maxClients(i))
		if err != nil {
			return nil, err
		}
		w.banks = append(w.banks, b)
	}
	if err := checkCapacity(w.banks, cfg); err != nil {
		return nil, err
	}
	for _, b := range w.banks {
		if err := b.populateTable(ctx, cfg.Accounts); err != nil {
			return nil, err
		}
	}
	if err := w.openDecisions(); err != nil || cfg.isSession {
		return w, err
	}
	embedded, err := w.OpenEmbedded(ctx, cfg.Resources)
	if err != nil {
		return nil, err
	}
	w.embedded = timedDecider{embedded}
	if err := w.awaitReady(ctx, w.embedded); err != nil {
		return nil, err
	}
	return w, w.openServer(ctx)
}

func (w *environment) namePrefix() string { return "gavel_bench_" + w.runID + "_" }

func (w *environment) openDecisions() error {
	var err error
	w.decisions, err = newDecisionLog(vfs.OS(), filepath.Join(w.cfg.Dir, "decisions"))
	if err == nil {
		w.closers = append(w.closers, w.decisions.close)
	}
	return err
}

// OpenEmbedded opens a coordinator in this process, as an application would.
func (w *environment) OpenEmbedded(
	ctx context.Context, resources []Resource,
) (*coordinator.Coordinator, error) {
	dir := filepath.Join(w.cfg.Dir, "embedded")
	if _, err := coordinator.Init(vfs.OS(), dir); err != nil {
		return nil, err
	}
	cfg := coordinator.Config{Dir: dir, Logger: slog.New(slog.DiscardHandler)}
	for _, b := range resources {
		manager, err := postgres.New(postgres.Config{Name: b.Name,
			DSN: cmp.Or(b.CoordinatorDSN, b.DSN), OwnerRole: b.OwnerRole})
		if err != nil {
			return nil, err
		}
		w.closers = append(w.closers, manager.Close)
		cfg.Resources = append(cfg.Resources, coordinator.Resource{Name: b.Name, Kind: "postgres",
			Manager: manager})
	}
	c, err := coordinator.Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	w.closers = append(w.closers, c.Close)
	return c, nil
}

// openServer connects to the coordinator process.
func (w *environment) openServer(ctx context.Context) error {
	c, err := remote.Dial(w.cfg.Coordinator)
	if err != nil {
		return err
	}
	w.closers = append(w.closers, c.Close)
	w.server = timedDecider{c}
	w.health, err = grpc.NewClient(w.cfg.Coordinator,
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	w.closers = append(w.closers, w.health.Close)
	return w.awaitReady(ctx, w.server)
}

// pollInterval is the time between two questions to a coordinator that is starting.
const pollInterval = 10 * time.Millisecond

// awaitReady waits until a coordinator has registered every database, by beginning a transaction on
// all of them. It also learns the names that this coordinator's branches have.
func (w *environment) awaitReady(ctx context.Context, d decider) error {
	ctx, cancel := context.WithTimeoutCause(ctx, settleTimeout, ErrUnreachable)
	defer cancel()
	var names []string
	for _, b := range w.banks {
		names = append(names, b.Name)
	}
	for {
		begun, err := d.Begin(ctx, txn.BeginRequest{Resources: names})
		if err == nil {
			name := begun.Branches[0].Name.String()
			w.namePrefixes = append(w.namePrefixes, txn.NamePrefix+strings.Split(name, ".")[1]+".")
			w.logs = append(w.logs, begun.ID.Log())
			_, err = d.Rollback(ctx, begun.ID, "only a question")
			return err
		}
		if r := txn.ReasonOf(err); r != txn.ReasonNotReady && r != txn.ReasonNoResource {
			return err
		}
		if !pause.For(ctx, pollInterval) {
			return fmt.Errorf("bench: wait for the coordinator: %w: %w", context.Cause(ctx), err)
		}
	}
}

// ErrAudit is wrapped by the error of a run in which money was lost or made, or a branch stayed
// prepared.
var ErrAudit = errors.New("bench: the audit failed")

// awaitIdle waits until no branch of this run is prepared, and no marker of a commit is left: what
// a line leaves to be done after its answer must not be charged to the next one.
func (w *environment) awaitIdle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	for _, b := range w.banks {
		if err := b.awaitNonePrepared(ctx, w.namePrefixes); err != nil {
			return err
		}
	}
	if w.cfg.Markers {
		return w.banks[0].awaitNoMarkers(ctx, w.logs)
	}
	return nil
}

// vacuum clears away what a round has left.
func (w *environment) vacuum(ctx context.Context) error {
	for _, b := range w.banks {
		if err := b.vacuum(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (w *environment) auditBalances(ctx context.Context) error {
	var all int64
	for _, b := range w.banks {
		sum, err := b.sumBalances(ctx)
		if err != nil {
			return err
		}
		all += sum
	}
	if want := w.expectedTotal(); all != want {
		return fmt.Errorf("%w: all balances add up to %d, and were %d", ErrAudit, all, want)
	}
	return nil
}

// expectedTotal is what all balances add up to, before and after.
func (w *environment) expectedTotal() int64 {
	return int64(len(w.banks)) * int64(w.cfg.Accounts) * openingBalance
}

// close ends everything and drops the tables. The coordinators, which finish what is in doubt, go
// only when there is nothing left, or nothing moves: a prepared branch would hold on to the table.
func (w *environment) close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*settleTimeout)
	defer cancel()
	var errs []error
	for _, b := range w.banks {
		if b.ownsTable {
			errs = append(errs, b.rollBackPrepared(ctx, w.namePrefixes[:1]))
		}
	}
	if err := w.awaitIdle(ctx); !errors.Is(err, ErrAudit) {
		errs = append(errs, err)
	}
	for i := len(w.closers) - 1; i >= 0; i-- {
		errs = append(errs, w.closers[i]())
	}
	if w.cfg.Markers && len(w.banks) > 0 {
		errs = append(errs, w.banks[0].deleteMarkers(ctx, w.logs))
	}
	for _, b := range w.banks {
		errs = append(errs, b.close(ctx))
	}
	return errors.Join(errs...)
}
