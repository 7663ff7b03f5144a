// Package initialize is `gavel init`: from existing databases to a coordinator's settings file.
//
// It has three phases. The first only reads, and makes a plan of what is missing. The second runs
// the plan's steps, in this order:
//
//	passwords ─▶ roles, grants, tables, server settings ─▶ log ─▶ certificates ─▶ settings file
//
// The third checks the result as the coordinator's role, and commits a trial transaction.
//
// The command keeps no record of its progress: each run looks again. The order makes that safe
// after a crash. A password is durable before a role has it, so no role is left with a password
// that is lost. The settings file comes last, so its existence proves that there was a log, and a
// log that is missing then is never replaced. A file appears whole or not at all.
//
// With --remove, the plan runs in this order, so the evidence of what init created goes last:
//
//	tables ─▶ roles ─▶ lines of the settings file ─▶ passwords
package initialize

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

const long = `Set up the databases, the log and the settings file for a coordinator. Pass an
administrator's URL for each database. The administrator does not have to be a superuser.

The command inspects every server and shows a plan. The plan covers roles, grants, server
settings, gavel's tables, the log, and a settings file with its secrets in the same directory. It
includes certificates if the coordinator listens on an address other than loopback.

--apply runs the plan and lists the servers that need a restart. It ends with a trial commit that
changes none of your rows. --sql prints the SQL instead, without passwords. On a terminal, the
command prompts for missing values.

You can safely rerun the command after a failure, a restart or an upgrade, or to add a resource
or application. It runs only the missing steps, and never replaces a log, a password or a key.
Without --resource, it uses the resources in the settings file.

--delegate NAME makes a database the delegate: it commits last, together with the decision, and is
not prepared. At PostgreSQL, it then needs no restart, and can use NOTIFY and temporary tables. At
MySQL and MariaDB, it needs no XA. The database stores the choice until --delegate none undoes it.
` + dbsetup.DelegatePrice + `

To store the log in PostgreSQL, pass an administrator's URL as --data. The command creates the
database in that URL, and the role gavel_log. If the URL's role cannot create roles, the
coordinator uses the URL unchanged.

--remove takes gavel out of the databases, with the same plan, --apply and --sql. It drops gavel's
tables, and the roles that init created and no other database uses. It refuses while a coordinator
uses a database, branches are prepared or messages are unsent. It never deletes a log.

Exit codes: 0 done or shown, 1 work remains or the trial did not run, 3 a server cannot be reached,
4 refused.`

// defaultFile is the settings file, relative to the working directory.
const defaultFile = "gavel-data/coordinator.yaml"

// options are the flags of the command.
type options struct {
	refs         map[string]string
	applications []string
	role, file   string
	hosts        []string
	isLossless   bool
	apply, sql   bool
	isRemoval    bool
	timeout      time.Duration
	// delegateFlags has the values of --delegate, and delegate the resulting choice.
	delegateFlags []string
	delegate      string
	// wanted has the flags that become settings.
	wanted settings.Coordinator
}

// setup is one run.
type setup struct {
	options
	io    ui.IO
	src   dsn.Source
	flags *pflag.FlagSet
	// prompt is nil unless there is a terminal.
	prompt *prompter
	// newCoordinator returns `gavel coordinator`.
	newCoordinator func(ui.IO) *cobra.Command

	// set is what the settings file has, or will have.
	set     settings.Coordinator
	hasFile bool

	databases []*database
	// otherDelegates are the delegates among the remaining resources of the settings file.
	otherDelegates []dbsetup.Delegate
	// passwordFiles has the file of each role at each server, by [database.accountKey].
	passwordFiles map[string]string
	// planned has a key for each piece of work that several resources could ask for.
	planned map[string]bool
	// logServer identifies the server of a log in PostgreSQL, if the log is new.
	logServer string
	// logStatus is zero unless the log is in PostgreSQL.
	logStatus    pglog.Status
	logStatusErr error
	plan         plan
}

// Command is `gavel init`. The trial commit runs the command that newCoordinator returns.
func Command(io ui.IO, newCoordinator func(ui.IO) *cobra.Command) *cobra.Command {
	o := options{refs: map[string]string{}, wanted: settings.Defaults()}
	cmd := &cobra.Command{
		Use:   "init --resource NAME=URL ... --application ROLE ... [--apply | --sql]",
		Short: "Set up databases, log and settings in one step",
		Long:  long,
		Example: `  gavel init --resource orders=env:ORDERS_ADMIN --resource stock=env:STOCK_ADMIN \
    --application app --apply
  gavel init --resource orders=env:ORDERS_ADMIN --application app --delegate orders --apply
  gavel init --resource orders=env:ORDERS_ADMIN --application app --sql > gavel.sql
  gavel init --config gavel-data/coordinator.yaml --apply
  gavel init --remove --resource orders=env:ORDERS_ADMIN --apply`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			s := newSetup(o, io, cmd.Flags())
			s.newCoordinator = newCoordinator
			return s.run(cmd.Context())
		},
	}
	o.addFlags(cmd.Flags())
	cmd.MarkFlagsMutuallyExclusive("apply", "sql")
	return cmd
}

