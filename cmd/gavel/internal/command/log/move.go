package log

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/logstore"
)

const moveLong = `Move a log between a directory, PostgreSQL and etcd. Stop all coordinators
first. The log keeps its id, transactions, outcomes and idempotency keys. The next
coordinator finishes the decided transactions.

If the command is interrupted, run it again. Until then, the log may be unusable in both
locations.

` + placeHelp

func moveCommand(io ui.IO) *cobra.Command {
	format := ui.Table
	var isLossless bool
	var file settings.File
	cmd := &cobra.Command{
		Use:   "move FROM TO",
		Short: "Move a log to PostgreSQL or etcd, or back to a directory",
		Long:  moveLong,
		Example: `  gavel log move /var/lib/gavel postgres://gavel@db1,db2/gavel --lossless
  gavel log move /var/lib/gavel etcd://e1:2379,e2:2379,e3:2379/bank
  gavel log move etcd://e1:2379,e2:2379,e3:2379/bank /var/lib/gavel`,
		Args: placeArgs(2, &file),
		RunE: func(cmd *cobra.Command, args []string) error {
			args, err := completeArgs(args, 2, &file)
			if err != nil {
				return err
			}
			return runMove(cmd.Context(), io, args[0], args[1], isLossless, format)
		},
	}
	addLosslessFlag(cmd, &isLossless)
	file.AddFlag(cmd.Flags(), "FROM if only TO is given")
	cmd.Flags().VarP(&format, "output", "o", "output format")
	return cmd
}

type moveResult struct {
	From      string `json:"from"`
	To        string `json:"to"`
	Log       string `json:"log_id"`
	Epoch     uint32 `json:"epoch"`
	Aside     string `json:"old_files"`
	Decisions int    `json:"unfinished_decisions"`
}

func parseMovePlaces(from, to string, isLossless bool) (places [2]string, err error) {
	for i, text := range []string{from, to} {
		if places[i], err = parsePlace(text); err != nil {
			return places, err
		}
	}
	if !logstore.IsShared(places[0]) && !logstore.IsShared(places[1]) {
		return places, exit.Usagef("Stop the coordinator, and move the directory with mv.",
			"FROM or TO must be in etcd or PostgreSQL")
	}
	return places, checkLosslessFlag(places[1], isLossless)
}

func runMove(
	ctx context.Context, io ui.IO, from, to string, isLossless bool, format ui.Format,
) error {
	places, err := parseMovePlaces(from, to, isLossless)
	if err != nil {
		return err
	}
	var stores [2]logstore.Store
	var sites [2]logstore.Site
	for i, at := range places {
		if stores[i], sites[i], err = place.OpenSite(ctx, io, at, isLossless); err != nil {
			return err
		}
		defer stores[i].Close()
	}
	name, err := stores[1].PrepareTarget()
	if err != nil {
		return &exit.Error{Code: exit.Refused, What: err.Error(), Err: err}
	}
	m, err := coordinator.Move(ctx, sites[0].Mover, sites[1].Mover, name)
	if err != nil {
		at := places[0]
		if _, ok := errors.AsType[*coordinator.TargetError](err); ok {
			at = places[1]
		}
		return explainWriteError(at, err)
	}
	answer := moveResult{places[0], places[1], m.Log.String(), uint32(m.Epoch),
		stores[0].AsidePlace(m.Aside), m.Decisions}
	if format == ui.JSON {
		return ui.WriteJSON(io.Out, answer)
	}
	_, err = fmt.Fprintf(io.Out, "log %s is now in %s, with %d unfinished decisions\nstart "+
		"coordinators with --data %s\nthe old files are in %s; nothing needs them\n", m.Log, to,
		m.Decisions, exit.QuotePlace(to), answer.Aside)
	return err
}
