// Package resource is `gavel resource`: the resources of a running coordinator.
package resource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/reach"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txn"
)

// options are what every command of the group needs to reach its coordinator.
type options struct {
	coordinator reach.Coordinator
	timeout     time.Duration
	format      ui.Format
	reason      string
}

const untilRestart = "It holds until the coordinator restarts, which reads its settings again."

// Command is `gavel resource` with its commands.
func Command(io ui.IO) *cobra.Command {
	o := &options{format: ui.Table}
	cmd := &cobra.Command{
		Use:   "resource",
		Short: "Show, drain, pause, add and remove resources of a running coordinator",
		Long: `Show, drain, pause, add and remove the databases and services of a running
coordinator.

Changes last until the next restart or takeover. After that, the coordinator's settings apply.`,
		Example: "  gavel resource ls\n  gavel resource drain bank_a",
	}
	fs := cmd.PersistentFlags()
	o.coordinator.AddFlags(fs, io.Getenv)
	input.DurationVar(fs, &o.timeout, "timeout", 5*time.Second, "timeout for requests to the "+
		"coordinator")
	cmd.AddCommand(o.listCommand(io), o.addCommand(io),
		o.modeCommand(io, "drain", "Reject new branches at a resource, and let running branches "+
			"finish",
			txn.ResourceDraining),
		o.modeCommand(io, "pause", "Stop all calls to a resource; decided branches wait",
			txn.ResourcePaused),
		o.modeCommand(io, "resume", "Return a drained or paused resource to "+
			"service", txn.ResourceNormal),
		o.removeCommand(io), o.acknowledgeCommand(io))
	return cmd
}

func (o *options) listCommand(io ui.IO) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "ls",
		Short:   "List resources with their health, prepared slots and pending branches",
		Example: "  gavel resource ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.coordinator.Call(cmd.Context(), o.timeout,
				func(ctx context.Context, c *remote.Client) error {
					all, err := c.Resources(ctx)
					if err != nil {
						return err
					}
					return o.printResources(io, all)
				})
		},
	}
	cmd.Flags().VarP(&o.format, "output", "o", "output format; json prints the API response")
	return cmd
}

func (o *options) printResources(io ui.IO, all []txn.ResourceInfo) error {
	if o.format == ui.JSON {
		return ui.WriteProto(io.Out, wire.EncodeResources(all))
	}
	rows := make([][]string, len(all))
	for i, r := range all {
		rows[i] = []string{r.Name, r.Kind, formatHealth(r), formatSlots(r),
			strconv.Itoa(r.PreparedPeak),
			strconv.Itoa(r.InDoubt), formatOldestAge(r), strconv.Itoa(r.Pending),
			cmp.Or(r.Problem, r.Loss)}
	}
	ui.WriteTable(io.Out, []string{"name", "kind", "health", "slots", "peak", "prepared", "oldest",
		"pending", "error"}, rows)
	return nil
}

// formatHealth returns the mode of a resource, unless that is the normal one.
func formatHealth(r txn.ResourceInfo) string {
	switch {
	case r.Mode == txn.ResourcePaused:
		return "paused"
	case !r.Up:
		return "down"
	case r.Loss != "":
		return "loss"
	case r.Mode == txn.ResourceDraining:
		return "draining"
	}
	return "ok"
}

// formatSlots shows the prepared transactions of the server, of as many as it allows.
func formatSlots(r txn.ResourceInfo) string {
	if r.PreparedLimit == 0 {
		return strconv.Itoa(r.Prepared)
	}
	return strconv.Itoa(r.Prepared) + "/" + strconv.Itoa(r.PreparedLimit)
}

func formatOldestAge(r txn.ResourceInfo) string {
	if r.Oldest == 0 {
		return ""
	}
	return r.Oldest.Round(time.Second).String()
}

func (o *options) modeCommand(
	io ui.IO, word, short string, mode txn.ResourceMode,
) *cobra.Command {
	return o.withReasonFlag(&cobra.Command{
		Use:     word + " NAME",
		Short:   short,
		Long:    short + ".\n\n" + untilRestart,
		Example: "  gavel resource " + word + " bank_a",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.applyChange(cmd.Context(), io, args[0]+": "+mode.String(), func(
				ctx context.Context, c *remote.Client,
			) error {
				return c.SetResourceMode(ctx, args[0], mode)
			})
		},
	})
}

