package tx

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/txn"
)

func retryCommand(io ui.IO, o *options) *cobra.Command {
	var reason string
	cmd := &cobra.Command{
		Use:   "retry ID",
		Short: "Retry the pending branches of a transaction now",
		Long: `Retry the pending branches of a transaction immediately, then show the
transaction. The command never changes a decision, and is safe to run again.

The exit codes are the same as for gavel tx show.`,
		Example: `  gavel tx retry 01a2048d-9cda-8b9f-8000-000000000007`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := o.findID(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			return o.retry(input.WithOperator(cmd.Context(), reason), io, id)
		},
	}
	cmd.Flags().StringVar(&reason, "reason", "", "`TEXT` for the audit record: see gavel audit")
	return cmd
}

func (o *options) retry(ctx context.Context, io ui.IO, id txn.ID) error {
	accepted := false
	var now txn.Details
	err := o.call(ctx, func(ctx context.Context, c *remote.Client) error {
		before, err := c.Retry(ctx, id)
		if err != nil {
			return err
		}
		accepted = true
		o.awaitAttempts(ctx, c, before)
		now, err = c.Details(ctx, id)
		return err
	})
	switch {
	case err == nil:
		return o.writeDetails(io, now)
	case !accepted:
		return addCoordinatorHint(err)
	}
	e := *exit.Classify(err)
	e.Data = "The coordinator has accepted the retry. How the attempts ended is not known."
	e.Do = "Ask with gavel tx show " + id.String() + "."
	return &e
}

// awaitAttempts returns when each branch that waited has ended or was tried again, or when half of
// the time for this command is over.
func (o *options) awaitAttempts(ctx context.Context, c *remote.Client, before txn.Result) {
	ctx, cancel := context.WithTimeout(ctx, o.timeout/2)
	defer cancel()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	now := before
	for slices.ContainsFunc(now.Branches, func(b txn.BranchStatus) bool {
		return b.Pending() && b.Attempts <= branchAttempts(before, b.Branch)
	}) {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if r, err := c.Details(ctx, before.ID); err == nil {
			now = r.Result
		}
	}
}

// pollInterval is the time between two looks at the attempts.
const pollInterval = 50 * time.Millisecond

func branchAttempts(r txn.Result, no txn.BranchNo) int {
	for _, b := range r.Branches {
		if b.Branch == no {
			return b.Attempts
		}
	}
	return 0
}
