// Package debug is `gavel debug`: what a maintainer needs to know about a coordinator, in one
// file without passwords.
//
// A bundle has the answers of commands that exist, so an operator can read each of them first, and
// pages of the running coordinator. What cannot be had is left out, and the bundle says why.
package debug

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/scrape"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
)

// Run runs another command line of gavel.
type Run func(context.Context, ui.IO, []string) exit.Code

const long = `Write a tar.gz file for a bug report. The file contains the settings, the state of
the log and of each database, the transactions, and the coordinator's metrics and profiles.
Passwords are omitted. The command lists the contents, and changes nothing else.

It also works while the coordinator is down. To include the server log, pass it as a file:

  journalctl -u gavel -n 5000 > gavel.log
  gavel debug bundle --config /etc/gavel/coordinator.yaml --server-log gavel.log`

// options are what the command was told.
type options struct {
	coordinators   scrape.Coordinators
	out, serverLog string
	runCommand     Run
}

// Command is `gavel debug`, whose bundle has what run prints.
func Command(io ui.IO, run Run) *cobra.Command {
	group := &cobra.Command{Use: "debug", Short: "Collect diagnostics for a bug report",
		Example: "  gavel debug bundle --config /etc/gavel/coordinator.yaml"}
	o := &options{runCommand: run}
	cmd := &cobra.Command{
		Use:     "bundle [--config FILE]",
		Short:   "Write settings, states, metrics and profiles to one file, without passwords",
		Long:    long,
		Example: "  gavel debug bundle --config /etc/gavel/coordinator.yaml --out bundle.tar.gz",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.writeBundle(cmd.Context(), io)
		},
	}
	fs := cmd.Flags()
	input.PathVar(fs, &o.out, "out", "gavel-debug.tar.gz", "`FILE` to write, which must not exist")
	input.PathVar(fs, &o.serverLog, "server-log", "", "`FILE` that contains the coordinator's "+
		"server log")
	o.coordinators.AddFlags(fs, io.Getenv)
	group.AddCommand(cmd)
	return group
}

type bundleFile struct {
	name, description string
	read              func(context.Context) ([]byte, error)
}

func (o *options) writeBundle(ctx context.Context, io ui.IO) (err error) {
	set, err := o.coordinators.LoadSettings()
	if err != nil {
		return err
	}
	clients, err := o.coordinators.ScrapeAll(ctx)
	if err != nil {
		return err
	}
	defer func() {
		for _, c := range clients {
			c.Close()
		}
	}()
	files := o.bundleFiles(io, set, clients)
	table := tabwriter.NewWriter(io.Out, 0, 0, 2, ' ', 0)
	for _, p := range files {
		fmt.Fprintf(table, "%s\t%s\n", p.name, p.description)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	file, err := os.OpenFile(o.out, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return exit.Usagef("Name another --out.", "%v", err)
	}
	secrets := collectPasswords(set, io.Getenv)
	err = writeArchive(file, files, func(p bundleFile) []byte {
		body, err := p.read(ctx)
		if err != nil {
			body = append(body, "\nNot complete: "+err.Error()+"\n"...)
		}
		if strings.HasSuffix(p.name, ".pprof") {
			return body // compressed, and only names of functions
		}
		return secrets.redact(body)
	})
	if err = errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, os.Remove(o.out))
	}
	fmt.Fprintf(io.Out, "\nwritten to %s; read it before you share it\n", o.out)
	return nil
}

// bundleFiles are all that can be had. Without a settings file that is what the coordinator shows.
func (o *options) bundleFiles(
	io ui.IO, set settings.Coordinator, clients []*scrape.Client,
) []bundleFile {
	files := []bundleFile{o.commandOutputFile(io, "version.json", "version")}
	if file := o.coordinators.File(); file != "" {
		files = append(files,
			bundleFile{"settings.yaml", "the settings, with defaults and without passwords",
				func(context.Context) ([]byte, error) { return marshalRedacted(set, io.Getenv) }},
			o.commandOutputFile(io, "log.json", "log stat", set.Data),
			o.commandOutputFile(io, "doctor.json", "doctor",
				append(io.Suggest.FlagsFor("doctor"), "--older-than", "5m")...),
			o.commandOutputFile(io, "prepared.json", "recover", "--config", file,
				"--timeout", "30s"))
	}
	for _, c := range clients {
		files = append(files, coordinatorFiles(c)...)
	}
	if o.serverLog != "" {
		files = append(files, bundleFile{"server.log", "the end of " + o.serverLog,
			func(context.Context) ([]byte, error) { return readTail(o.serverLog) }})
	}
	return files
}

// commandOutputFile is a file with what another command prints.
func (o *options) commandOutputFile(io ui.IO, name, command string, args ...string) bundleFile {
	return bundleFile{name, "gavel " + command, func(ctx context.Context) ([]byte, error) {
		var out, errs bytes.Buffer
		inner := io
		inner.Out, inner.Err, inner.Terminal = &out, &errs, false
		o.runCommand(ctx, inner,
			slices.Concat(strings.Fields(command), args, []string{"-o", "json"}))
		return append(out.Bytes(), errs.Bytes()...), nil
	}}
}
