package recover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// validateRebuild checks the flags of --rebuild.
func (o options) validateRebuild() error {
	switch {
	case len(o.replaces) > 0 && !o.rebuild:
		return exit.Usagef("Add --rebuild.", "--replaces is only valid with --rebuild")
	case o.isLossless && !o.rebuild:
		return exit.Usagef("Add --rebuild.", "--lossless is only valid with --rebuild")
	case o.rebuild && len(o.rollBack) > 0:
		return exit.Usagef("Run this without --roll-back first, and look at what is left.",
			"--roll-back must not be given with --rebuild: it would end what can be proven to be "+
				"committed")
	case o.rebuild && o.apply && len(o.replaces) == 0:
		return exit.Usagef("Run this without --apply first: that names the lost log.",
			"--replaces must be given with --rebuild --apply")
	case o.rebuild && o.restored.name != "":
		return exit.Usagef("", "--restored must not be given with --rebuild: it needs the log")
	case o.acceptCoordinator && !(o.rebuild && o.apply):
		return exit.Usagef("", "--accept-coordinator is only valid with --rebuild --apply")
	}
	return nil
}

// rebuildLog is --rebuild. With --apply it makes the new log and does what is proposed, as a
// coordinator of that log. Everything that it has done is in that log, so it can be repeated after
// a crash at any point.
func (o options) rebuildLog(
	ctx context.Context, io ui.IO, log *slog.Logger, opened []resource.Opened,
) (err error) {
	resources := o.coordinatorResources(opened)
	var logs []txn.LogID
	for _, text := range o.replaces {
		id, err := txn.ParseLogID(text)
		if err != nil {
			return exit.Usagef("", "--replaces: %v", err)
		}
		logs = append(logs, id)
	}
	if !o.apply {
		found, err := findLost(ctx, io, resources, logs)
		if err != nil {
			return err
		}
		return o.printLostReport(io, found)
	}
	src, err := o.openSource(ctx, io, log, opened)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, src.close()) }()
	rebuilt, err := o.isAlreadyRebuilt(ctx, src, logs)
	if err != nil {
		return err
	}
	active, err := findActiveCoordinators(ctx, resources, logs)
	if err != nil {
		return err
	}
	found, err := findLost(ctx, io, resources, logs)
	if err == nil && len(active) > 0 {
		err = o.checkActiveCoordinators(active, found.Lost)
	}
	if err == nil && !rebuilt {
		err = o.createLog(ctx, io, src.at, logs)
	}
	if err != nil {
		return err
	}
	return o.applyRecovery(ctx, io, log, src, resources, found.Lost)
}

// createLog creates the log that replaces the lost logs. Their declaration about failovers is lost
// with them, so the operator is reminded of it.
func (o options) createLog(ctx context.Context, io ui.IO, at string, lost []txn.LogID) error {
	if _, err := place.Create(ctx, io, at, lost, o.isLossless); err != nil {
		return exit.WrapLogError(o.place, err)
	}
	if logstore.InPostgres(at) && !o.isLossless {
		fmt.Fprintf(io.Suggest.Writer(io.Err), "note: the new log stops after each failover of "+
			"its server. If those failovers lose no commits, run:\n"+
			"  gavel log accept %s --lossless\n", exit.QuotePlace(at))
	}
	return nil
}

// checkActiveCoordinators refuses to go on while coordinators work on a lost log, unless an
// operator accepts that, and every outcome is proven. Then they end the same branches in the same
// way.
func (o options) checkActiveCoordinators(
	active []coordinator.Working, lost []coordinator.Lost,
) error {
	left, unknown := map[txn.LogID]int{}, map[txn.LogID]int{}
	for _, l := range lost {
		left[l.ID.Log()]++
		if l.Outcome() == txn.OutcomeUnknown {
			unknown[l.ID.Log()]++
		}
	}
	for _, w := range active {
		switch n := unknown[w.Log]; {
		case n > 0 && o.acceptCoordinator:
			return activeCoordinatorError(active, fmt.Sprintf(
				"\n--accept-coordinator has no effect, because "+
					"the databases cannot prove %s.", pluralize(n, "outcome", "outcomes")))
		case n > 0 || left[w.Log] == 0:
			return activeCoordinatorError(active, "")
		}
	}
	if !o.acceptCoordinator {
		return activeCoordinatorError(active,
			"\nIf you cannot reach it, add --accept-coordinator: every "+
				"outcome is proven, so it would end these branches in the same way.")
	}
	return nil
}

