// Package recover is `gavel recover`: what recovery would do, and, with --apply, doing it, with
// no coordinator left to do it by itself.
//
// Without --apply it reads: the log without its lock, and the resources' lists. With --apply it
// is a coordinator that takes no new transactions: it owns the log and begins a new epoch, so that
// whoever held them before can do nothing more, waits until all that needs no person is done, and
// goes. There is no second copy of the rules: both use the judgement of package
// coordinator/protocol.
package recover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// options are what the command can be told.
type options struct {
	place, witness    string
	refs              map[string]string
	apply, rebuild    bool
	isLossless        bool
	timeout           time.Duration
	rollBack          []string
	replaces          []string
	acceptCoordinator bool
	acceptNoWitness   bool
	acceptForeign     []string
	acceptIdentity    []string
	restored          restoredOptions
	experimental      bool
	format            ui.Format
	file              settings.File
	secure            settings.Secure
	log               settings.Log
}

const long = `Show every prepared branch, its state in the log, and what recovery would do.
Without --apply, the command changes nothing. It can then run on a copy of the log, or while a
coordinator is running.

--apply finishes all branches that need no manual action. It locks the log and starts a new
epoch. It refuses with exit code 4 if a coordinator owns the log, or if the log is a copy. A
shared log needs a witness.

Use --restored after you restore a database from a backup. It lists the transactions that
committed across databases but are missing from the restored database. It changes nothing.

Use --rebuild if the log is lost and you have no copy. It queries the resources for the outcome
of each prepared transaction. It proposes to finish the transactions with a proven outcome, and
shows how to do so with --apply. You must resolve the others yourself.

Exit codes: 0 nothing is left to do, 1 work remains, 3 a resource cannot be reached.`

// Command is `gavel recover`.
func Command(io ui.IO) *cobra.Command {
	o := options{refs: map[string]string{}, format: ui.Table,
		log: settings.Log{Format: "auto", Level: "info"}}
	cmd := &cobra.Command{
		Use:   "recover --data PLACE --resource NAME=URL ... [--apply]",
		Short: "Explain prepared branches, and finish them with --apply",
		Long:  long,
		Example: `  gavel recover --config /etc/gavel/coordinator.yaml
  gavel recover --data DIR --resource a=env:COORD_A --resource b=env:COORD_B
  gavel recover --data /var/lib/gavel --resource bank_a=env:COORD_A --apply --timeout 2m
  gavel recover --data DIR --resource b=env:COORD_B --restored b
  gavel recover --rebuild --resource a=env:COORD_A --resource b=env:COORD_B`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			o, err := o.withSettings(cmd.Flags().Changed)
			if err != nil {
				return err
			}
			return o.run(cmd.Context(), io)
		},
	}
	fs := cmd.Flags()
	o.file.AddFlag(fs, "the log, its witnesses, the resources and TLS")
	place.Var(fs, &o.place, "data", "`PLACE` of the log: "+logstore.Usage)
	settings.AddWitness(fs, &o.witness)
	settings.AddAcceptNoWitness(fs, &o.acceptNoWitness)
	settings.AddResources(fs, o.refs)
	fs.BoolVar(&o.apply, "apply", false, "finish all branches that need no manual action")
	input.DurationVar(fs, &o.timeout, "timeout", time.Minute, "time limit of the whole command")
	fs.StringSliceVar(&o.acceptForeign, "accept-foreign", nil,
		"with --apply: accept resource `NAME` although another log has prepared branches there")
	fs.StringSliceVar(&o.acceptIdentity, "accept-identity", nil,
		"with --apply: accept that the database of resource `NAME` was replaced")
	fs.StringSliceVar(&o.rollBack, "roll-back", nil, "with --apply: roll back branches that the "+
		"adopted log `LOG` had not decided. Check the data first: the lost log may have "+
		"committed some of them")
	o.restored.addFlags(fs)
	fs.BoolVar(&o.rebuild, "rebuild", false, "after the loss of the log, propose outcomes for "+
		"its prepared branches from evidence in the resources")
	fs.BoolVar(&o.isLossless, "lossless", false, "with --rebuild: declare that failovers of the "+
		"new log's PostgreSQL server lose no commits")
	fs.StringSliceVar(&o.replaces, "replaces", nil, "with --rebuild: `ID` of the lost log; with "+
		"--apply, --data is the location of the new log")
	fs.BoolVar(&o.acceptCoordinator, "accept-coordinator", false, "with --rebuild --apply: "+
		"continue although a coordinator still uses the lost log, unless only that coordinator "+
		"knows an outcome")
	settings.AddExperimental(fs, &o.experimental)
	fs.VarP(&o.format, "output", "o", "output format")
	o.secure.AddFlags(fs)
	o.log.AddFlags(fs)
	return cmd
}

