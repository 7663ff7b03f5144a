// Package doctor is `gavel doctor`: it looks for faults in everything around a coordinator, and
// prints each with what corrects it. It works while the coordinator is down.
//
// The checks are those of `gavel coordinator --check`, in package checkup. Doctor also reads the
// whole log, measures its disk, and asks the coordinator that runs.
package doctor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/checkup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/reach"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/participant"
)

const long = `Check the log, its disk, the certificates, each resource and the running
coordinator. Each problem is printed with a fix. The command changes no data: it prepares a test
transaction in each database and rolls it back. With --application, it repeats that test with an
application's role.

If the coordinator answers, the output starts with the incidents of gavel status. A critical
incident is a FAIL.

Pass the coordinator's settings file, or the same flags. The checks also run while the
coordinator is down. A stopped coordinator is a FAIL, or a warning if you pass only --data or
--resource.

With a settings file, the command also warns about what production needs, such as a standby
coordinator.

A check that cannot run is shown as skip, with the reason. It does not count as a failure.

Exit codes: 0 no check failed, 1 a check failed, 3 the only failures are unreachable servers.`

// options are what the command was told.
type options struct {
	set         settings.Coordinator
	coordinator reach.Coordinator
	oldAfter    time.Duration
	format      ui.Format
	showsAll    bool
	// coordinatorOptional: only a log or resources are named, and no coordinator.
	coordinatorOptional bool
	hasSettingsFile     bool
	// applications has the entries of set.Execute that come from the command line.
	applications map[string]string
}

