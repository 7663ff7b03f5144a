package tx

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/usertext/guess"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/internal/wire/diagnosis"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// filter selects transactions by flags.
type filter struct {
	states []string
	req    txn.ListRequest
}

func (f *filter) addFlags(fs *pflag.FlagSet) {
	fs.StringSliceVar(&f.states, "state", nil, "only transactions in these `STATE`s, for example "+
		"COMMITTING")
	input.DurationVar(fs, &f.req.OlderThan, "older-than", 0, "only transactions that have run "+
		"for at least this long")
	fs.StringVar(&f.req.Resource, "resource", "", "only transactions with a branch at the "+
		"resource `NAME`")
	fs.StringVar(&f.req.Label, "label", "", "only transactions whose label contains `TEXT`")
}

// buildRequest returns what the flags select.
func (f *filter) buildRequest() (txn.ListRequest, error) {
	r := f.req
	if r.OlderThan < 0 {
		return r, exit.Usagef("", "--older-than must not be negative (got %v)", r.OlderThan)
	}
	for _, name := range f.states {
		s, err := parseState(name)
		if err != nil {
			return r, err
		}
		r.States = append(r.States, s)
	}
	return r, nil
}

func parseState(name string) (txn.State, error) {
	var names []string
	for s := txn.StateActive; s <= txn.StateHeuristic; s++ {
		if strings.EqualFold(name, s.String()) {
			return s, nil
		}
		names = append(names, s.String())
	}
	do := guess.DidYouMean(strings.ToUpper(name), names)
	return 0, exit.Usagef(do, "--state must be one of %s (got %q)", strings.Join(names, ", "), name)
}

func listCommand(io ui.IO, o *options) *cobra.Command {
	var f filter
	cmd := &cobra.Command{
		Use:   "ls",
		Short: "List open or recently finished transactions",
		Example: `  gavel tx ls
  gavel tx ls --state COMMITTING --older-than 1m
  gavel tx ls --finished --resource bank_a --older-than 1s
  gavel tx ls -o json | jq '.transactions[].transactionId'`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			req, err := f.buildRequest()
			if err != nil {
				return err
			}
			if req.Limit < 1 || req.Limit > txn.MaxListLimit {
				return exit.Usagef("", "--limit must be between 1 and %d (got %d)",
					txn.MaxListLimit, req.Limit)
			}
			return o.call(cmd.Context(), func(ctx context.Context, c *remote.Client) error {
				notices, err := c.Notices(ctx)
				if err != nil {
					return err
				}
				found, err := c.List(ctx, req)
				if err != nil {
					return err
				}
				return o.printList(io, found, notices, req)
			})
		},
	}
	f.addFlags(cmd.Flags())
	cmd.Flags().BoolVar(&f.req.Finished, "finished", false, "list recently finished "+
		"transactions, newest first")
	cmd.Flags().IntVar(&f.req.Limit, "limit", txn.DefaultListLimit, "maximum number of entries "+
		"to show")
	return cmd
}

// emptyListMessage says what an empty list means: with a filter others may be there.
func emptyListMessage(req txn.ListRequest) string {
	switch {
	case !req.All():
		return "no transaction matches; leave out " + filterFlagNames(req) + " to list all"
	case req.Finished:
		return "no transaction has ended since the coordinator started"
	}
	return "no transaction runs, waits or needs manual action"
}

// filterFlagNames names the flags of a filter.
func filterFlagNames(req txn.ListRequest) string {
	var flags []string
	for _, f := range []struct {
		set  bool
		name string
	}{{len(req.States) > 0, "--state"}, {req.OlderThan > 0, "--older-than"},
		{req.Resource != "", "--resource"}, {req.Label != "", "--label"}} {
		if f.set {
			flags = append(flags, f.name)
		}
	}
	return strings.Join(flags, " and ")
}

func (o *options) printList(
	io ui.IO, found []txn.Result, notices []string, req txn.ListRequest,
) error {
	if o.format == ui.JSON {
		answer := &gavelv1.ListTransactionsResponse{Notices: notices}
		for _, r := range found {
			answer.Transactions = append(answer.Transactions, wire.EncodeResult(r))
		}
		if len(found) == req.Limit {
			answer.NextPageToken = found[len(found)-1].ID.String()
		}
		return ui.WriteProto(io.Out, answer)
	}
	for _, n := range notices {
		fmt.Fprintln(io.Err, ui.SanitizeLine(io.Suggest.InText(n)))
	}
	if len(found) == 0 {
		if len(notices) == 0 || req.Finished {
			fmt.Fprintln(io.Err, emptyListMessage(req))
		}
		return nil
	}
	header := []string{"id", "name", "state", "age", "resources", waitingHeader}
	if req.Finished {
		header = []string{"id", "name", "state", "took", "resources", "why"}
	}
	rows := make([][]string, len(found))
	for i, r := range found {
		rows[i] = []string{r.ID.String(), r.Label, r.State.String(), formatAge(r.Age),
			formatBranches(r), describeWaitOrCause(r)}
	}
	printListTable(io, header, rows)
	switch {
	case len(found) == req.Limit:
		fmt.Fprintf(io.Err, "these are the first %d; raise --limit to list more\n", req.Limit)
	case req.Finished:
		fmt.Fprintln(io.Err, "the coordinator remembers no more of them: it keeps the last "+
			"10,000, and as many older ones that were slow or failed")
	}
	return nil
}

// describeWaitOrCause says what a transaction waits for, or why it did not commit.
func describeWaitOrCause(r txn.Result) string {
	if r.State == txn.StateRolledBack {
		why, _, _ := strings.Cut(diagnosis.Of(r).Why, "\n")
		return why
	}
	return diagnosis.WaitingFor(r)
}
