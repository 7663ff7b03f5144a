package log

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/txlog"
)

// statistics describe a log. The JSON is part of the contract.
type statistics struct {
	Log       string    `json:"log_id"`
	Created   time.Time `json:"created"`
	Epoch     uint32    `json:"epoch"`
	Copy      bool      `json:"copy"`
	Clean     bool      `json:"closed_in_order"`
	Tail      uint64    `json:"tail_lsn"`
	Durable   uint64    `json:"durable_lsn"`
	Torn      int64     `json:"torn_bytes"`
	Snapshot  uint64    `json:"snapshot_lsn"`
	Segments  int       `json:"segments"`
	Snapshots int       `json:"snapshots"`
	Bytes     int64     `json:"bytes"`
	Frames    uint64    `json:"frames"`
	Records   uint64    `json:"records"`
	// Tables hold idempotency keys.
	Tables     int   `json:"key_tables"`
	TableBytes int64 `json:"key_table_bytes"`
	// Owner is the address of the coordinator that uses a shared log.
	Owner string `json:"owner,omitempty"`
	// Lossless is the declaration of a log in PostgreSQL, and Stopped why it has stopped.
	Lossless *bool  `json:"lossless,omitempty"`
	Stopped  string `json:"stopped,omitempty"`
}

// addStatus adds what only a log in PostgreSQL has.
func (s *statistics) addStatus(ctx context.Context, io ui.IO, at string) error {
	if !logstore.InPostgres(at) {
		return nil
	}
	store, err := place.Connect(ctx, io.Getenv, at)
	if err != nil {
		return err
	}
	defer store.Close()
	status, err := store.Status(ctx)
	s.Lossless, s.Stopped = &status.IsLossless, status.Change
	return exit.WrapLogError(at, err)
}

func newStatistics(i txlog.Info) statistics {
	return statistics{Log: i.ID.String(), Created: i.Created, Epoch: uint32(i.Epoch), Copy: i.Copy,
		Clean: i.Clean, Tail: i.Tail, Durable: i.Durable, Torn: i.TornBytes, Snapshot: i.Snapshot,
		Segments: i.Segments, Snapshots: i.Snapshots, Bytes: i.Bytes, Frames: i.Frames,
		Records: i.Records, Tables: i.Tables, TableBytes: i.TableBytes}
}

const statLong = `Describe a log. It changes nothing and can run while a coordinator uses the log.

` + placeHelp

func statCommand(io ui.IO) *cobra.Command {
	return withPlaceArg(&cobra.Command{
		Use:     "stat PLACE",
		Short:   "Show a log's id, epoch and size, and whether it was closed cleanly",
		Long:    statLong,
		Example: "  gavel log stat /var/lib/gavel\n  gavel log stat /var/lib/gavel -o json",
	}, func(ctx context.Context, at string, format ui.Format) error {
		info, owner, err := statLog(ctx, io, at)
		if err != nil {
			return err
		}
		s := newStatistics(info)
		s.Owner = owner
		if err := s.addStatus(ctx, io, at); err != nil {
			return err
		}
		if format == ui.JSON {
			return ui.WriteJSON(io.Out, s)
		}
		s.print(io, at)
		return nil
	})
}

// statLog returns the results of [logstore.Store.Stat].
func statLog(ctx context.Context, io ui.IO, at string) (info txlog.Info, owner string, err error) {
	err = place.Read(ctx, io, at, func(s logstore.Store) (err error) {
		info, owner, err = s.Stat(ctx)
		return err
	})
	return info, owner, err
}

func (s statistics) print(io ui.IO, at string) {
	rows := [][2]string{{"log id", s.Log}, {"created", s.Created.Format(time.RFC3339)},
		{"epoch", fmt.Sprint(s.Epoch)}, {"state", s.describeState(at)},
		{"tail", fmt.Sprintf("LSN %d, durable up to %d, %d bytes cut off", s.Tail, s.Durable,
			s.Torn)},
		{"snapshot", fmt.Sprintf("LSN %d, %d on disk", s.Snapshot, s.Snapshots)},
		{"size", fmt.Sprintf("%s in %d segments", ui.FormatSize(s.Bytes), s.Segments)},
		{"content", fmt.Sprintf("%d records in %d frames since the checkpoint",
			s.Records, s.Frames)},
		{"keys", fmt.Sprintf("%s of idempotency keys in %d tables", ui.FormatSize(s.TableBytes),
			s.Tables)},
	}
	if logstore.IsShared(at) {
		rows[4][1] = fmt.Sprintf("LSN %d", s.Tail)
		rows[5][1] = fmt.Sprintf("LSN %d", s.Snapshot)
		rows[6][1] = ui.FormatSize(s.Bytes) + " in " + logstore.ServerName(at)
		if s.Tables == 0 {
			rows = rows[:8]
		}
	}
	if s.Lossless != nil {
		rows = append(rows, [2]string{"server", explainFailovers(*s.Lossless)})
	}
	for _, row := range rows {
		fmt.Fprintf(io.Out, "%-9s %s\n", row[0], row[1])
	}
}

// describeState returns whether the log is in use, as far as that can be known.
func (s statistics) describeState(at string) string {
	state, is := "open, or ended by a crash", "this directory"
	switch {
	case s.Clean:
		state = "closed in order"
	case s.Owner != "":
		state = "in use by the coordinator at " + s.Owner
	case logstore.IsShared(at):
		state = "not in use"
	}
	if logstore.IsShared(at) {
		is = "this"
	}
	if s.Stopped != "" {
		return "STOPPED: " + s.Stopped
	}
	if s.Copy {
		state += "; " + is + " is a COPY"
	}
	return state
}