func (o options) validate() error {
	switch {
	case o.place == "" && (!o.rebuild || o.apply):
		return exit.Usagef("Give --data PLACE, or --config FILE.", "--data must be given")
	case len(o.refs) == 0:
		return exit.Usagef("Give --resource NAME=URL for each resource of the log.",
			"--resource must be given at least once")
	case o.timeout <= 0:
		return exit.Usagef("", "--timeout must be positive (got %v)", o.timeout)
	case len(o.rollBack) > 0 && !o.apply:
		return exit.Usagef("Add --apply.", "--roll-back is only valid with --apply")
	}
	return cmp.Or(o.restored.validate(o.apply, o.refs), o.validateRebuild(),
		settings.CheckResources(o.refs))
}

func (o options) run(ctx context.Context, io ui.IO) (err error) {
	if err := o.validate(); err != nil {
		return err
	}
	log, err := o.log.NewLogger(io)
	if err != nil {
		return err
	}
	opened, err := resource.OpenAll(ctx, dsn.Source{Getenv: io.Getenv}, o.refs,
		resource.Options{TLS: o.secure.TLS(), Insecure: o.secure.Insecure,
			ExperimentalMySQL: o.experimental, Logger: log})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, resource.CloseAll(opened)) }()
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	if o.rebuild {
		return o.rebuildLog(ctx, io, log, opened)
	}
	src, err := o.openSource(ctx, io, log, opened)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, src.close()) }()
	if o.restored.name != "" {
		return o.compareRestored(ctx, io, src, opened)
	}
	if o.apply {
		return o.applyRecovery(ctx, io, log, src, o.coordinatorResources(opened), nil)
	}
	rep, err := o.inspect(ctx, io, src, o.coordinatorResources(opened))
	if err != nil {
		return err
	}
	return o.writeReport(io, rep)
}

func (o options) coordinatorResources(opened []resource.Opened) []coordinator.Resource {
	var out []coordinator.Resource
	for _, r := range opened {
		out = append(out, coordinator.Resource{Name: r.Name, Kind: r.Kind, Manager: r.Manager,
			AcceptForeign:  slices.Contains(o.acceptForeign, r.Name),
			AcceptIdentity: slices.Contains(o.acceptIdentity, r.Name)})
	}
	return out
}

// maxReadAttempts bounds how often a log that moves on is read again.
const maxReadAttempts = 5

// inspect makes the plan from outside. A participant that knows more of the log than was
// read says so; with a coordinator at work that is ordinary, and the log is read again.
func (o options) inspect(
	ctx context.Context, io ui.IO, src logSource, resources []coordinator.Resource,
) (report, error) {
	for try := 1; ; try++ {
		rep, err := o.inspectOnce(ctx, io, src, resources)
		logMoved := errors.Is(err, participant.ErrRegression) && rep.Running ||
			errors.Is(err, txlog.ErrMoved)
		if !logMoved || try == maxReadAttempts {
			return rep, ignorePlanError(err)
		}
	}
}

// planError is what resources could not be asked for. It is part of the report.
type planError struct{ error }

func (e planError) Unwrap() error { return e.error }

