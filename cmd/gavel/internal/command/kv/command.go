// Package kv is `gavel kv`: maintenance of a key-value store that no process has open.
package kv

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/participant/kv"
)

// lockWait is how long a store's process is waited for.
const lockWait = time.Second

// Command is `gavel kv` with its commands.
func Command(io ui.IO) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "kv",
		Short:   "Maintain embedded key-value stores",
		Example: "  gavel kv compact /var/lib/stock",
	}
	cmd.AddCommand(compactCommand(io))
	return cmd
}

const compactLong = `Shrink the file of a key-value store. The store reuses the space of deleted
entries, but only this command returns that space to the file system.

Stop the process that uses the store first. The disk needs room for a second copy of the live
data. A crash during compaction leaves the store unchanged.`

func compactCommand(io ui.IO) *cobra.Command {
	return ui.OneArgCommand(&cobra.Command{
		Use:     "compact DIR",
		Short:   "Return unused space of a store's file to the disk",
		Long:    compactLong,
		Example: "  gavel kv compact /var/lib/stock",
	}, func(_ context.Context, dir string, format ui.Format) error {
		return runCompact(io, dir, format)
	})
}

type compactResult struct {
	Dir    string `json:"dir"`
	Before int64  `json:"bytes_before"`
	After  int64  `json:"bytes_after"`
}

func runCompact(io ui.IO, dir string, format ui.Format) error {
	c, err := kv.Compact(dir, lockWait)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return &exit.Error{Code: exit.Refused, Err: err, Data: "Nothing was changed.",
			What: fmt.Sprintf("directory %s holds no key-value store", dir),
			Do:   "Give the directory that --kv or kv: names; it holds the file kv.db."}
	case err != nil:
		return explainCompactError(resource.WrapInUse(dir, err,
			"Stop that process, then try again."))
	case format == ui.JSON:
		return ui.WriteJSON(io.Out, compactResult{dir, c.Before, c.After})
	}
	_, err = fmt.Fprintf(io.Out, "the file of %s: %s before, %s after\n",
		dir, ui.FormatSize(c.Before),
		ui.FormatSize(c.After))
	return err
}

// explainCompactError says what it means that a compaction failed.
func explainCompactError(err error) error {
	if _, ok := errors.AsType[*exit.Error](err); ok {
		return err
	}
	return &exit.Error{Code: exit.Refused, Err: err, What: err.Error(),
		Data: "The store is unchanged.",
		Do: "Check that the disk has room for a second copy, and that this version of gavel made " +
			"the file; then try again."}
}
