// Package dbsetup creates gavel's tables in PostgreSQL, MariaDB and MySQL, for `gavel init` and for
// `gavel init markers`, `outbox`, `fence`, `witness` and `schema`. Each of these prints the SQL of
// its tables, or runs it with --apply.
//
// They are separate commands because a coordinator never changes a schema: an administrator does
// that once, with other privileges than a coordinator needs.
package dbsetup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
)

// Table is what a command sets up.
type Table struct {
	// Name is that of the table in schema gavel.
	Name string
	// Contents names its rows in messages, for example "markers".
	Contents string
	// IfUnusable is a sentence that says what a database cannot do without it.
	IfUnusable string
	// IsPrivate is set if applications have no use for it. The command has no --application then.
	IsPrivate bool
	// Schema returns the statements. The role finisher reads and removes rows.
	Schema func(finisher string, applications ...string) []string
	// Check returns why an existing table cannot be used, or "".
	Check func(context.Context, *pgconn.PgConn) (fault string, err error)
	// AtMySQL, if not nil, sets the table up at the MariaDB or MySQL databases of --resource.
	// The databases of a settings file are never passed to it.
	AtMySQL func(ctx context.Context, io ui.IO, o Options, all []MySQL) error
}

// Options has the flags that all set-up commands share.
type Options struct {
	Apply   bool
	Timeout time.Duration

	refs map[string]string
	file settings.File
}

// AddFlags adds the flags. The unit is what a resource stands for: "database" or "server".
// roles has the command's flags that name roles or accounts.
func (o *Options) AddFlags(cmd *cobra.Command, unit string, roles *pflag.FlagSet) {
	o.refs = map[string]string{}
	fs := cmd.Flags()
	settings.AddResources(fs, o.refs)
	o.file.AddFlag(fs, settings.DatabasesUse)
	fs.AddFlagSet(roles)
	fs.BoolVar(&o.Apply, "apply", false, "run the SQL instead of printing it")
	input.DurationVar(fs, &o.Timeout, "timeout", 10*time.Second, "time limit for each "+unit)
}

// ParseResources validates the flags, and calls parse for each resource in the order of the names.
// Without --resource, it takes the resources of the settings file that satisfy isKind.
func ParseResources[T any](
	io ui.IO, o *Options, kind string, isKind func(resource.Target) bool,
	parse func(name string, target resource.Target) (T, error),
) (all []T, err error) {
	refs, err := o.file.Databases(io, o.refs, kind, isKind)
	switch {
	case err != nil:
		return nil, err
	case len(refs) == 0:
		return nil, exit.Usagef("Give --resource NAME=URL for each database.",
			"--resource must be given at least once")
	case o.Timeout <= 0:
		return nil, exit.Usagef("", "--timeout must be positive (got %v)", o.Timeout)
	}
	if err := settings.CheckResources(refs); err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(refs)) {
		target, err := resource.ResolveTarget(dsn.Source{Getenv: io.Getenv}, name, refs[name])
		if err != nil {
			return nil, err
		}
		parsed, err := parse(name, target)
		if err != nil {
			return nil, err
		}
		all = append(all, parsed)
	}
	return all, nil
}

// tableCommand sets up one table in PostgreSQL.
type tableCommand struct {
	Options
	table Table
	// part is the name of the command.
	part         string
	role         string
	applications []string
}

const applyHelp = `

--apply runs the SQL as the user in the URL, who needs permission to create schemas.
Running it again adds missing roles and changes nothing else.

Exit codes: 0 done, 1 an existing table cannot be used, 3 a database cannot be reached, 4 refused.`

// Command completes cmd, which has only its texts, as the command that sets up t. It adds the
// flags, and explains --apply and the exit codes at the end of the help.
func Command(io ui.IO, t Table, cmd *cobra.Command) *cobra.Command {
	o := &tableCommand{table: t, part: cmd.Name()}
	cmd.Long += applyHelp
	cmd.Args = cobra.NoArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return o.run(cmd.Context(), io) }
	fs := &pflag.FlagSet{}
	fs.StringVar(&o.role, "role", "", "`ROLE` that the coordinator or the sidecar connects as "+
		"(default: the user of the URL)")
	if !t.IsPrivate {
		fs.StringArrayVar(&o.applications, "application", nil,
			"`ROLE` that an application connects as (repeat the flag for more)")
	}
	o.AddFlags(cmd, "database", fs)
	return cmd
}

