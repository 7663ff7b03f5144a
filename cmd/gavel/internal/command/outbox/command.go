// Package outbox is `gavel outbox`: it sets databases up for notifications and messages, shows
// what waits in them, and sends messages to brokers.
package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	goio "io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/relay"
)

// Command is `gavel outbox` with its commands.
func Command(io ui.IO) *cobra.Command {
	cmd := &cobra.Command{Use: "outbox", Short: "List, retry and drop unsent messages",
		Example: "  gavel outbox ls --config /etc/gavel/coordinator.yaml"}
	cmd.AddCommand(listCommand(io), retryCommand(io), dropCommand(io), relayCommand(io))
	return cmd
}

// databases are what every command needs to reach the databases.
type databases struct {
	io      ui.IO
	refs    map[string]string
	file    settings.File
	timeout time.Duration
}

func (d *databases) addFlags(cmd *cobra.Command) {
	d.refs = map[string]string{}
	settings.AddResources(cmd.Flags(), d.refs)
	d.file.AddFlag(cmd.Flags(), settings.DatabasesUse)
}

func (d *databases) addFlagsWithTimeout(cmd *cobra.Command) {
	d.addFlags(cmd)
	input.DurationVar(cmd.Flags(), &d.timeout, "timeout", 10*time.Second,
		"time limit for each database")
}

// resolveTargets returns the PostgreSQL databases that were named.
func (d *databases) resolveTargets() (map[string]relay.Database, error) {
	if err := settings.CheckResources(d.refs); err != nil {
		return nil, err
	}
	refs := d.refs
	if len(refs) == 0 && d.file.Path != "" {
		file, err := d.file.Load()
		if err != nil {
			return nil, err
		}
		refs = file.Resource
	}
	all := map[string]relay.Database{}
	for name, ref := range refs {
		t, err := resource.ResolveTarget(dsn.Source{Getenv: d.io.Getenv}, name, ref)
		if err != nil {
			return nil, err
		}
		if t.Kind == resource.KindPostgres && !t.ReadOnly {
			all[name] = relay.Database{DSN: t.DSN, Credentials: t.Credentials()}
		}
	}
	if len(all) == 0 {
		return nil, exit.Usagef("Give --resource NAME=URL for each database, or --config FILE.",
			"no PostgreSQL database was named")
	}
	return all, nil
}

// checkTimeoutAndResolve is resolveTargets for a command with --timeout.
func (d *databases) checkTimeoutAndResolve() (map[string]relay.Database, error) {
	if d.timeout <= 0 {
		return nil, exit.Usagef("", "--timeout must be positive (got %v)", d.timeout)
	}
	return d.resolveTargets()
}

// explainNoOutbox returns the error for databases of which none has an outbox.
func explainNoOutbox(names []string, targets map[string]relay.Database) error {
	e := explainError(names[0], targets[names[0]], relay.ErrNoOutbox)
	e.What = fmt.Sprintf("resource %s: %v", strings.Join(names, ", "), relay.ErrNoOutbox)
	for _, name := range names[1:] {
		e.Do += "\n" + relay.SetUpCommand(name, targets[name])
	}
	return e
}

// explainError explains an error of a database.
func explainError(name string, db relay.Database, err error) *exit.Error {
	e := &exit.Error{Code: exit.Unreachable, Err: err,
		What: fmt.Sprintf("resource %s: %v", name, err),
		Data: "Messages that were not sent are still in the database."}
	if errors.Is(err, relay.ErrNoOutbox) || pgbranch.NoTable(err) {
		e.Code = exit.Refused
		e.Do = "Give the URL of the coordinator's role. If you have done that, run:\n" +
			relay.SetUpCommand(name, db)
	} else if errors.Is(err, relay.ErrUnconfirmed) {
		e.Data = "The change may have taken effect, or still may."
		e.Do = "gavel outbox ls shows whether it has."
	} else if _, answered := errors.AsType[*pgconn.PgError](err); !answered {
		e.Do = "Correct the URL, or start the database, then run this again."
	}
	return e
}

func listCommand(io ui.IO) *cobra.Command {
	d, format, limit := &databases{io: io}, ui.Table, 100
	cmd := &cobra.Command{
		Use:   "ls [--resource NAME=URL ...]",
		Short: "Show pending, failed and dead messages",
		Long: `Show the number of pending messages for each topic. Failed messages are listed
with the error and the time of the next attempt. After a broker has rejected a message 8 times,
the message is dead and is no longer sent. Use gavel outbox retry or gavel outbox drop for dead
messages.

The command exits with 1 if there are dead messages. Databases without an outbox are skipped, but
at least one must have an outbox. If a database cannot be read, the others are shown before the
error.`,
		Example: "  gavel outbox ls --resource bank_a=env:COORD_A\n" +
			"  gavel outbox ls --config /etc/gavel/coordinator.yaml -o json",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if limit < 1 || limit > maxListed {
				return exit.Usagef("", "--limit must be between 1 and %d (got %d)", maxListed,
					limit)
			}
			return d.list(cmd.Context(), format, limit)
		},
	}
	d.addFlagsWithTimeout(cmd)
	cmd.Flags().IntVar(&limit, "limit", limit, "maximum number of failed messages for "+
		"each database")
	cmd.Flags().VarP(&format, "output", "o", "output format")
	return cmd
}

// maxListed bounds --limit.
const maxListed = 10_000

// listing is the output of gavel outbox ls.
type listing struct {
	relay.Outbox

	// WithoutOutbox and Unreadable name the databases that are not in the lists.
	WithoutOutbox []string `json:"without_outbox,omitempty"`
	Unreadable    []string `json:"unreadable,omitempty"`
}

