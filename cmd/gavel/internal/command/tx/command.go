// Package tx is `gavel tx`: looking at the transactions of a running coordinator, and closing
// those whose data an operator had to repair.
//
// Its JSON is that of the API's messages, so that a script sees the same from here, from gRPC and
// from any other client.
package tx

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/reach"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/txn"
)

// options are what every command of the group needs to reach its coordinator.
type options struct {
	coordinator reach.Coordinator
	timeout     time.Duration
	format      ui.Format
}

// Command is `gavel tx` with its commands.
func Command(io ui.IO) *cobra.Command {
	o := &options{format: ui.Table}
	cmd := &cobra.Command{
		Use:   "tx",
		Short: "Inspect and repair transactions",
		Long: `Inspect and repair transactions.

` + idHelp,
		Example: `  gavel tx ls --config /etc/gavel/coordinator.yaml
  gavel tx show 01a2048d-9cda-8b9f-8000-000000000007
  gavel tx show 0007`,
	}
	fs := cmd.PersistentFlags()
	o.coordinator.AddFlags(fs, io.Getenv)
	input.DurationVar(fs, &o.timeout, "timeout", 5*time.Second, "timeout for requests to the "+
		"coordinator")
	fs.VarP(&o.format, "output", "o", "output format; json prints the API response")
	cmd.AddCommand(listCommand(io, o), showCommand(io, o), tailCommand(io, o), forgetCommand(io, o),
		retryCommand(io, o), resolveCommand(io, o), rollbackCommand(io, o))
	return cmd
}

// call dials, asks, and hangs up.
func (o *options) call(
	ctx context.Context, fn func(context.Context, *remote.Client) error,
) error {
	return o.coordinator.Call(ctx, o.timeout, fn)
}

func formatAge(d time.Duration) string {
	switch {
	case d < time.Second:
		return d.Round(time.Millisecond).String()
	case d < time.Minute:
		return d.Round(100 * time.Millisecond).String()
	}
	return d.Round(time.Second).String()
}

// formatBranches shows each resource with a mark: ✓ committed, ✗ rolled back, … neither yet, !
// needs an operator.
func formatBranches(r txn.Result) string {
	var out []string
	for _, b := range r.Branches {
		out = append(out, b.Resource+branchSymbol(b))
	}
	return strings.Join(out, " ")
}

func branchSymbol(b txn.BranchStatus) string {
	if b.NeedsOperator {
		return "!"
	}
	switch b.State {
	case txn.BranchCommitted, txn.BranchReadOnly:
		return "✓"
	case txn.BranchRolledBack:
		return "✗"
	case txn.BranchHeuristicCommit, txn.BranchHeuristicRollback, txn.BranchHeuristicHazard:
		return "!"
	}
	return "…"
}
