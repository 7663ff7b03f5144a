// Package audit is `gavel audit`: what operators have done.
package audit

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/reach"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/txref"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/usertext/guess"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

const long = `Show the actions of operators, newest first. These include closing, resolving,
retrying or rolling back a transaction, changing a resource, and accepting a different database
or log.

The entries are stored in the log, so they survive restarts and takeovers. This command shows the
last 1,000. Use gavel log dump for older entries that are still in the log.`

// options are the flags.
type options struct {
	coordinator reach.Coordinator
	timeout     time.Duration
	format      ui.Format
	action, id  string
	tx          txref.Ref
	req         txn.AuditRequest
}

// Command is `gavel audit`.
func Command(io ui.IO) *cobra.Command {
	o := &options{format: ui.Table}
	cmd := &cobra.Command{
		Use:   "audit",
		Short: "Show what operators have done, and why",
		Long:  long,
		Example: `  gavel audit
  gavel audit --operator ann@db1 --action RESOLVE
  gavel audit --resource bank_a -o json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.parseFilters(); err != nil {
				return err
			}
			return o.coordinator.Call(cmd.Context(), o.timeout,
				func(ctx context.Context, c *remote.Client) error {
					if err := o.completeID(ctx, c); err != nil {
						return err
					}
					found, err := c.AuditEntries(ctx, o.req)
					if err != nil {
						return err
					}
					return o.printEntries(io, found)
				})
		},
	}
	o.addFlags(cmd.Flags(), io)
	return cmd
}

func (o *options) addFlags(fs *pflag.FlagSet, io ui.IO) {
	o.coordinator.AddFlags(fs, io.Getenv)
	input.DurationVar(fs, &o.timeout, "timeout", 5*time.Second, "timeout for requests to the "+
		"coordinator")
	fs.StringVar(&o.req.Operator, "operator", "", "only actions of the operator or principal "+
		"`NAME`")
	fs.StringVar(&o.action, "action", "", "only actions of this `KIND`, for example RESOLVE")
	fs.StringVar(&o.id, "tx", "", "only actions on the transaction `ID`: an id, a prepared name, "+
		"or a unique part of either")
	fs.StringVar(&o.req.Resource, "resource", "", "only actions on the resource `NAME`")
	fs.IntVar(&o.req.Limit, "limit", txn.DefaultAuditLimit, "maximum number of entries to show")
	fs.VarP(&o.format, "output", "o", "output format; json prints the API response")
}

func (o *options) parseFilters() (err error) {
	if o.req.Limit < 1 || o.req.Limit > txn.MaxAuditEntries {
		return exit.Usagef("", "--limit must be between 1 and %d (got %d)", txn.MaxAuditEntries,
			o.req.Limit)
	}
	if o.id != "" {
		if o.tx, err = txref.Parse(o.id); err != nil {
			return exit.Usagef("gavel tx ls lists the ids.", "--tx: %v", err)
		}
		o.req.ID = o.tx.ID
	}
	if o.action == "" {
		return nil
	}
	var names []string
	for _, a := range txn.AuditActions() {
		if strings.EqualFold(o.action, a.String()) {
			o.req.Action = a
			return nil
		}
		names = append(names, a.String())
	}
	return exit.Usagef(guess.DidYouMean(strings.ToUpper(o.action), names),
		"--action must be one of %s (got %q)", strings.Join(names, ", "), o.action)
}

// completeID finds the transaction of --tx among all entries, if only a part of its id was given.
func (o *options) completeID(ctx context.Context, c *remote.Client) error {
	if o.tx.Part == "" {
		return nil
	}
	all, err := c.AuditEntries(ctx, txn.AuditRequest{Limit: txn.MaxAuditEntries})
	if err != nil {
		return err
	}
	var ids []txn.ID
	for _, e := range all {
		ids = append(ids, e.ID)
	}
	o.req.ID, err = txref.OneID(o.tx, ids, "that an operator has acted on")
	return err
}

func (o *options) printEntries(io ui.IO, found []txn.AuditEntry) error {
	if o.format == ui.JSON {
		answer := &gavelv1.ListAuditEntriesResponse{}
		for _, e := range found {
			answer.Entries = append(answer.Entries, wire.EncodeAuditEntry(e))
		}
		if len(found) == o.req.Limit {
			answer.NextPageToken = strconv.FormatUint(found[len(found)-1].Number, 10)
		}
		return ui.WriteProto(io.Out, answer)
	}
	if len(found) == 0 {
		fmt.Fprintln(io.Err, "no act of an operator is on record, or none matches")
		return nil
	}
	rows := make([][]string, len(found))
	for i, e := range found {
		rows[i] = []string{time.Unix(0, e.Wall).UTC().Format(time.DateTime), formatOperator(e.By),
			e.Action.String(), formatSubject(e), e.By.Reason, formatChange(e)}
	}
	ui.WriteTable(io.Out, []string{"time (utc)", "operator", "action", "on", "reason", "change"},
		rows)
	return nil
}

// formatOperator returns the name that the operator has given, with the one that is proven.
func formatOperator(o txn.Operator) string {
	if o.Name == "" || o.Name == o.Principal {
		return o.Principal
	}
	if o.Principal == "" {
		return o.Name
	}
	return o.Name + " (" + o.Principal + ")"
}

func formatSubject(e txn.AuditEntry) string {
	if e.ID.IsZero() {
		return e.Resource
	}
	return e.ID.String()
}

func formatChange(e txn.AuditEntry) string {
	if e.Before == "" || e.After == "" {
		return e.Before + e.After
	}
	return e.Before + " → " + e.After
}
