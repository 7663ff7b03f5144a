package outbox

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/reach"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/relay"
	"github.com/gavel-tx/gavel/txn"
)

const changeHelp = `

Each database numbers its own messages. With several databases, put the name of the resource
before the ids.

The command changes the database directly, and then asks the coordinator for an audit entry. If
the coordinator does not write the entry, the change stays and the command prints a warning.`

const listIDs = "gavel outbox ls shows the ids."

// change retries or drops failed messages.
type change struct {
	databases
	coordinator reach.Coordinator
	reason      string
	all         bool

	action txn.AuditAction
	apply  func(context.Context, relay.Database, []int64) (int64, error)
	// result is the participle in the output and in the audit entry.
	result string
}

func retryCommand(io ui.IO) *cobra.Command {
	c := &change{action: txn.AuditRetryMessage, apply: relay.Retry, result: "sent again"}
	cmd := c.complete(io, &cobra.Command{
		Use:   "retry [RESOURCE] (ID ... | --all)",
		Short: "Retry messages that a broker has rejected",
		Long: `Retry messages that a broker has rejected. A dead message may arrive out of order,
because later messages with the same key may have been sent already.` + changeHelp,
		Example: "  gavel outbox retry bank_a 17 --config /etc/gavel/coordinator.yaml\n" +
			"  gavel outbox retry --all --resource bank_a=env:COORD_A",
	})
	cmd.Flags().BoolVar(&c.all, "all", false, "send all dead messages again")
	return cmd
}

func dropCommand(io ui.IO) *cobra.Command {
	c := &change{action: txn.AuditDropMessage, apply: relay.Drop, result: "dropped"}
	return c.complete(io, &cobra.Command{
		Use:     "drop [RESOURCE] ID ...",
		Short:   "Delete failed messages without sending them",
		Long:    "Delete failed messages without sending them. This cannot be undone." + changeHelp,
		Example: "  gavel outbox drop bank_a 17 --config /etc/gavel/coordinator.yaml",
	})
}

// complete adds the flags and the action to cmd.
func (c *change) complete(io ui.IO, cmd *cobra.Command) *cobra.Command {
	c.io, c.refs = io, map[string]string{}
	cmd.Args = cobra.ArbitraryArgs
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), args) }
	fs := cmd.Flags()
	settings.AddResources(fs, c.refs)
	c.coordinator.AddFlags(fs, io.Getenv)
	input.DurationVar(fs, &c.timeout, "timeout", 10*time.Second,
		"time limit for each database, and for the coordinator")
	fs.StringVar(&c.reason, "reason", "", "`TEXT` for the audit record: see gavel audit")
	return cmd
}

// run changes every selected database, even if another database fails.
func (c *change) run(ctx context.Context, args []string) error {
	c.file = c.coordinator.File
	targets, err := c.checkTimeoutAndResolve()
	if err != nil {
		return err
	}
	names, ids, err := c.parseArgs(slices.Sorted(maps.Keys(targets)), args)
	if err != nil {
		return err
	}
	var failures []error
	withoutOutbox := 0
	for _, name := range names {
		err := c.changeDatabase(ctx, name, targets[name], ids)
		if errors.Is(err, relay.ErrNoOutbox) {
			withoutOutbox++
		} else if err != nil {
			failures = append(failures, err)
		}
	}
	if withoutOutbox == len(names) {
		return explainNoOutbox(names, targets)
	}
	return c.printAllButLast(failures)
}

// parseArgs returns the selected databases, and the ids. With one database, a number is always an
// id, even if the resource has a numeric name.
func (c *change) parseArgs(names, args []string) (selected []string, ids []int64, _ error) {
	selected = names
	for i, arg := range args {
		switch id, err := strconv.ParseInt(arg, 10, 64); {
		case i == 0 && slices.Contains(names, arg) && (err != nil || len(names) > 1):
			selected = []string{arg}
		case err != nil:
			return nil, nil, exit.Usagef(listIDs, "an id must be a number, and the resource must "+
				"be one of %s", strings.Join(names, ", "))
		default:
			ids = append(ids, id)
		}
	}
	switch {
	case c.all && len(ids) > 0:
		return nil, nil, exit.Usagef("", "either --all or ids must be given, not both")
	case !c.all && len(ids) == 0:
		return nil, nil, exit.Usagef(listIDs, "one or more ids must be given")
	case len(ids) > 0 && len(selected) > 1:
		return nil, nil, exit.Usagef("Put one of these names before the ids: "+
			strings.Join(names, ", ")+".", "exactly one database must be named")
	}
	return selected, ids, nil
}

func (c *change) changeDatabase(
	ctx context.Context, name string, db relay.Database, ids []int64,
) error {
	limited, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	n, err := c.apply(limited, db, ids)
	if errors.Is(err, relay.ErrUnconfirmed) {
		c.audit(ctx, name, ids, "not known: the database did not confirm the change")
	}
	if err != nil {
		return explainError(name, db, err)
	}
	result := fmt.Sprintf("%d %s", n, c.result)
	if n > 0 {
		c.audit(ctx, name, ids, result)
	}
	fmt.Fprintf(c.io.Out, "%s: %s\n", name, result)
	if n < int64(len(ids)) {
		return &exit.Error{Code: exit.Failure, What: "some ids are not those of failed messages",
			Do: listIDs}
	}
	return nil
}

// audit only warns of a failure, because a relay can run without a coordinator.
func (c *change) audit(ctx context.Context, name string, ids []int64, result string) {
	e := txn.AuditEntry{Action: c.action, Resource: name, Before: "all dead messages",
		After: result}
	if len(ids) > 0 {
		e.Before = fmt.Sprintf("%.*s", txn.MaxReasonLen, fmt.Sprint("failed messages ", ids))
	}
	// An interrupt must not separate the entry from the change.
	ctx = input.WithOperator(context.WithoutCancel(ctx), c.reason)
	err := c.coordinator.Call(ctx, c.timeout, func(ctx context.Context, r *remote.Client) error {
		return r.RecordMessageChange(ctx, e)
	})
	if err != nil {
		fmt.Fprintf(c.io.Err, "warning: the audit entry for %s is not confirmed: %s\n", name,
			exit.Classify(err).What)
	}
}
