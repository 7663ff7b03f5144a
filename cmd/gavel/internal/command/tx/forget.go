package tx

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/internal/wire/diagnosis"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

func forgetCommand(io ui.IO, o *options) *cobra.Command {
	var reason string
	cmd := &cobra.Command{
		Use:   "forget ID --reason TEXT",
		Short: "Close a heuristic transaction whose data you have repaired",
		Long: `Close a heuristic transaction after you have repaired its data. The outcome, your
name and the reason are written to the log. gavel tx show prints them for as long as outcomes are
retained.

The command refuses while a branch is unfinished. Running it twice has no further effect.`,
		Example: `  gavel tx forget 01a2048d-9cda-8b9f-8000-000000000007 --reason 'repeated at b'`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ref, err := parseRef(args[0])
			if err != nil {
				return err
			}
			if reason == "" {
				return exit.Usagef("Add --reason TEXT, with what you did about the data.",
					"--reason must be given")
			}
			id, err := o.findAndConfirm(cmd.Context(), io, ref, "Close")
			if err != nil {
				return err
			}
			return addCoordinatorHint(o.call(cmd.Context(),
				func(ctx context.Context, c *remote.Client) error {
					r, err := c.Forget(ctx, txn.ForgetRequest{ID: id, Reason: reason,
						Principal: input.OperatorName()})
					if err != nil {
						return err
					}
					return o.printClosed(io, r)
				}))
		},
	}
	cmd.Flags().StringVar(&reason, "reason", "", "`TEXT` that describes how you repaired the data")
	return cmd
}

func (o *options) printClosed(io ui.IO, r txn.Result) error {
	if o.format == ui.JSON {
		return ui.WriteProto(io.Out,
			&gavelv1.ForgetTransactionResponse{Transaction: wire.EncodeResult(r)})
	}
	fmt.Fprintf(io.Out, "%s is closed: %s, %s\n", r.ID, r.Outcome, diagnosis.Closing(r.Closing))
	return nil
}

// addCoordinatorHint says why a coordinator must run for this.
func addCoordinatorHint(err error) error {
	if e, ok := errors.AsType[*exit.Error](err); ok && e.Code == exit.Unreachable {
		e.Do += " Only a running coordinator can write this to its log: if it is stopped, start it."
	}
	return err
}