// database is one of the resources.
type database struct {
	resource string
	target   resource.Target
	// finisher is the role that reads and removes rows there.
	finisher string
	// mysql is set instead of finisher for a MariaDB or MySQL database.
	mysql *MySQL
}

func (o *tableCommand) run(ctx context.Context, io ui.IO) error {
	if slices.Contains(o.applications, "") {
		return exit.Usagef("", "--application must name a role")
	}
	all, err := ParseResources(io, &o.Options, "writable PostgreSQL database", isWritablePostgres,
		o.parseDatabase)
	if err != nil {
		return err
	}
	if len(o.applications) == 0 && !o.table.IsPrivate {
		fmt.Fprintln(io.Err, "without --application, only the coordinator's role may write "+
			o.table.Contents)
	}
	if o.table.AtMySQL != nil && len(o.refs) == 0 {
		fmt.Fprintln(io.Err, "a MySQL or MariaDB database gets "+o.table.Contents+
			" only if you name it with --resource")
	}
	var atMySQL []MySQL
	for _, d := range all {
		if d.mysql != nil {
			atMySQL = append(atMySQL, *d.mysql)
			continue
		}
		if !o.Apply {
			fmt.Fprintf(io.Out, "-- %s: %s\n%s;\n", d.resource, d.target,
				strings.Join(o.table.Schema(d.finisher, o.applications...), ";\n"))
			continue
		}
		if err := o.applySchema(ctx, io, d); err != nil {
			return err
		}
		fmt.Fprintf(io.Out, "%s: %s are set up for %s\n", d.resource, o.table.Contents,
			strings.Join(append([]string{d.finisher}, o.applications...), ", "))
	}
	if len(atMySQL) == 0 {
		return nil
	}
	return o.table.AtMySQL(ctx, io, o.Options, atMySQL)
}

func isWritablePostgres(t resource.Target) bool {
	return t.Kind == resource.KindPostgres && !t.ReadOnly
}

func (o *tableCommand) parseDatabase(name string, target resource.Target) (database, error) {
	if target.Kind == resource.KindMySQL && o.table.AtMySQL != nil {
		s, err := NewMySQL(name, target, nil, o.applications)
		return database{mysql: &s}, err
	}
	if !isWritablePostgres(target) {
		return database{}, exit.Usagef("Give the URL of the PostgreSQL database itself, even if "+
			"the coordinator reaches it through a sidecar.",
			"resource %s is not a PostgreSQL database, so it cannot hold %s: %s",
			name, o.table.Contents, target)
	}
	config, err := pglogin.ParseDSN(target.DSN)
	if err != nil {
		return database{}, exit.Usagef("", "resource %s: %v", name, err)
	}
	return database{resource: name, target: target,
		finisher: cmp.Or(o.role, config.ConnConfig.User)}, nil
}

func (o *tableCommand) applySchema(ctx context.Context, io ui.IO, d database) error {
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	s, err := Connect(ctx, d.resource, d.target, "")
	if err != nil {
		return err
	}
	defer s.Close(ctx)
	if err := s.Apply(ctx, o.table, d.finisher, o.applications); err != nil || o.role != "" {
		return err
	}
	if err := o.warnAboutCoordinators(ctx, io, d, s); err != nil { // The set-up has committed.
		fmt.Fprintf(io.Err, "%s: the coordinator's access was not checked: %s\n", d.resource,
			exit.Classify(err).What)
	}
	return nil
}

// coordinatorRolesSQL lists the roles of coordinators and sidecars that are connected. Any session
// can set this application_name, so the result must never receive grants automatically.
const coordinatorRolesSQL = `SELECT DISTINCT usename FROM pg_catalog.pg_stat_activity
	WHERE datname = current_database() AND starts_with(application_name, 'gavel/')
		AND usename IS NOT NULL ORDER BY 1`

// warnAboutCoordinators reports connected coordinators that cannot use the table. Without --role,
// an administrator's URL grants nothing to the coordinator.
func (o *tableCommand) warnAboutCoordinators(
	ctx context.Context, io ui.IO, d database, s *Session,
) error {
	roles, err := s.Query(ctx, coordinatorRolesSQL)
	for _, row := range roles {
		state, err := s.Inspect(ctx, o.table, row[0], nil)
		if err != nil {
			return err
		}
		if state != Current {
			fmt.Fprintf(io.Err, "%s: one step remains: a session of gavel has the role %s, which "+
				"cannot use the %s. If that is the coordinator's role, run:\n  %s\n", d.resource,
				row[0], o.table.Contents,
				shell.SetUp{Part: o.part, Resource: d.resource, Role: row[0]})
		}
	}
	return err
}
