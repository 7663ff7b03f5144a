package log

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/txref"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

const dumpLong = `Print the records of a log in order, one per line. With -o json, each line is a
JSON object. The command changes nothing. It can run while a coordinator uses the log, but may
then miss the newest records.

` + placeHelp

func dumpCommand(cio ui.IO) *cobra.Command {
	var id string
	cmd := withPlaceArg(&cobra.Command{
		Use:   "dump PLACE",
		Short: "Print the records of a log",
		Long:  dumpLong,
		Example: `  gavel log dump /var/lib/gavel
  gavel log dump /var/lib/gavel --tx 01a2048d-9cda-8b9f-8000-000000000007 -o json`,
	}, func(ctx context.Context, at string, format ui.Format) error {
		only, err := findInLog(ctx, cio, at, id)
		if err != nil {
			return err
		}
		return runDump(ctx, cio, at, only, format)
	})
	cmd.Flags().StringVar(&id, "tx", "", "print only the records of the transaction `ID`: an id, "+
		"a prepared name, or a unique part of either")
	return cmd
}

// findInLog returns the transaction of --tx, or none for an empty text. For a part of an id, it
// reads the log.
func findInLog(ctx context.Context, cio ui.IO, at string, text string) (txn.ID, error) {
	if text == "" {
		return txn.ID{}, nil
	}
	ref, err := txref.Parse(text)
	if err != nil {
		return txn.ID{}, exit.Usagef("", "--tx: %v", err)
	}
	if ref.Part == "" {
		return ref.ID, nil
	}
	var matches []txn.ID
	d := &dumper{names: map[protocol.RM]string{}}
	d.emit = func(l recordLine) error {
		for _, id := range l.IDs {
			if ref.Matches(id) {
				matches = append(matches, id)
			}
		}
		if len(matches) > maxMatches {
			return exit.Usagef("Give the end of the id.", "%q is in more than %d records", ref.Part,
				maxMatches)
		}
		return nil
	}
	if err := d.dumpLog(ctx, cio, at); err != nil {
		return txn.ID{}, err
	}
	return txref.OneID(ref, matches, "in the log")
}

// maxMatches bounds the records that a part of an id may be in.
const maxMatches = 1_000_000

// recordLine is one record. The JSON is part of the contract; fields that a type does not have are
// left out.
type recordLine struct {
	LSN      uint64    `json:"lsn"`
	Snapshot bool      `json:"from_snapshot,omitempty"`
	Epoch    uint32    `json:"epoch,omitempty"`
	Time     time.Time `json:"time,omitzero"`
	Type     string    `json:"type"`
	IDs      []txn.ID  `json:"transactions,omitempty"`
	Details  string    `json:"details"`
}

// dumper writes lines as they are read: a log may be larger than memory.
type dumper struct {
	out           *bufio.Writer
	json          bool
	only          txn.ID
	time          time.Time
	names         map[protocol.RM]string
	headerWritten bool
	// emit receives each line that is selected.
	emit func(recordLine) error
}

func runDump(
	ctx context.Context, cio ui.IO, at string, only txn.ID, format ui.Format,
) error {
	d := &dumper{out: bufio.NewWriter(cio.Out), json: format == ui.JSON, only: only,
		names: map[protocol.RM]string{}}
	d.emit = d.writeLine
	err := d.dumpLog(ctx, cio, at)
	// What could be read is shown, also of a damaged log.
	if flushErr := d.out.Flush(); err == nil && flushErr != nil {
		return flushErr
	}
	return err
}

// dumpLog delivers the records to dumpEntry. Those of a shared log have no time.
func (d *dumper) dumpLog(ctx context.Context, cio ui.IO, at string) error {
	return place.Read(ctx, cio, at, func(s logstore.Store) error {
		return s.Dump(ctx, txlog.Visitor{Entry: d.dumpEntry,
			Frame: func(f txlog.FrameInfo) error { d.time = f.Time; return nil }})
	})
}

