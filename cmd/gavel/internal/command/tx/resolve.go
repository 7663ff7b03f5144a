package tx

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txn"
)

// resolveFlags are those of gavel tx resolve.
type resolveFlags struct {
	commit, abort, dryRun, contradict bool
	branch                            uint
	etag, reason, delegate            string
}

func resolveCommand(io ui.IO, o *options) *cobra.Command {
	var f resolveFlags
	cmd := &cobra.Command{
		Use:   "resolve ID|--delegate=NAME --commit|--abort --dry-run",
		Short: "Commit or roll back branches that recovery cannot finish",
		Long: `Commit or roll back branches that recovery cannot finish. Use this command if the
resources can no longer prove a transaction's outcome, if a resource is unreachable, or if a
prepared branch is unknown to the log.

Run it with --dry-run first. The dry run shows each statement, its effect, and whether it
contradicts the log. It also prints the command to run next. That command is refused if the
transaction has changed since the dry run.

Your decision, name and reason are written to the log first. The coordinator then retries until
the resource confirms the outcome, even across restarts.

After a failover of a delegate, pass --delegate and --abort instead of an ID. The command then
rolls back and closes all transactions for which the delegate has no marker. Its dry run lists
them, and says what you vouch for. It exits with code 1 if one of them stays open.`,
		Example: `  gavel tx resolve 01a2048d-9cda-8b9f-8000-000000000007 --abort --dry-run
  gavel tx resolve --delegate bank_a --abort --dry-run`,
		Args: func(cmd *cobra.Command, args []string) error {
			if f.delegate != "" {
				return nil
			}
			return cobra.ExactArgs(1)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.delegate != "" {
				return o.resolveDelegate(cmd.Context(), io, f, args)
			}
			ref, err := parseRef(args[0])
			if err != nil {
				return err
			}
			r, err := f.buildRequest()
			switch {
			case err == nil && r.DryRun:
				r.ID, err = o.findID(cmd.Context(), args[0])
			case err == nil:
				r.ID, err = o.findAndConfirm(cmd.Context(), io, ref, "Resolve")
			}
			if err != nil {
				return err
			}
			return addCoordinatorHint(o.call(cmd.Context(),
				func(ctx context.Context, c *remote.Client) error {
					return o.resolve(ctx, io, c, r)
				}))
		},
	}
	f.addFlags(cmd.Flags())
	return cmd
}

func (f *resolveFlags) addFlags(fs *pflag.FlagSet) {
	fs.StringVar(&f.delegate, "delegate", "", "instead of an ID: all transactions for which "+
		"resource `NAME` has no marker after a failover")
	fs.BoolVar(&f.commit, "commit", false, "commit the branches")
	fs.BoolVar(&f.abort, "abort", false, "roll the branches back")
	fs.UintVar(&f.branch, "branch", 0, "only branch `N` of the transaction (default all pending "+
		"branches)")
	fs.BoolVar(&f.dryRun, "dry-run", false, "print what would be done, and change nothing")
	fs.StringVar(&f.etag, "etag", "", "`TEXT` printed by the dry run")
	fs.StringVar(&f.reason, "reason", "", "`TEXT` for the audit record: see gavel audit")
	fs.BoolVar(&f.contradict, "contradict-log", false, "allow an outcome that contradicts the "+
		"log, which makes the transaction heuristic")
}

func (o *options) resolveDelegate(
	ctx context.Context, io ui.IO, f resolveFlags, args []string,
) error {
	if len(args) > 0 || !f.abort || f.commit || f.branch != 0 || f.contradict {
		return exit.Usagef("To force another outcome, resolve each transaction by its ID.",
			"--delegate needs --abort, and excludes an ID, --commit, --branch and --contradict-log")
	}
	r, err := f.buildRequest()
	if err != nil {
		return err
	}
	return addCoordinatorHint(o.call(ctx, failoverAbort{io: io, format: o.format,
		delegate: f.delegate, request: r, patience: o.timeout}.run))
}