// list prints the outboxes that can be read, so one database does not hide the others.
func (d *databases) list(ctx context.Context, format ui.Format, limit int) error {
	targets, err := d.checkTimeoutAndResolve()
	if err != nil {
		return err
	}
	out := listing{Outbox: relay.Outbox{Topics: []relay.TopicStatus{},
		Failed: []relay.FailedMessage{}}}
	var failures []error
	for _, name := range slices.Sorted(maps.Keys(targets)) {
		limited, cancel := context.WithTimeout(ctx, d.timeout)
		one, err := relay.List(limited, name, targets[name], limit)
		cancel()
		switch {
		case errors.Is(err, relay.ErrNoOutbox):
			out.WithoutOutbox = append(out.WithoutOutbox, name)
		case err != nil:
			out.Unreadable = append(out.Unreadable, name)
			failures = append(failures, explainError(name, targets[name], err))
		default:
			out.Topics = append(out.Topics, one.Topics...)
			out.Failed = append(out.Failed, one.Failed...)
		}
	}
	if len(out.WithoutOutbox) == len(targets) {
		return explainNoOutbox(out.WithoutOutbox, targets)
	}
	if len(out.WithoutOutbox)+len(out.Unreadable) < len(targets) {
		err = printOutbox(d.io, format, out)
	}
	for _, name := range out.WithoutOutbox {
		fmt.Fprintf(d.io.Err, "resource %s has no outbox\n", name)
	}
	return cmp.Or(d.printAllButLast(failures), err)
}

// printAllButLast returns the last failure, which the command ends with, or nil.
func (d *databases) printAllButLast(failures []error) error {
	if len(failures) == 0 {
		return nil
	}
	last := len(failures) - 1
	for _, failure := range failures[:last] {
		exit.Print(d.io.Err, failure)
	}
	return failures[last]
}

func printOutbox(io ui.IO, format ui.Format, out listing) error {
	code := exit.OK
	if slices.ContainsFunc(out.Topics, func(t relay.TopicStatus) bool { return t.Dead > 0 }) {
		code = exit.Failure
	}
	if format == ui.JSON {
		return errors.Join(ui.WriteJSON(io.Out, out), exit.Silent(code))
	}
	now := io.Now()
	rows := make([][]string, len(out.Topics))
	for i, t := range out.Topics {
		oldest := ""
		if t.Oldest != nil {
			oldest = max(now.Sub(*t.Oldest), 0).Round(time.Second).String()
		}
		rows[i] = []string{t.Resource, t.Topic, strconv.FormatInt(t.Waiting, 10), oldest,
			strconv.FormatInt(t.Dead, 10)}
	}
	ui.WriteTable(io.Out, []string{"resource", "topic", "waiting", "oldest", "dead"}, rows)
	if len(out.Failed) == 0 {
		return exit.Silent(code)
	}
	rows = make([][]string, len(out.Failed))
	for i, f := range out.Failed {
		next := "dead"
		if f.Next != nil {
			next = "in " + max(f.Next.Sub(now), 0).Round(time.Second).String()
		}
		rows[i] = []string{f.Resource, strconv.FormatInt(f.ID, 10), f.Topic, f.Key,
			strconv.Itoa(f.Attempts), next, f.Error}
	}
	fmt.Fprintln(io.Out)
	ui.WriteTable(io.Out, []string{"resource", "id", "topic", "key", "attempts", "next", "error"},
		rows)
	return exit.Silent(code)
}

func relayCommand(io ui.IO) *cobra.Command {
	d, publish := &databases{io: io}, map[string]string{}
	log := settings.Log{Format: "auto", Level: "info"}
	cmd := &cobra.Command{
		Use:   "relay --resource NAME=URL ... --publish TOPIC=URL ...",
		Short: "Send messages to brokers, in a separate process",
		Long: `Send messages to brokers until the process is stopped. Use this command if your
application embeds the coordinator. A coordinator server or sidecar with --publish already
includes a relay.

You can run several relays for one database. One relay sends, and the others wait to take over.`,
		Example: "  gavel outbox relay --resource bank_a=env:COORD_A --publish '*=env:KAFKA'",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return d.runRelays(cmd.Context(), publish, log)
		},
	}
	d.addFlags(cmd)
	settings.AddPublish(cmd.Flags(), publish)
	log.AddFlags(cmd.Flags())
	return cmd
}

func (d *databases) runRelays(
	ctx context.Context, publish map[string]string, format settings.Log,
) error {
	targets, err := d.resolveTargets()
	if err == nil && len(publish) == 0 && d.file.Path != "" {
		var file settings.Stated
		file, err = d.file.Load()
		publish = file.Publish
	}
	if err == nil {
		err = settings.CheckPublish(publish)
	}
	if err == nil && len(publish) == 0 {
		err = exit.Usagef("Give --publish '*=URL' for a broker.", "--publish must be given")
	}
	if err != nil {
		return err
	}
	log, err := format.NewLogger(d.io)
	if err != nil {
		return err
	}
	set, err := relay.Open(dsn.Source{Getenv: d.io.Getenv}, publish, log)
	if err != nil {
		return err
	}
	var relays []goio.Closer
	for name, t := range targets {
		relays = append(relays, set.Start(name, t.DSN, t.Credentials))
	}
	<-ctx.Done()
	for _, one := range relays {
		err = errors.Join(err, one.Close())
	}
	return errors.Join(err, set.Close())
}