func (o *options) addFlags(fs *pflag.FlagSet) {
	settings.AddResources(fs, o.refs)
	fs.Lookup("resource").Usage = "database to set up, with an administrator's URL; URL is " +
		"env:NAME, file:PATH, mysql://… or postgres://… (repeat the flag for more)"
	fs.StringArrayVar(&o.applications, "application", nil, "existing `ROLE` that an application "+
		"connects as, or NAME=ROLE for one resource (repeat the flag for more)")
	fs.StringArrayVar(&o.delegateFlags, "delegate", nil, "`NAME` of the resource that commits "+
		"last and is not prepared, or "+noDelegate+" to undo the choice (default: keep the "+
		"choice)")
	fs.StringVar(&o.role, "role", "gavel", "`ROLE` that the coordinator connects as; at MariaDB "+
		"and MySQL also USER@HOST")
	input.PathVar(fs, &o.file, "config", defaultFile, "settings `FILE` to create or to extend")
	place.Var(fs, &o.wanted.Data, "data", "`PLACE` of the log: "+logstore.Usage+
		" (default log, next to the settings file)")
	fs.BoolVar(&o.isLossless, "lossless", false, "declare that failovers of a new log's "+
		"PostgreSQL server lose no commits")
	fs.StringVar(&o.wanted.GRPC, "grpc", o.wanted.GRPC, "gRPC `ADDR` of the API")
	fs.StringVar(&o.wanted.HTTP, "http", o.wanted.HTTP, settings.HTTPUsage)
	fs.StringArrayVar(&o.hosts, "host", nil, "`NAME` or IP address at which clients reach the "+
		"coordinator; creates certificates, even for loopback (repeat the flag for more)")
	o.wanted.Secure.AddFlags(fs)
	fs.BoolVar(&o.apply, "apply", false, "run the plan")
	fs.BoolVar(&o.sql, "sql", false, "print the SQL for an administrator or a migration tool")
	fs.BoolVar(&o.isRemoval, "remove", false, "remove what init created in the databases")
	input.DurationVar(fs, &o.timeout, "timeout", 30*time.Second, "time limit for each step")
}

func newSetup(o options, io ui.IO, flags *pflag.FlagSet) *setup {
	return &setup{options: o, io: io, src: dsn.Source{Getenv: io.Getenv}, flags: flags,
		prompt: newPrompter(io), passwordFiles: map[string]string{}, planned: map[string]bool{}}
}

func (s *setup) run(ctx context.Context) error {
	defer s.stopPasswordCommands()
	if err := s.readRequest(ctx); err != nil {
		return err
	}
	if err := s.makePlan(ctx); err != nil {
		return err
	}
	isRefused := len(s.plan.obstacles) > 0
	if s.sql {
		printTasks(s.io.Err, "Before any SQL runs:", s.plan.obstacles)
		if isRefused && (s.isRemoval || s.hasNamesakes()) {
			return exit.Silent(exit.Refused)
		}
		s.plan.printSQL(s.io.Out)
		return nil
	}
	if s.apply && s.hasFile && !s.isRemoval {
		s.plan.dropKept()
	}
	s.plan.print(s.io.Out)
	if isRefused {
		printTasks(s.io.Out, "Nothing was changed. Resolve this, then run the command again:",
			s.plan.obstacles)
		return exit.Silent(exit.Refused)
	}
	if !s.apply {
		printTasks(s.io.Out, "For you to do:", s.listTasks())
		if isConfirmed, err := s.confirm(ctx); err != nil || !isConfirmed {
			fmt.Fprintln(s.io.Out, "\n"+s.plan.describeNextRun(s.isRemoval))
			return err
		}
	}
	err := s.plan.apply(ctx, s.io.Out, s.timeout)
	if !s.isRemoval && s.plan.countChanges() > 0 {
		// The steps before a failure or an interrupt stay, so they are recorded too. The next run
		// would take their grants for the user's.
		err = cmp.Or(err, s.forEachDatabase(context.WithoutCancel(ctx), s.recordAdditions))
	}
	if err != nil || s.isRemoval {
		return err
	}
	return s.finish(ctx)
}

// makePlan changes nothing.
func (s *setup) makePlan(ctx context.Context) error {
	if err := s.forEachDatabase(ctx, s.survey); err != nil {
		return err
	}
	if s.isRemoval {
		return s.planRemoval(ctx)
	}
	s.surveyOtherDelegates(ctx)
	if err := s.forEachDatabase(ctx, s.planDatabase); err != nil || s.hasNamesakes() {
		return err
	}
	if err := s.planLog(ctx); err != nil || s.sql {
		return err
	}
	if err := s.planCertificates(); err != nil {
		return err
	}
	s.planSettings()
	return nil
}

// hasNamesakes reports whether a database has objects of the user in the place of gavel's. The plan
// is then incomplete, because the search for an earlier log would read those objects.
func (s *setup) hasNamesakes() bool {
	return slices.ContainsFunc(s.databases, (*database).hasNamesakes)
}

// confirm offers to apply a plan that was made from answers, which a second run would lack.
func (s *setup) confirm(ctx context.Context) (bool, error) {
	if s.prompt == nil || !s.prompt.hasAsked {
		return false, nil
	}
	return s.prompt.askYesNo(ctx, "\nCarry this out now?")
}

func (s *setup) stopPasswordCommands() {
	for _, d := range s.databases {
		d.admin.Password.Stop()
	}
}