// Command is `gavel doctor`.
func Command(io ui.IO) *cobra.Command {
	o := &options{set: settings.Defaults(), format: ui.Table}
	cmd := &cobra.Command{
		Use:   "doctor [--config FILE] [--data PLACE] [--resource NAME=URL ...]",
		Short: "Diagnose the log, disk, databases and coordinator, and suggest fixes",
		Long:  long,
		Example: `  gavel doctor --config /etc/gavel/coordinator.yaml
  gavel doctor --resource bank_a=env:COORD_A --application bank_a=env:BANK_A
  gavel doctor --data /var/lib/gavel -o json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.loadSettings(cmd.Flags().Changed); err != nil {
				return err
			}
			return o.run(cmd.Context(), io)
		},
	}
	fs := cmd.Flags()
	place.Var(fs, &o.set.Data, "data", "`PLACE` of the log: "+logstore.Usage)
	settings.AddResources(fs, o.set.Resource)
	settings.AddApplications(fs, o.set.Execute)
	settings.AddExperimental(fs, &o.set.ExperimentalMySQL)
	input.DurationVar(fs, &o.set.CallTimeout, "call-timeout", o.set.CallTimeout,
		"timeout for each request")
	input.DurationVar(fs, &o.oldAfter, "older-than", time.Hour, "report prepared transactions at "+
		"least this old, with their owner role and the sessions that they block")
	fs.BoolVar(&o.showsAll, "all", false, "also print the checks that passed, as the JSON does")
	o.coordinator.AddFlags(fs, io.Getenv)
	fs.VarP(&o.format, "output", "o", "output format")
	return cmd
}

// loadSettings adds what the settings file says.
func (o *options) loadSettings(given func(string) bool) error {
	file := o.coordinator.File.Path
	o.applications = maps.Clone(o.set.Execute)
	o.set.Secure = o.coordinator.Secure()
	o.coordinatorOptional = file == "" && !given("coordinator") && !given("replicas") &&
		!given("http") && (given("data") || given("resource"))
	if o.hasSettingsFile = file != ""; o.hasSettingsFile {
		fromFile, err := o.coordinator.File.Load()
		if err != nil {
			return err
		}
		o.set.MergeFile(fromFile.Coordinator, given)
	}
	if err := settings.CheckResources(o.set.Resource); err != nil {
		return err
	}
	if o.oldAfter <= 0 || o.set.CallTimeout <= 0 {
		return exit.Usagef("", "--older-than and --call-timeout must be positive")
	}
	for _, name := range slices.Sorted(maps.Keys(o.set.Execute)) {
		if _, ok := o.set.Resource[name]; !ok {
			return exit.Usagef(
				"For example: --resource bank_a=env:COORD_A --application bank_a=env:BANK_A",
				"--application must name a --resource (got %q)", name)
		}
	}
	return nil
}

// run prints the findings of a running coordinator first. The other findings follow in the order in
// which a coordinator needs their subjects.
func (o *options) run(ctx context.Context, io ui.IO) error {
	var found []checkup.Finding
	if o.set.Data != "" {
		found = checkup.CheckLog(ctx, io, o.set.Data)
		found = append(found, checkup.CheckKeyRate(o.set.Data, o.set.Retention)...)
		if checkup.ExitCode(found) == exit.OK && !logstore.IsShared(o.set.Data) {
			found = append(found, checkup.VerifyLog(io, o.set.Data)...)
			found = append(found, checkup.CheckSyncTime(io, o.set.Data))
		}
	}
	running, hasAnswered := o.checkCoordinator(ctx, io.Now())
	resources, err := o.checkResources(ctx, io, found)
	if err != nil {
		return err
	}
	if !hasAnswered && o.set.Data != "" && checkup.ExitCode(found) == exit.OK {
		found = append(found, checkup.CheckLoggedState(ctx, io, o.set.Data, resources)...)
	}
	found = append(found, checkup.CheckCertificates(io.Now(), o.set.TLS())...)
	if hasAnswered {
		found = slices.Concat(running, found, resources)
	} else {
		found = slices.Concat(found, running, resources)
	}
	found = append(found, checkup.CheckLogNeighbors(found)...)
	if o.hasSettingsFile {
		found = append(found, checkSettings(o.set)...)
	}
	if err := o.printFindings(io, found); err != nil {
		return err
	}
	return exit.Silent(checkup.ExitCode(found))
}

// printFindings replaces the checks that passed with their number, unless all are requested.
func (o *options) printFindings(io ui.IO, found []checkup.Finding) error {
	if o.showsAll || o.format == ui.JSON {
		return checkup.Print(io, o.format, found)
	}
	problems := slices.DeleteFunc(slices.Clone(found), func(f checkup.Finding) bool {
		return f.Level == participant.LevelOK.String() && f.Fix == ""
	})
	if err := checkup.Print(io, o.format, problems); err != nil {
		return err
	}
	_, err := fmt.Fprintf(io.Out, "%d of %d checks passed; --all shows every check.\n",
		len(found)-len(problems), len(found))
	return err
}

// checkResources opens and asks each resource. One that cannot be opened is a finding, and only
// wrong arguments are an error.
func (o *options) checkResources(
	ctx context.Context, io ui.IO, logFindings []checkup.Finding,
) (found []checkup.Finding, err error) {
	var opened []resource.Opened
	defer func() { err = errors.Join(err, resource.CloseAll(opened)) }()
	opts := resource.Options{TLS: o.set.TLS(), Insecure: o.set.Insecure,
		ExperimentalMySQL: o.set.ExperimentalMySQL, Execute: o.set.Execute,
		OldAfter: o.oldAfter,
		Logger:   slog.New(slog.DiscardHandler)}
	for _, name := range slices.Sorted(maps.Keys(o.set.Resource)) {
		one, err := resource.OpenAll(ctx, dsn.Source{Getenv: io.Getenv},
			map[string]string{name: o.set.Resource[name]}, opts)
		if err == nil {
			opened = append(opened, one...)
			found = append(found, checkDatabaseTLS(name, one[0].Target)...)
			continue
		}
		switch e := exit.Classify(err); {
		case e.Code == exit.Usage:
			return nil, err
		case resource.IsInUse(err):
			found = append(found, checkup.Skip(name, "", "the store was not checked: %s",
				strings.TrimPrefix(e.What, "resource "+name+": ")))
		default:
			found = append(found, checkup.FromError(name, err))
		}
	}
	checked := slices.Clone(opened)
	var applications []checkup.Finding
	for i, one := range checked {
		if o.applications[one.Name] == "" {
			continue
		}
		faults := checkup.CheckApplication(ctx, o.set.CallTimeout, one)
		if applications = append(applications, faults...); checkup.ExitCode(faults) == exit.OK {
			continue
		}
		// With the application's sessions, the resource would repeat the fault as a warning.
		if checked[i], err = resource.Open(ctx, one.Name, one.Target, opts); err != nil {
			return nil, err
		}
		opened = append(opened, checked[i])
	}
	found = append(found, checkup.CheckResources(ctx, o.set.CallTimeout, checked)...)
	if o.hasSettingsFile && checkup.ExitCode(found) == exit.OK {
		for _, one := range checked {
			found = append(found, checkup.CheckReserve(ctx, o.set.CallTimeout, one, found)...)
		}
	}
	return slices.Concat(found, applications,
		checkup.CheckWitnesses(ctx, io, o.set, checked, o.hasSettingsFile, logFindings)), nil
}
