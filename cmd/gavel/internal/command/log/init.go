package log

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

const initLong = `Create a new, empty log. To set up a coordinator, use gavel init, which
includes this step.

The command refuses if PLACE already contains all or part of a log. With --resource, it also
refuses if the witness in a resource has recorded any log.

If a log is lost and you have no copy, use gavel recover --rebuild. It creates the new log and
finishes the transactions whose outcome can be proven. In contrast, --replaces only creates the
log, and you must resolve every prepared branch yourself. The id of the lost log is the second
field of its prepared names.

` + placeHelp

func initCommand(io ui.IO) *cobra.Command {
	var ifMissing, isLossless bool
	var lost []string
	var witnessDir string
	var file settings.File
	refs := map[string]string{}
	cmd := withPlaceOrFile(&cobra.Command{
		Use:   "init PLACE",
		Short: "Create a new, empty log",
		Long:  initLong,
		Example: `  gavel log init /var/lib/gavel
  gavel log init --if-missing /var/lib/gavel
  gavel log init --lossless postgres://gavel@db1,db2/gavel
  gavel log init etcd://e1:2379,e2:2379,e3:2379/bank`,
	}, &file, "the log and its witnesses", func(
		ctx context.Context, at string, format ui.Format,
	) error {
		var ids []txn.LogID
		for _, text := range lost {
			id, err := txn.ParseLogID(text)
			if err != nil {
				return exit.Usagef("", "--replaces: %v", err)
			}
			ids = append(ids, id)
		}
		if err := checkLosslessFlag(at, isLossless); err != nil {
			return err
		}
		set, err := file.Load()
		if err != nil {
			return err
		}
		if len(lost) == 0 { // The witnesses have seen the log that is replaced.
			witnessDir = cmp.Or(witnessDir, set.Witness)
			for name, ref := range set.Resource {
				refs[name] = cmp.Or(refs[name], ref)
			}
		}
		if err := checkLogNotLost(ctx, io, at, witnessDir, refs); err != nil {
			return err
		}
		return runInit(ctx, io, at, ifMissing, isLossless, ids, format)
	})
	cmd.Flags().StringSliceVar(&lost, "replaces", nil, "`ID` of the permanently lost log that "+
		"the new log replaces")
	cmd.Flags().BoolVar(&ifMissing, "if-missing", false,
		"if there is already a log, change nothing and exit 0")
	input.PathVar(cmd.Flags(), &witnessDir, "witness", "",
		"the coordinator's witness `DIR`; no log is created if the witness has recorded one")
	addLosslessFlag(cmd, &isLossless)
	settings.AddResources(cmd.Flags(), refs)
	cmd.MarkFlagsMutuallyExclusive("witness", "replaces")
	cmd.MarkFlagsMutuallyExclusive("resource", "replaces")
	return cmd
}

// noteOtherDeclaration reports that --lossless, or its absence, had no effect on an existing log.
func noteOtherDeclaration(ctx context.Context, io ui.IO, at string, isLossless bool) error {
	var s statistics
	err := s.addStatus(ctx, io, at)
	if err == nil && s.Lossless != nil && *s.Lossless != isLossless {
		fmt.Fprintf(io.Suggest.Writer(io.Err), "the log keeps its declaration: %s; gavel log "+
			"accept --lossless=%t %s changes that\n", describeFailovers(*s.Lossless), isLossless,
			exit.QuotePlace(at))
	}
	return err
}

type initResult struct {
	Dir  string `json:"dir"`
	Log  string `json:"log_id"`
	Made bool   `json:"made"`
}

func runInit(
	ctx context.Context, io ui.IO, at string, ifMissing, isLossless bool, lost []txn.LogID,
	format ui.Format,
) error {
	id, err := place.Create(ctx, io, at, lost, isLossless)
	answer := initResult{Dir: at, Log: id.String(), Made: true}
	if ifMissing && errors.Is(err, txlog.ErrExists) {
		// Only a log that can be read counts as being there.
		info, _, statErr := statLog(ctx, io, at)
		if statErr != nil {
			return statErr
		}
		if err := noteOtherDeclaration(ctx, io, at, isLossless); err != nil {
			return err
		}
		answer, err = initResult{Dir: at, Log: info.ID.String()}, nil
	}
	if err != nil {
		return explainWriteError(at, err)
	}
	if format == ui.JSON {
		return ui.WriteJSON(io.Out, answer)
	}
	if answer.Made && logstore.InPostgres(at) {
		_, err = fmt.Fprintf(io.Out, "created log %s in %s\n%s\n", answer.Log, at,
			explainFailovers(isLossless))
	} else if answer.Made {
		_, err = fmt.Fprintf(io.Out, "created log %s in %s\n", answer.Log, at)
	} else {
		_, err = fmt.Fprintf(io.Out, "log %s is already in %s\n", answer.Log, at)
	}
	return err
}
