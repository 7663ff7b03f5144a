package tx

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/txn"
)

// failoverAbort is gavel tx resolve --delegate. It rolls back and closes the transactions for which
// a delegate has no marker after a failover. Each step is an ordinary request about one
// transaction, so an interrupted run leaves the remaining transactions to the next run.
type failoverAbort struct {
	io       ui.IO
	format   ui.Format
	delegate string
	// request is the operator's order, without an ID.
	request txn.ResolveRequest
	// patience limits the wait for the next answer of a branch.
	patience time.Duration
}

// failoverReport is the result of a failoverAbort. Its JSON is part of the contract.
type failoverReport struct {
	ETag string   `json:"etag"`
	IDs  []txn.ID `json:"transaction_ids"`
	// Open lists the transactions of IDs that are not closed.
	Open []txn.ID `json:"open_transaction_ids"`
	// Unproven lists the closed transactions with a branch that was gone without a proof.
	Unproven []txn.ID `json:"unproven_transaction_ids"`
	// InDoubt counts the other transactions for which the delegate has not answered yet.
	InDoubt int `json:"in_doubt"`
	// Uncovered counts the other heuristic transactions with a branch at the resource.
	Uncovered int `json:"uncovered"`
}

const failoverConditions = `gavel cannot check the following. By confirming, you vouch that:
  - the former primary is fenced, so nothing can commit there;
  - gavel asked the present primary, which had by then applied its whole relay log or WAL;
  - replication filtered nothing, so no change has arrived without its marker.
If the failover lost commits, an application may have seen one of these transactions commit.`

func (f failoverAbort) run(ctx context.Context, c *remote.Client) error {
	hazards, report, err := f.listHazards(ctx, c)
	switch {
	case err != nil:
		return err
	case f.request.DryRun || len(hazards) == 0:
		return f.printPlan(hazards, report)
	case f.request.ETag != report.ETag:
		return &exit.Error{Code: exit.Refused, Data: "Nothing was changed.",
			What: "--etag does not match the transactions that lack their marker now",
			Do:   "Repeat the dry run: " + f.formatDryRun()}
	}
	if err := f.abortAndClose(ctx, c, &report); err != nil {
		e := *exit.Classify(err)
		e.Data = "Some of the transactions may be rolled back or closed already."
		e.Do += " To continue: " + f.formatDryRun()
		return &e
	}
	return f.printResult(report)
}

func (f failoverAbort) formatDryRun() string {
	return shell.Join(shell.AbortAfterFailover(f.delegate)...)
}

// listHazards returns the transactions that the command covers. The ETag depends only on their ids,
// because a transaction leaves the list when anything speaks against its rollback.
func (f failoverAbort) listHazards(
	ctx context.Context, c *remote.Client,
) (hazards []txn.Result, report failoverReport, err error) {
	if err := f.checkResource(ctx, c); err != nil {
		return nil, report, err
	}
	report = failoverReport{IDs: []txn.ID{}, Unproven: []txn.ID{}}
	hash := sha256.New()
	r := txn.ListRequest{Resource: f.delegate, Limit: txn.MaxListLimit,
		States: []txn.State{txn.StateHeuristic, txn.StateInDoubt}}
	for {
		page, err := c.List(ctx, r)
		if err != nil {
			return nil, report, err
		}
		for _, t := range page {
			switch r.After = t.ID; {
			case t.State == txn.StateHeuristic && !t.LacksMarker:
				report.Uncovered++
			case t.Delegate != f.delegate:
			case t.LacksMarker:
				hazards, report.IDs = append(hazards, t), append(report.IDs, t.ID)
				hash.Write(t.ID[:])
			case t.State == txn.StateInDoubt:
				report.InDoubt++
			}
		}
		if len(page) < r.Limit {
			report.ETag, report.Open = hex.EncodeToString(hash.Sum(nil)[:8]), report.IDs
			return hazards, report, nil
		}
	}
}

// checkResource keeps a mistyped name from looking like a delegate without hazards.
func (f failoverAbort) checkResource(ctx context.Context, c *remote.Client) error {
	all, err := c.Resources(ctx)
	if err == nil &&
		!slices.ContainsFunc(all, func(r txn.ResourceInfo) bool { return r.Name == f.delegate }) {
		return exit.Usagef("gavel resource ls lists the names.",
			"--delegate must name a resource (got %q)", f.delegate)
	}
	return err
}