func (d *dumper) dumpEntry(e txlog.Entry) error {
	l := recordLine{LSN: e.LSN, Snapshot: e.FromSnapshot, Type: record.Name(e.Record.Type)}
	if !e.FromSnapshot {
		l.Epoch, l.Time = uint32(e.Epoch), d.time
	}
	r, err := record.Decode(e.Record)
	if err != nil {
		l.Details = fmt.Sprintf("%d bytes that cannot be read: %v", len(e.Record.Data), err)
		return d.emit(l)
	}
	d.describeRecord(&l, r)
	if d.only.IsZero() || slices.Contains(l.IDs, d.only) {
		return d.emit(l)
	}
	return nil
}

// describeRecord fills in what a record says. Resources are shown by the names that earlier records
// gave to their numbers.
func (d *dumper) describeRecord(l *recordLine, r protocol.Record) {
	switch r := r.(type) {
	case protocol.OpenRecord:
		l.Details = fmt.Sprintf("epoch %d, process %d on %s, version %s", r.Epoch, r.PID, r.Host,
			r.Version)
	case protocol.RangeRecord:
		l.Details = fmt.Sprintf("sequences [%d, %d)", r.Low, r.High)
	case protocol.ResourceRecord:
		d.names[r.RM] = r.Name
		l.Details = fmt.Sprintf("%s is %s %s, at timeline %d LSN %X", r.Name, r.Kind, r.Identity,
			r.Position.Timeline, r.Position.LSN)
	case protocol.CommitRecord:
		l.IDs, l.Details = []txn.ID{r.ID}, d.formatCommit(r)
	case protocol.OnePhaseRecord:
		l.IDs = []txn.ID{r.ID}
		l.Details = d.formatCommit(protocol.CommitRecord{ID: r.ID, Label: r.Label,
			Branches: []protocol.CommitBranch{r.Branch}})
	case protocol.AbortRecord:
		l.IDs, l.Details = []txn.ID{r.ID}, "the only branch did not commit"
	case protocol.HoleRecord:
		l.Details = fmt.Sprintf("sequences [%d, %d) were used by an epoch whose records are lost",
			r.From, r.To)
	case protocol.AdoptedRecord:
		l.Details = fmt.Sprintf("the decisions of log %s up to epoch %d", r.Log, r.Epoch)
	case protocol.MarkRecord:
		l.Details = fmt.Sprintf("sequences had reached %d after %s of running", r.Next,
			txn.Nanoseconds(int64(r.Uptime)).Round(time.Second))
	case protocol.EndRecord:
		l.IDs, l.Details = r.IDs, fmt.Sprintf("transactions with all branches committed: %d",
			len(r.IDs))
	case protocol.HeuristicRecord:
		l.IDs = []txn.ID{r.ID}
		l.Details = fmt.Sprintf("branch %d at %s is %s: %s", r.Branch, d.resourceName(r.RM), r.What,
			r.Reason)
	case protocol.OutcomesRecord:
		l.Details = fmt.Sprintf("outcomes of sequences [%d, %d)", r.First,
			r.First+txn.Seq(len(r.Bits))*8)
	case protocol.KeyRecord:
		l.IDs, l.Details = []txn.ID{r.ID}, "an idempotency key"
	case protocol.TableRecord:
		l.Details = fmt.Sprintf("%d idempotency keys in %s", r.Keys, keytable.Name(r.Number))
	default:
		d.describeOtherRecord(l, r)
	}
}