func ignorePlanError(err error) error {
	if _, ok := errors.AsType[planError](err); ok {
		return nil
	}
	return err
}

func (o options) inspectOnce(
	ctx context.Context, io ui.IO, src logSource, resources []coordinator.Resource,
) (report, error) {
	log, err := src.read(ctx)
	if err != nil {
		return report{}, err
	}
	bar := io.NewBar("Contacting resources", ui.Items, int64(len(resources)))
	rows, err := coordinator.Plan(ctx, coordinator.PlanRequest{
		State: log.state,
		// What a copy does not know may have been decided in the original, as with a log that
		// somebody writes at this moment: no record proves nothing.
		Running:   log.running || log.Copy,
		Fence:     txn.Fence{Log: log.ID, Epoch: log.Epoch, LSN: log.Tail},
		Resources: resources,
		Progress:  func(done, total int, _ string) { bar.Set(int64(done), int64(total)) },
	})
	bar.Done()
	if log.running {
		// The end of a transaction is written with the next decision, so it may not be in the files
		// yet. The coordinator has the proof as well.
		rows = slices.DeleteFunc(rows, func(r coordinator.PlanRow) bool {
			return r.Verdict == protocol.VerdictAcknowledge
		})
	}
	rep := o.newReport(log.ID, rows, err)
	rep.Running, rep.Copy = log.running, log.Copy
	rep.Heuristic = append(rep.Heuristic, log.state.Contradictions()...)
	rep.Lost, rep.lostMarkers = log.state.DescribeLosses(), log.state.ListLostMarkers()
	rep.findUnlisted(log.state, o.refs)
	if err != nil {
		return rep, planError{err}
	}
	return rep, nil
}

// applyRecovery is --apply. Lost are the transactions of lost logs that are to be ended as is
// proven.
func (o options) applyRecovery(
	ctx context.Context, io ui.IO, log *slog.Logger, src logSource,
	resources []coordinator.Resource, lost []coordinator.Lost,
) (err error) {
	rollBack, err := o.resolveRollBackLogs(ctx, src, resources)
	if err != nil {
		return err
	}
	cfg := coordinator.Config{Resources: resources, Grace: orphanGrace, SweepEvery: sweepInterval,
		Logger: slog.New(undecidedFilter{log.Handler()}), Version: build.Read().Version,
		RollBack: rollBack}
	if o.witness != "" {
		cfg.Witness = witness.In(o.witness)
	}
	if err := src.prepareOwnership(ctx, &cfg); err != nil {
		return err
	}
	early := planBeforeOpening(ctx, src, resources)
	c, err := coordinator.Open(ctx, cfg)
	if err != nil {
		return exit.WrapLogError(o.place, err)
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	ctx = input.WithOperator(ctx, "")
	if err := c.Audit(ctx, newAuditEntry(rollBack)); err != nil {
		return explainInterruption(exit.WrapLogError(o.place, err))
	}
	before, planErr := o.planWithProgress(ctx, io, c, "Contacting resources")
	if err := resolveLost(ctx, c, lost, before); err != nil {
		return err
	}
	if planErr == nil { // Otherwise a missing row proves nothing.
		before = restoreFinished(before, early)
	}
	if rep := o.newReport(c.LogID(), before, planErr); o.format == ui.Table && rep.hasActions() {
		rep.printTable(io, "This is to be done:", func(b branchRow) bool { return b.actionable })
	}
	settleErr := c.Settle(ctx)
	if failed := c.Err(); failed != nil {
		return explainInterruption(exit.WrapLogError(o.place, failed))
	}
	// What remains is looked at even if the time is over.
	checkCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalCheckTimeout)
	defer cancel()
	remaining, planErr := o.planWithProgress(checkCtx, io, c, "Checking the result")
	result := o.newReport(c.LogID(), remaining, planErr)
	result.Applied, result.Done = true, finishedRows(before, remaining)
	if settleErr != nil && !errors.Is(settleErr, context.DeadlineExceeded) {
		return explainInterruption(settleErr)
	}
	if result.Waits, err = describeUnsettled(checkCtx, c, settleErr); err != nil {
		return explainInterruption(err)
	}
	if result.Heuristic, err = listHeuristics(checkCtx, c); err != nil {
		return explainInterruption(err)
	}
	now, err := src.read(checkCtx)
	if err != nil {
		return explainInterruption(err)
	}
	result.Lost, result.lostMarkers = now.state.DescribeLosses(), now.state.ListLostMarkers()
	result.findUnlisted(now.state, o.refs)
	return o.writeReport(io, result)
}

