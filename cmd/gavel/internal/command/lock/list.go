package lock

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

func listCommand(io ui.IO, o *options) *cobra.Command {
	format, limit := ui.Table, txn.DefaultListLimit
	cmd := &cobra.Command{
		Use:     "ls [PREFIX]",
		Short:   "List the locks that are held",
		Example: "  gavel lock ls\n  gavel lock ls nightly- -o json",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 || limit > txn.MaxListLimit {
				return exit.Usagef("", "--limit must be between 1 and %d (got %d)",
					txn.MaxListLimit, limit)
			}
			prefix := ""
			if len(args) > 0 {
				prefix = args[0]
			}
			var found []txn.Lock
			err := o.coordinator.Call(cmd.Context(), o.timeout,
				func(ctx context.Context, c *remote.Client) (err error) {
					found, err = c.Locks(ctx, prefix, "", limit)
					return err
				})
			if err != nil {
				return err
			}
			return printLocks(io, found, format, limit)
		},
	}
	cmd.Flags().VarP(&format, "output", "o", "output format; json prints the API response")
	cmd.Flags().IntVar(&limit, "limit", limit, "maximum number of entries to show")
	return cmd
}

func printLocks(io ui.IO, found []txn.Lock, format ui.Format, limit int) error {
	full := len(found) == limit
	if format == ui.JSON {
		answer := &gavelv1.ListLocksResponse{}
		for _, l := range found {
			answer.Locks = append(answer.Locks, wire.EncodeLock(l))
		}
		if full {
			answer.NextPageToken = found[len(found)-1].Name
		}
		return ui.WriteProto(io.Out, answer)
	}
	if len(found) == 0 {
		fmt.Fprintln(io.Err, "no lock is held")
		return nil
	}
	rows := make([][]string, len(found))
	for i, l := range found {
		holder, left := l.Label, l.Left.Round(time.Second/10).String()
		if !l.ID.IsZero() {
			holder, left = "transaction "+l.ID.String(), "until it has ended"
		}
		rows[i] = []string{l.Name, strconv.FormatUint(l.Token, 10), cmp.Or(holder, "-"),
			cmp.Or(l.Principal, "-"), left, strconv.Itoa(l.Waiting)}
	}
	ui.WriteTable(io.Out, []string{"name", "token", "holder", "client", "lease", "waiting"}, rows)
	if full {
		fmt.Fprintf(io.Err, "these are the first %d; raise --limit to list more\n", limit)
	}
	return nil
}