// describeOtherRecord is describeRecord for what is written where a decision is unknown, or was
// contradicted.
func (d *dumper) describeOtherRecord(l *recordLine, r protocol.Record) {
	switch r := r.(type) {
	case protocol.IntentRecord:
		l.IDs = []txn.ID{r.ID}
		l.Details = d.formatCommit(protocol.CommitRecord{ID: r.ID, Label: r.Label,
			Branches: r.Branches})
	case protocol.DelegateRecord:
		l.IDs = []txn.ID{r.ID}
		l.Details = d.formatCommit(protocol.CommitRecord{ID: r.ID, Label: r.Label,
			Branches: r.Branches})
	case protocol.KeptRecord:
		l.IDs = []txn.ID{r.ID}
		var parts []string
		for _, b := range r.Branches {
			parts = append(parts, fmt.Sprintf("branch %d at %s is %s", b.Branch,
				d.resourceName(b.RM), b.State))
		}
		l.Details = strings.Join(parts, ", ")
	case protocol.OperatorRecord:
		l.IDs = []txn.ID{r.ID}
		l.Details = fmt.Sprintf("%s made it %s, which was %s: %s", r.Principal, r.After, r.Before,
			r.Reason)
	case protocol.AuditRecord:
		d.describeAudit(l, r)
	case protocol.LockRecord:
		l.Details = fmt.Sprintf("%q with token %d to %s", r.Name, r.Token, r.Holder())
		if !r.ID.IsZero() {
			l.IDs = []txn.ID{r.ID}
		}
	case protocol.UnlockRecord:
		l.Details = fmt.Sprintf("%q with token %d", r.Name, r.Token)
	case protocol.HistoryRecord:
		l.Details = d.formatHistory(r)
	case protocol.TokenRecord:
		l.Details = fmt.Sprintf("the last token was %d", r.Last)
	case protocol.ResolveRecord:
		l.IDs = []txn.ID{r.ID}
		var parts []string
		for _, b := range r.Branches {
			parts = append(parts, fmt.Sprintf("branch %d at %s", b.Branch, d.resourceName(b.RM)))
		}
		if l.Details = strings.Join(parts, ", ") + " ended, and the order with it"; r.Order != 0 {
			l.Details = fmt.Sprintf("%s has ordered to %s %s: %s", r.Principal, r.Order,
				strings.Join(parts, ", "), r.Reason)
		}
	}
}

// describeAudit shows what an operator has done.
func (d *dumper) describeAudit(l *recordLine, r protocol.AuditRecord) {
	if !r.ID.IsZero() {
		l.IDs = []txn.ID{r.ID}
	}
	words := []string{fmt.Sprintf("%d: %s", r.Number, r.Action)}
	for _, w := range [][2]string{{"", r.Resource}, {"by ", r.By.Name}, {"as ", r.By.Principal},
		{"because ", r.By.Reason}, {"before: ", r.Before}, {"after: ", r.After}} {
		if w[1] != "" {
			words = append(words, w[0]+w[1])
		}
	}
	l.Details = strings.Join(words, ", ")
}

func (d *dumper) formatCommit(r protocol.CommitRecord) string {
	var parts []string
	for _, b := range r.Branches {
		parts = append(parts, fmt.Sprintf("%s at %s (xid %d)", txn.NameOf(r.ID, b.Branch),
			d.resourceName(b.RM), b.Evidence.XID))
	}
	text := strings.Join(parts, ", ")
	if r.Label != "" {
		text = fmt.Sprintf("%q: %s", r.Label, text)
	}
	return text
}

func (d *dumper) resourceName(rm protocol.RM) string {
	if n := d.names[rm]; n != "" {
		return n
	}
	return fmt.Sprintf("resource %d", rm)
}

func (d *dumper) writeLine(l recordLine) error {
	if d.json {
		return json.NewEncoder(d.out).Encode(l)
	}
	if !d.headerWritten {
		d.headerWritten = true
		fmt.Fprintf(d.out, "%10s  %5s  %-23s  %-9s  %-36s  %s\n", "LSN", "EPOCH", "TIME", "TYPE",
			"TRANSACTION", "DETAILS")
	}
	when, epoch := "snapshot", "-"
	if !l.Snapshot {
		when, epoch = "-", fmt.Sprint(l.Epoch)
	}
	if !l.Time.IsZero() {
		when = l.Time.UTC().Format("2006-01-02 15:04:05.000")
	}
	id := "-"
	if len(l.IDs) > 0 {
		id = l.IDs[0].String()
	}
	_, err := fmt.Fprintf(d.out, "%10d  %5s  %-23s  %-9s  %-36s  %s\n", l.LSN, epoch, when,
		l.Type, id, l.Details)
	for _, more := range l.IDs[min(1, len(l.IDs)):] {
		fmt.Fprintf(d.out, "%55s%s\n", "", more)
	}
	return err
}

func (d *dumper) formatHistory(r protocol.HistoryRecord) string {
	parts := []string{d.resourceName(r.RM)}
	for _, at := range r.Committed {
		parts = append(parts, fmt.Sprintf("commits up to %X on timeline %d", at.LSN, at.Timeline))
	}
	for _, l := range r.Losses {
		parts = append(parts, l.String())
	}
	return strings.Join(parts, "; ")
}
