package log

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/txlog"
)

const verifyLong = `Read every byte of a log and report damage. The report gives the file and
offset, or the key in PostgreSQL or etcd. An incomplete last write after a crash does not count
as damage.

The command changes nothing and can run while a coordinator uses the log. It exits with 1 if the
log is damaged.

` + placeHelp

func verifyCommand(io ui.IO) *cobra.Command {
	return withPlaceArg(&cobra.Command{
		Use:     "verify PLACE",
		Short:   "Read every byte of a log and report damage",
		Long:    verifyLong,
		Example: "  gavel log verify /var/lib/gavel\n  gavel log verify /var/lib/gavel -o json",
	}, func(ctx context.Context, at string, format ui.Format) error {
		return runVerify(ctx, io, at, format)
	})
}

type verifyResult struct {
	statistics
	Checked int64   `json:"checked_bytes"`
	OK      bool    `json:"ok"`
	Faults  []fault `json:"faults"`
	// Past are faults among old records that no coordinator needs.
	Past []fault `json:"past_faults,omitempty"`
}

type fault struct {
	File   string `json:"file"`
	Offset int64  `json:"offset"`
	LSN    uint64 `json:"lsn,omitempty"`
	What   string `json:"what"`
}

func runVerify(ctx context.Context, io ui.IO, at string, format ui.Format) error {
	var rep txlog.Report
	err := place.Read(ctx, io, at, func(s logstore.Store) (err error) {
		bar := io.NewBar("Reading log", ui.Bytes, 0)
		defer bar.Done()
		rep, err = s.Verify(ctx, bar.Set)
		return err
	})
	if err != nil {
		return err
	}
	v := verifyResult{statistics: newStatistics(rep.Info), Checked: rep.Checked,
		OK: len(rep.Faults) == 0, Faults: []fault{}}
	if err := v.addStatus(ctx, io, at); err != nil {
		return err
	}
	for _, f := range rep.Faults {
		v.Faults = append(v.Faults, fault{f.File, f.Offset, f.LSN, f.Err.Error()})
	}
	for _, f := range rep.Past {
		v.Past = append(v.Past, fault{f.File, f.Offset, f.LSN, f.Err.Error()})
	}
	if format == ui.JSON {
		if err := ui.WriteJSON(io.Out, v); err != nil {
			return err
		}
	} else {
		v.print(io)
	}
	if !v.OK {
		return exit.Silent(exit.Failure)
	}
	return nil
}

func (v verifyResult) print(io ui.IO) {
	if v.OK {
		fmt.Fprintf(io.Out, "ok: log %s, %d records in %d frames, %s checked\n", v.Log, v.Records,
			v.Frames, ui.FormatSize(v.Checked))
		if v.Torn > 0 {
			fmt.Fprintf(io.Out,
				"the last write was cut off (%d bytes), and the next start discards it\n", v.Torn)
		}
		if v.Stopped != "" {
			fmt.Fprintln(io.Out, "the log has stopped, and may lack its last records: "+v.Stopped)
		} else if v.Copy {
			fmt.Fprintln(io.Out, "this is a copy of a log")
		}
		if n := len(v.Past); n > 0 {
			fmt.Fprintf(io.Out, "old records are damaged at %d places, the first in %s. A "+
				"coordinator does not need them; gavel recover --restored may miss "+
				"transactions\n", n, v.Past[0].File)
		}
		return
	}
	rows := make([][]string, len(v.Faults))
	for i, f := range v.Faults {
		rows[i] = []string{f.File, fmt.Sprint(f.Offset), f.What}
	}
	ui.WriteTable(io.Out, []string{"file", "offset", "damage"}, rows)
	if _, keys := keytable.ParseName(v.Faults[0].File); keys {
		fmt.Fprintln(io.Out, "damaged: a coordinator can open this log, but refuses transactions "+
			"with an idempotency key, because a repeated request might run twice. Restore the "+
			"files from a copy of the directory, or in PostgreSQL the rows from a backup.")
		return
	}
	fmt.Fprintln(io.Out, "damaged: no coordinator opens this log. A transaction without a record "+
		"in it may have been committed.")
}