// explainInterruption explains an error that came after recovery had begun to finish branches.
func explainInterruption(err error) error {
	e := *exit.Classify(err)
	e.Data = "Recovery had begun, and may have finished branches as the log says. Without " +
		"--apply, this command shows what is left."
	return &e
}

// newAuditEntry is the entry of the audit record about this command. What recovery does follows
// from the log, but for logs that an operator gives up.
func newAuditEntry(rollBack []txn.LogID) txn.AuditEntry {
	e := txn.AuditEntry{Action: txn.AuditRecover}
	if len(rollBack) > 0 {
		e.After = fmt.Sprintf("undecided branches of logs %v are rolled back", rollBack)
	}
	return e
}

// A person waits for this command, and no other process decides under this log any more: orphans
// are given less time than a coordinator gives them. It is politeness in either case, never safety.
const (
	orphanGrace   = 400 * time.Millisecond
	sweepInterval = 200 * time.Millisecond
)

// finalCheckTimeout bounds the last look.
const finalCheckTimeout = 10 * time.Second

func (o options) planWithProgress(
	ctx context.Context, io ui.IO, c *coordinator.Coordinator, title string,
) ([]coordinator.PlanRow, error) {
	bar := io.NewBar(title, ui.Items, int64(len(o.refs)))
	defer bar.Done()
	return c.Plan(ctx, func(done, total int, _ string) { bar.Set(int64(done), int64(total)) })
}

// describeUnsettled says what a run has waited for until its time was over: for a resource that
// could not be used, why that is so.
func describeUnsettled(
	ctx context.Context, c *coordinator.Coordinator, settleErr error,
) ([]string, error) {
	waits := []string{}
	unsettled, ok := errors.AsType[*coordinator.UnsettledError](settleErr)
	if !ok {
		return waits, nil
	}
	status, err := c.Resources(ctx)
	for _, r := range status {
		if why := unsettled.Left[r.Name]; r.Err != nil && why != "" {
			unsettled.Left[r.Name] = strings.TrimPrefix(r.Err.Error(), "resource "+r.Name+": ")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(unsettled.Left)) {
		waits = append(waits, name+": "+unsettled.Left[name])
	}
	return waits, err
}

// listHeuristics lists the transactions that need an operator.
func listHeuristics(ctx context.Context, c *coordinator.Coordinator) ([]string, error) {
	found, err := c.List(ctx, txn.ListRequest{States: []txn.State{txn.StateHeuristic},
		Limit: txn.MaxListLimit})
	if err != nil {
		return nil, err
	}
	var out []string
	for _, r := range found {
		out = append(out, fmt.Sprintf("%s: %s", r.ID, r.Reason))
	}
	return out, nil
}

// isActionable reports whether a verdict is something that recovery does.
func isActionable(v protocol.Verdict) bool { return v != protocol.VerdictLeave }

func (o options) writeReport(io ui.IO, rep report) error {
	if o.format == ui.JSON {
		if err := ui.WriteJSON(io.Out, rep); err != nil {
			return err
		}
	} else {
		rep.print(io)
	}
	if len(rep.Unreachable) > 0 {
		return &exit.Error{Code: exit.Unreachable, What: strings.Join(rep.Unreachable, "\n"),
			Data: "Prepared branches there stay prepared and keep their locks.",
			Do:   exit.NoAnswerFix}
	}
	if rep.hasWorkLeft() {
		return exit.Silent(exit.Failure)
	}
	return nil
}