// abortAndClose frees all rows first. It then closes each transaction whose branches have answered.
func (f failoverAbort) abortAndClose(
	ctx context.Context, c *remote.Client, report *failoverReport,
) error {
	for _, id := range report.IDs {
		if err := f.orderRollback(ctx, c, id); err != nil {
			return err
		}
	}
	waiting, giveUp := report.IDs, time.Now().Add(f.patience)
	report.Open = []txn.ID{}
	for {
		var unanswered []txn.ID
		for _, id := range waiting {
			t, err := c.Outcome(ctx, id)
			switch {
			case err != nil:
				return err
			case t.State == txn.StateClosed:
			case !t.LacksMarker: // For example, a branch had committed before the failover.
				report.Open = append(report.Open, id)
			case len(t.Pending()) > 0:
				unanswered = append(unanswered, id)
			default:
				if err := f.closeTransaction(ctx, c, t, report); err != nil {
					return err
				}
				giveUp = time.Now().Add(f.patience)
			}
		}
		if waiting = unanswered; len(waiting) == 0 || time.Now().After(giveUp) {
			report.Open = append(report.Open, waiting...)
			return nil
		}
		if !pause.For(ctx, pollInterval) {
			return context.Cause(ctx)
		}
	}
}

// orderRollback does nothing if all branches have ended, as after an interrupted run.
func (f failoverAbort) orderRollback(ctx context.Context, c *remote.Client, id txn.ID) error {
	r := f.request
	r.ID, r.DryRun = id, true
	plan, err := c.Resolve(ctx, r)
	if err == nil {
		r.DryRun, r.ETag = false, plan.ETag
		_, err = c.Resolve(ctx, r)
	}
	if txn.ReasonOf(err) == txn.ReasonNotResolvable {
		return nil
	}
	return err
}

func (f failoverAbort) closeTransaction(
	ctx context.Context, c *remote.Client, t txn.Result, report *failoverReport,
) error {
	if slices.ContainsFunc(t.Branches, func(b txn.BranchStatus) bool {
		return b.State == txn.BranchHeuristicHazard && b.Resource != f.delegate
	}) {
		report.Unproven = append(report.Unproven, t.ID)
	}
	_, err := c.Forget(ctx, txn.ForgetRequest{ID: t.ID, Principal: f.request.Principal,
		Reason: f.request.Reason})
	return err
}

func (f failoverAbort) printPlan(hazards []txn.Result, report failoverReport) error {
	if f.format == ui.JSON {
		return ui.WriteJSON(f.io.Out, report)
	}
	defer f.printOthers(report)
	if len(hazards) == 0 {
		fmt.Fprintf(f.io.Out, "No transaction is known to lack its marker at %s. Nothing was "+
			"changed.\n", f.delegate)
		return nil
	}
	rows := make([][]string, len(hazards))
	for i, t := range hazards {
		rows[i] = []string{t.ID.String(), t.Label, formatBranches(t)}
	}
	ui.WriteTable(f.io.Out, []string{"id", "name", "resources"}, rows)
	apply := shell.Join("gavel", "tx", "resolve", "--delegate", f.delegate, "--abort", "--etag",
		report.ETag, "--reason", "TEXT")
	fmt.Fprintf(f.io.Out, "\nAfter a failover, %s has no marker for these transactions.\n"+
		"The command below rolls back their other branches, which frees the rows, and closes "+
		"them.\n\n%s\n\nNothing was changed. To do this:\n  %s\n", f.delegate, failoverConditions,
		f.io.Suggest.InCommand(apply))
	return nil
}

func (f failoverAbort) printResult(report failoverReport) (err error) {
	if len(report.Open) > 0 {
		err = exit.Silent(exit.Failure)
	}
	if f.format == ui.JSON {
		return cmp.Or(ui.WriteJSON(f.io.Out, report), err)
	}
	fmt.Fprintf(f.io.Out, "Rolled back and closed: %d of %d.\n",
		len(report.IDs)-len(report.Open), len(report.IDs))
	if len(report.Unproven) > 0 {
		fmt.Fprintln(f.io.Out, "These had a branch that was not prepared. Compare their data only "+
			"if the failover lost commits:")
	}
	for _, id := range report.Unproven {
		fmt.Fprintln(f.io.Out, " ", id)
	}
	if len(report.Open) > 0 {
		fmt.Fprintln(f.io.Out, "These stay open, because a branch has not answered or may have "+
			"committed:")
	}
	for _, id := range report.Open {
		fmt.Fprintln(f.io.Out, " ", f.io.Suggest.InCommand("gavel tx show "+id.String()))
	}
	f.printOthers(report)
	return err
}

func (f failoverAbort) printOthers(report failoverReport) {
	if report.Uncovered > 0 {
		fmt.Fprintf(f.io.Out, "Heuristic transactions at %s that this command does not cover: "+
			"%d. List them:\n  %s\n", f.delegate, report.Uncovered,
			f.io.Suggest.InCommand("gavel tx ls --state HEURISTIC"))
	}
	if report.InDoubt > 0 {
		fmt.Fprintf(f.io.Out, "Transactions that still wait for the answer of %s: %d. Repeat the "+
			"dry run when it has answered.\n", f.delegate, report.InDoubt)
	}
}
