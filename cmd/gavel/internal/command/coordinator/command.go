// Package coordinator is `gavel coordinator`: a coordinator as a process, from its settings to
// its exit code.
//
// What may go wrong before it serves is refused with exit code 4 and nothing changed: a directory
// without a log, a copy of one, a damaged one, one in use, an address open to the network without
// encryption. Once it serves, it ends in one of three ways: by a signal, in order; by a second
// signal, at once; or because its log failed, with exit code 70 and at once, since only a fresh
// start may believe the disk again. Every end but the first is what a crash would be, and the next
// start takes up from there.
package coordinator

import (
	"context"
	"log/slog"
	"slices"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/session"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/participant/witness"
)

const long = `Run a coordinator. It decides transactions, writes the decisions to its log, and
finishes every branch, even after a crash.

Run gavel init first. It sets up the databases, creates the log, and writes the settings file for
--config. If the log is in PostgreSQL or etcd, a standby coordinator can take over.

Each resource is NAME=URL, with one of these URLs:

  env:NAME, file:PATH   a variable or file that contains the URL; use these for passwords
  grpc://HOST:PORT      a sidecar (gavel participant)
  postgres://...        a PostgreSQL database; ?gavel_owner_role=ROLE sets the owner role of
                        prepared branches; ?gavel_read_only=true allows only reads, and also
                        works with a standby server
  mysql://...           a MariaDB or MySQL database
  kv:DIR                an embedded key-value store; kv:DIR?max_size=8GiB

With --execute, clients can send SQL to the coordinator, for example with gavel exec. Unless
--access restricts them, all clients then have the permissions of the role that runs the SQL.

--check connects to every resource, prints each problem with a fix, and exits with 0 or 1.`

// Command is `gavel coordinator`.
func Command(io ui.IO) *cobra.Command {
	set := settings.Defaults()
	var file string
	var check bool
	var format = ui.Table
	cmd := &cobra.Command{
		Use:   "coordinator --data PLACE [--resource NAME=URL ...]",
		Short: "Run a coordinator, which decides and finishes transactions",
		Long:  long,
		Example: `  gavel init --resource bank_a=env:ADMIN_A --application app --apply
  gavel coordinator --config gavel-data/coordinator.yaml
  gavel coordinator --config /etc/gavel/coordinator.yaml --check`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if file != "" {
				fromFile, err := settings.Load(file)
				if err != nil {
					return err
				}
				set.MergeFile(fromFile, cmd.Flags().Changed)
			}
			if err := set.Validate(); err != nil {
				return err
			}
			if check {
				return runCheck(cmd.Context(), io, set, format)
			}
			return run(cmd.Context(), io, set, origin{file: file,
				hasResourceFlag: cmd.Flags().Changed("resource"),
				hasGRPCFlag:     cmd.Flags().Changed("grpc")})
		},
	}
	set.AddFlags(cmd.Flags())
	input.PathVar(cmd.Flags(), &file, "config", "", "YAML settings `FILE`, as written by gavel "+
		"init; its keys are the flag names")
	cmd.Flags().BoolVar(&check, "check", false, "check settings, log and resources, then exit")
	cmd.Flags().VarP(&format, "output", "o", "output format of --check")
	return cmd
}

// openResources makes all resource managers, in the order of their names. On error none is left
// open.
func openResources(
	ctx context.Context, io ui.IO, set settings.Coordinator, log *slog.Logger,
	relay resource.RelayStarter,
) ([]resource.Opened, error) {
	src := dsn.Source{Getenv: io.Getenv}
	opts := resource.Options{TLS: set.TLS(), Insecure: set.Insecure,
		ExperimentalMySQL: set.ExperimentalMySQL, Execute: set.Execute, Logger: log, Relay: relay}
	return resource.OpenAll(ctx, src, set.Resource, opts)
}

// sqlRunners are those who run SQL for ExecuteTransaction, where that is allowed.
func sqlRunners(set settings.Coordinator, opened []resource.Opened) map[string]session.Runner {
	all := map[string]session.Runner{}
	for _, o := range opened {
		if _, allowed := set.Execute[o.Name]; !allowed {
			continue
		}
		if r, ok := o.Manager.(session.Runner); ok {
			all[o.Name] = r
		}
	}
	return all
}

// maxMessageSize bounds one request: statements are longer than votes.
func maxMessageSize(set settings.Coordinator) int {
	if len(set.Execute) > 0 {
		return wire.MaxSQLMessage
	}
	return 0
}

// coordinatorConfig is what the library gets.
func coordinatorConfig(
	set settings.Coordinator, opened []resource.Opened, log *slog.Logger,
) coordinator.Config {
	// The library takes 0 for its default, and an operator means none.
	history := max(int64(set.History), 1)
	cfg := coordinator.Config{Dir: set.Data, DefaultTimeout: set.Timeout,
		MaxTimeout: set.MaxTimeout, Grace: set.Grace, SweepEvery: set.Sweep,
		SilentClient: set.SilentClient,
		Retention:    set.Retention, Classic: set.Classic, CallTimeout: set.CallTimeout,
		History: history, Logger: log}
	if set.Witness != "" {
		cfg.Witness = witness.In(set.Witness)
	}
	for _, o := range opened {
		cfg.Resources = append(cfg.Resources, coordinator.Resource{
			Name: o.Name, Kind: o.Kind, Manager: o.Manager,
			AcceptIdentity: slices.Contains(set.AcceptIdentity, o.Name),
			AcceptForeign:  slices.Contains(set.AcceptForeign, o.Name),
		})
	}
	return cfg
}
