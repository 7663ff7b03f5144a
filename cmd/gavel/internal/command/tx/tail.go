package tx

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txn"
)

func tailCommand(io ui.IO, o *options) *cobra.Command {
	var f filter
	var token string
	cmd := &cobra.Command{
		Use:   "tail",
		Short: "Follow finished and slow transactions",
		Long: `Print a line for each transaction when it finishes. A transaction that takes
longer than a second also gets an earlier line. The command runs until you interrupt it. It
reconnects if the coordinator restarts within --timeout.`,
		Example: `  gavel tx tail
  gavel tx tail --resource bank_a --state ROLLED_BACK
  gavel tx tail -o json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			req, err := f.buildRequest()
			if err != nil {
				return err
			}
			return o.call(cmd.Context(), func(ctx context.Context, c *remote.Client) error {
				for e, err := range c.Watch(ctx, req, token) {
					if ctx.Err() != nil {
						return nil
					}
					if err == nil {
						err = o.printEvents(io, e)
					}
					if err != nil {
						return err
					}
				}
				return nil
			})
		},
	}
	f.addFlags(cmd.Flags())
	cmd.Flags().StringVar(&token, "after", "", "resume after this resumeToken `TEXT` from the "+
		"output of -o json")
	return cmd
}

func (o *options) printEvents(io ui.IO, e txn.Events) error {
	if o.format == ui.JSON {
		return ui.WriteProto(io.Out, wire.EncodeEvents(e))
	}
	if e.Restarted {
		fmt.Fprintln(io.Err, "the coordinator has started again; transactions that ended before "+
			"are missing here")
	}
	if e.Lost > 0 {
		fmt.Fprintf(io.Err, "%d events are missing here, because this reader was too slow\n",
			e.Lost)
	}
	for _, r := range e.Transactions {
		line := joinFields(io.Now().Format("15:04:05"), r.ID.String(),
			fmt.Sprintf("%-12s %7s", r.State, formatAge(r.Age)), r.Label, formatBranches(r),
			describeWaitOrCause(r))
		fmt.Fprintln(io.Out, ui.Wrap(ui.SanitizeLine(line), io.Columns))
	}
	return nil
}