func (f *resolveFlags) buildRequest() (r txn.ResolveRequest, err error) {
	r = txn.ResolveRequest{Branch: txn.BranchNo(f.branch), Commit: f.commit, DryRun: f.dryRun,
		ETag: f.etag, ContradictLog: f.contradict, Reason: f.reason,
		Principal: input.OperatorName()}
	switch {
	case f.commit == f.abort:
		return r, exit.Usagef("", "either --commit or --abort must be given")
	case f.branch > txn.MaxBranches:
		return r, exit.Usagef("", "--branch must be at most %d (got %d)", txn.MaxBranches, f.branch)
	case !f.dryRun && (f.etag == "" || f.reason == ""):
		return r, exit.Usagef("Run it with --dry-run first: that prints the whole command.",
			"--etag and --reason must be given")
	}
	return r, nil
}

func (o *options) resolve(
	ctx context.Context, io ui.IO, c *remote.Client, r txn.ResolveRequest,
) error {
	answer, err := c.Resolve(ctx, r)
	if err != nil {
		return err
	}
	if !r.DryRun {
		answer.Actions = o.awaitActions(ctx, c, r, answer.Actions)
	}
	if o.format == ui.JSON {
		return ui.WriteProto(io.Out, wire.EncodeResolution(answer))
	}
	for _, a := range answer.Actions {
		printAction(io, a)
	}
	switch waits := slices.ContainsFunc(answer.Actions, func(a txn.ResolveAction) bool {
		return !a.Ordered
	}); {
	case r.DryRun && waits:
		fmt.Fprintln(io.Out, "Nothing was changed. To do this:\n  "+
			io.Suggest.InCommand(applyCommandLine(r, answer)))
	case len(answer.Actions) == 0:
		fmt.Fprintln(io.Out, "done: each branch has ended. If one had ended otherwise "+
			"before, the server log of the coordinator says so: manual action required")
	default:
		fmt.Fprintln(io.Out, "The order is in the log. The statements above are sent until their "+
			"resources have answered.\nIf one never comes back, close the transaction: "+
			io.Suggest.InCommand("gavel tx forget "+r.ID.String()+" --reason TEXT"))
	}
	return nil
}

// awaitActions returns the orders that are not carried out when half of the time for this command
// is over.
func (o *options) awaitActions(
	ctx context.Context, c *remote.Client, r txn.ResolveRequest, left []txn.ResolveAction,
) []txn.ResolveAction {
	ctx, cancel := context.WithTimeout(ctx, o.timeout/2)
	defer cancel()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	r.DryRun = true
	for len(left) > 0 {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return left
		}
		now, err := c.Resolve(ctx, r)
		switch {
		case txn.ReasonOf(err) == txn.ReasonNotResolvable:
			return nil
		case err == nil:
			left = slices.DeleteFunc(now.Actions, func(a txn.ResolveAction) bool {
				return !a.Ordered
			})
		}
	}
	return nil
}

func printAction(io ui.IO, a txn.ResolveAction) {
	fmt.Fprintf(io.Out, "%s, branch %d\n  found      %s\n", a.Resource, a.Branch, a.Found)
	if a.Statement != "" {
		fmt.Fprintf(io.Out, "  statement  %s\n", a.Statement)
	}
	fmt.Fprintf(io.Out, "  effect     %s\n", a.Effect)
	if a.Contradicts != "" {
		fmt.Fprintf(io.Out, "  CONTRADICTS THE LOG: %s\n", a.Contradicts)
	}
}

// applyCommandLine is the command that does what a dry run has shown.
func applyCommandLine(r txn.ResolveRequest, shown txn.Resolution) string {
	cmd := "gavel tx resolve " + r.ID.String() + " --abort"
	if r.Commit {
		cmd = "gavel tx resolve " + r.ID.String() + " --commit"
	}
	if r.Branch != 0 {
		cmd += fmt.Sprintf(" --branch %d", r.Branch)
	}
	cmd += " --etag " + shown.ETag
	if slices.ContainsFunc(shown.Actions, func(a txn.ResolveAction) bool {
		return a.Contradicts != ""
	}) {
		cmd += " --contradict-log"
	}
	return cmd + " --reason TEXT"
}