// findLost asks all resources what lost logs have left there, or all logs if none is given.
func findLost(
	ctx context.Context, io ui.IO, resources []coordinator.Resource, logs []txn.LogID,
) (coordinator.Remains, error) {
	bar := io.NewBar("Contacting resources", ui.Items, int64(2*len(resources)))
	defer bar.Done()
	found, err := coordinator.FindLost(ctx, resources, func(done, total int) {
		bar.Set(int64(done), int64(total))
	})
	if err != nil {
		return found, &exit.Error{Code: exit.Unreachable, What: err.Error(), Err: err,
			Data: "Nothing was changed. This resource may have the proof of how a transaction " +
				"ended.",
			Do: exit.NoAnswerFix}
	}
	other := func(log txn.LogID) bool { return len(logs) > 0 && !slices.Contains(logs, log) }
	found.Lost = slices.DeleteFunc(found.Lost, func(l coordinator.Lost) bool {
		return other(l.ID.Log())
	})
	found.Working = slices.DeleteFunc(found.Working, func(w coordinator.Working) bool {
		return other(w.Log) || !isActive(w)
	})
	return found, nil
}

// isAlreadyRebuilt reports whether an earlier run has made the new log. It refuses any other log
// that is there.
func (o options) isAlreadyRebuilt(
	ctx context.Context, src logSource, logs []txn.LogID,
) (bool, error) {
	log, err := src.read(ctx)
	if errors.Is(err, txlog.ErrNotALog) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	for _, id := range logs {
		if !slices.ContainsFunc(log.state.Adopted(), func(a protocol.AdoptedRecord) bool {
			return a.Log == id
		}) {
			return false, exit.Usagef(describeFreePlace(src.at),
				"--data must not be %s: log %s is there, which was not made to replace log %s",
				o.place, log.ID, id)
		}
	}
	if log.running {
		return false, &exit.Error{Code: exit.Refused,
			What: fmt.Sprintf("a coordinator runs on the new log in %s", o.place),
			Data: "Nothing was changed. Branches that the lost log has left stay prepared.",
			Do: "End them while it runs: gavel tx ls names them, and `gavel tx resolve --help` " +
				"shows how to end one. Or stop it, then run this again."}
	}
	return true, nil
}

// describeFreePlace says how to name an unused place near the log at a place.
func describeFreePlace(at string) string {
	if logstore.InPostgres(at) {
		return "Use the same URL with the parameter gavel_log=NAME and a new name. One database " +
			"can hold several logs."
	}
	return "Name a place where there is no log yet."
}

// resolveLost gives the coordinator its orders about lost transactions, and notes them in the plan.
// An order is in the log before any resource is sent it.
func resolveLost(
	ctx context.Context, c *coordinator.Coordinator, lost []coordinator.Lost,
	plan []coordinator.PlanRow,
) error {
	if len(lost) == 0 {
		return nil
	}
	// The coordinator takes orders only about branches that it has listed.
	if err := c.Settle(ctx); err != nil {
		return &exit.Error{Code: exit.Unreachable, What: err.Error(), Err: err,
			Data: "The new log is there. This run has ordered nothing.",
			Do:   "See to the resources, then run the same command again."}
	}
	for _, l := range lost {
		verdict := protocol.VerdictCommit
		switch l.Outcome() {
		case txn.OutcomeUnknown:
			continue
		case txn.OutcomeRolledBack:
			verdict = protocol.VerdictRollback
		}
		why := explainProposal(l)
		err := resolveWithRetry(ctx, c,
			txn.ResolveRequest{ID: l.ID, Principal: input.OperatorName(),
				Commit: verdict == protocol.VerdictCommit,
				Reason: wire.Cut("gavel recover --rebuild: "+why, txn.MaxReasonLen)})
		if err != nil {
			return err
		}
		for i, row := range plan {
			switch {
			case row.Name.ID() != l.ID:
			case row.Label == 'Y':
				plan[i].Verdict, plan[i].Because = verdict, why
			default:
				plan[i].Because += "; " + why
			}
		}
	}
	return nil
}

// resolveWithRetry gives one order. That no branch waits for one means that an earlier run has
// given it.
func resolveWithRetry(ctx context.Context, c *coordinator.Coordinator, r txn.ResolveRequest) error {
	for {
		r.DryRun = true
		shown, err := c.Resolve(ctx, r)
		if err == nil {
			r.DryRun, r.ETag = false, shown.ETag
			_, err = c.Resolve(ctx, r)
		}
		switch txn.ReasonOf(err) {
		case txn.ReasonNotResolvable:
			return nil
		case txn.ReasonETag: // a listing came in between
		case txn.ReasonOverloaded:
			err = c.Settle(ctx)
			if err != nil {
				return err
			}
		default:
			return err
		}
	}
}
