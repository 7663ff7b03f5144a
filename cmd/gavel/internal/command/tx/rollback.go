package tx

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

func rollbackCommand(io ui.IO, o *options) *cobra.Command {
	var reason string
	cmd := &cobra.Command{
		Use:   "rollback ID --reason TEXT",
		Short: "Roll back a transaction whose client hangs",
		Long: `Roll back an undecided transaction without waiting for its timeout. Its branches
release their locks, and its client receives the reason.

A committed transaction cannot be rolled back.`,
		Example: `  gavel tx rollback 01a2048d-9cda-8b9f-8000-000000000007 --reason 'it hangs'`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ref, err := parseRef(args[0])
			if err != nil {
				return err
			}
			if reason == "" {
				return exit.Usagef("Add --reason TEXT, which its client receives.",
					"--reason must be given")
			}
			id, err := o.findAndConfirm(cmd.Context(), io, ref, "Roll back")
			if err != nil {
				return err
			}
			return o.rollback(input.WithOperator(cmd.Context(), reason), io, id, reason)
		},
	}
	cmd.Flags().StringVar(&reason, "reason", "", "`TEXT` that its client receives")
	return cmd
}

func (o *options) rollback(ctx context.Context, io ui.IO, id txn.ID, reason string) error {
	var r txn.Result
	err := o.call(ctx, func(ctx context.Context, c *remote.Client) (err error) {
		r, err = c.Rollback(ctx, id, reason+" ("+input.OperatorName()+")")
		return err
	})
	switch {
	case errors.Is(err, remote.ErrUnconfirmed) && exit.Classify(err).Code == exit.Unreachable:
		return o.explainUnanswered(ctx, id, err)
	case err != nil:
		return err
	case o.format == ui.JSON:
		return ui.WriteProto(io.Out,
			&gavelv1.RollbackTransactionResponse{Transaction: wire.EncodeResult(r)})
	}
	fmt.Fprintf(io.Out, "%s: %s\n", r.ID, r.Outcome)
	return nil
}

// explainUnanswered finds out why a rollback got no answer. The coordinator withholds it while no
// database of the transaction answers, which to the client looks like a silent coordinator. Details
// needs no database. If that fails too, it is the coordinator, and unanswered is returned.
func (o *options) explainUnanswered(ctx context.Context, id txn.ID, unanswered error) error {
	var now txn.Details
	var resources []txn.ResourceInfo
	err := o.call(ctx, func(ctx context.Context, c *remote.Client) (err error) {
		if now, err = c.Details(ctx, id); err == nil {
			resources, err = c.Resources(ctx)
		}
		return err
	})
	var lines []string
	for _, r := range resources {
		switch {
		case !(txn.ListRequest{Resource: r.Name}).Selects(now.Result):
		case r.Mode == txn.ResourcePaused:
			lines = append(lines, r.Name+" is paused")
		case !r.Up:
			lines = append(lines, r.Name+" is down: "+ui.SanitizeLine(r.Problem))
		}
	}
	if err != nil || len(lines) == 0 {
		return unanswered
	}
	e := &exit.Error{Code: exit.Unreachable, Err: unanswered,
		What: "the coordinator runs, but waits for the databases of the transaction\n" +
			strings.Join(lines, "\n"),
		Data: "The transaction is " + now.State.String() + ". Prepared branches keep their locks.",
		Do: "Bring the databases back; the coordinator does the rest. To follow it:\n" +
			"gavel tx show " + id.String()}
	if now.Outcome == txn.OutcomeRolledBack {
		e.Data = "The coordinator has decided to roll back, and no database has confirmed that " +
			"yet. Prepared branches keep their locks."
	}
	return e
}