// withReasonFlag adds the flag for the reason to a command.
func (o *options) withReasonFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().StringVar(&o.reason, "reason", "", "`TEXT` for the audit record: see gavel audit")
	return cmd
}

func (o *options) addCommand(io ui.IO) *cobra.Command {
	return o.withReasonFlag(&cobra.Command{
		Use:   "add NAME",
		Short: "Load a new resource from the settings file",
		Long: `Add a resource to a running coordinator. First run gavel init to set up the
database and add it to the settings file. This command makes the coordinator read that file
again.`,
		Example: "  gavel resource add bank_c",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := o.coordinator.Call(input.WithOperator(cmd.Context(), o.reason), o.timeout,
				func(ctx context.Context, c *remote.Client) error {
					return c.AddResource(ctx, args[0])
				})
			if err != nil {
				return err
			}
			fmt.Fprintln(io.Out, args[0]+": added")
			return nil
		},
	})
}

func (o *options) removeCommand(io ui.IO) *cobra.Command {
	return o.withReasonFlag(&cobra.Command{
		Use:   "rm NAME",
		Short: "Remove a resource that has no branches and no unsent messages",
		Long: `Remove a resource from a running coordinator. Drain the resource first, because
the command refuses while it has unfinished branches. The command also refuses while the outbox has
waiting or dead messages. To remove a database that is down, pause the resource first.

Also remove the resource from the settings file. Otherwise it returns at the next restart.`,
		Example: "  gavel resource rm bank_a",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.applyChange(cmd.Context(), io, args[0]+": removed", func(
				ctx context.Context, c *remote.Client,
			) error {
				return explainRefusedRemoval(args[0], c.RemoveResource(ctx, args[0]))
			})
		},
	})
}

// explainRefusedRemoval reports a resource that is still in use as a refusal. Its reasons would
// otherwise mean an unreachable coordinator, or a wrong command line.
func explainRefusedRemoval(name string, err error) error {
	r, ok := errors.AsType[*txn.Refusal](err)
	if !ok || r.Field != "name" {
		return err
	}
	e := *exit.Classify(err)
	e.Code, e.What = exit.Refused, r.Message
	e.Do = "`" + ui.ShellJoin("gavel", "tx", "ls", "--resource", name) + "` lists the " +
		"transactions, and `gavel outbox ls` lists the messages."
	return &e
}

func (o *options) acknowledgeCommand(io ui.IO) *cobra.Command {
	return o.withReasonFlag(&cobra.Command{
		Use:   "acknowledge NAME --reason TEXT",
		Short: "Clear the alarm about transactions lost in a failover",
		Long: `Clear the alarm about committed transactions that a resource lost in a failover.
Repair the data first. gavel recover --restored NAME lists the transactions.`,
		Example: `  gavel resource acknowledge bank_a --reason "credits booked again by hand"`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			done := "no loss was open, so nothing was changed"
			err := o.coordinator.Call(input.WithOperator(cmd.Context(), o.reason), o.timeout,
				func(ctx context.Context, c *remote.Client) error {
					all, err := c.Resources(ctx)
					if err != nil {
						return err
					}
					for _, r := range all {
						if r.Name == args[0] && r.Loss != "" {
							done = "closed: " + ui.SanitizeLine(r.Loss)
						}
					}
					return c.AcknowledgeLoss(ctx, args[0])
				})
			if err == nil {
				fmt.Fprintln(io.Out, args[0]+": "+done)
			}
			return err
		},
	})
}

// applyChange asks for a change, and says for how long it holds.
func (o *options) applyChange(
	ctx context.Context, io ui.IO, done string, call func(context.Context, *remote.Client) error,
) error {
	if err := o.coordinator.Call(input.WithOperator(ctx, o.reason), o.timeout, call); err != nil {
		return err
	}
	fmt.Fprintln(io.Out, done+". "+untilRestart)
	return nil
}
