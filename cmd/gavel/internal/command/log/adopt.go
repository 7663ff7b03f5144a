package log

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator"
)

const adoptLong = `Give a copy of a log its own id, so that a coordinator can use it. The copy
can be a restored backup, a copied directory, a restored etcd cluster, or a PostgreSQL database that
may have lost commits in a failover.

The next coordinator finishes the transactions that the copy has decided. Other branches stay
prepared until an operator resolves them, because the original may have decided them. Outcomes and
idempotency keys are not carried over, so a retry with an old key runs again.

Do this only if the original is lost permanently. Stop all coordinators first. The next coordinator
permanently fences the old log at its witnesses, so never give a test copy production's resources.

` + placeHelp

func adoptCommand(io ui.IO) *cobra.Command {
	return withPlaceArg(&cobra.Command{
		Use:   "adopt PLACE",
		Short: "Give a copy of a log its own id",
		Long:  adoptLong,
		Example: `  gavel log adopt /var/lib/gavel-restored
  gavel log adopt postgres://gavel@db1,db2/gavel
  gavel log adopt etcd://e1:2379,e2:2379,e3:2379/bank`,
	}, func(ctx context.Context, at string, format ui.Format) error {
		return runAdopt(ctx, io, at, format)
	})
}

type adoptResult struct {
	Dir       string `json:"dir"`
	Old       string `json:"old_log_id"`
	New       string `json:"new_log_id"`
	Aside     string `json:"old_files"`
	Decisions int    `json:"unfinished_decisions"`
}

func runAdopt(ctx context.Context, io ui.IO, at string, format ui.Format) error {
	s, site, err := place.OpenSite(ctx, io, at, false)
	if err != nil {
		return err
	}
	defer s.Close()
	a, err := coordinator.AdoptIn(input.WithOperator(ctx, ""), site.Mover)
	if err != nil {
		return explainWriteError(at, err)
	}
	aside := s.AsidePlace(a.Aside)
	if format == ui.JSON {
		return ui.WriteJSON(io.Out,
			adoptResult{at, a.Old.String(), a.New.String(), aside, a.Decisions})
	}
	out := io.Suggest.Writer(io.Out)
	_, err = fmt.Fprintf(out, "%s is now log %s, with %d unfinished decisions of log %s\nthe "+
		"old log is in %s\nbranches that log %s had not decided stay prepared: run gavel "+
		"recover --data %s --resource NAME=URL ... to see them, and how to end them\n"+
		"idempotency keys of log %s do not count here: a request that is repeated with one runs "+
		"again\n",
		at, a.New, a.Decisions, a.Old, aside, a.Old, exit.QuotePlace(at), a.Old)
	return err
}
