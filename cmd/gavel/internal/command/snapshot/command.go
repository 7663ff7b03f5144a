// Package snapshot is `gavel snapshot`: it exports snapshots of several PostgreSQL databases
// that belong together, and holds them while other programs read, such as pg_dump. It also writes
// consistent restore points for physical backups.
package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/reach"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/internal/postgres/pgsettings"
)

const long = `Export consistent snapshots of several PostgreSQL databases. Each transaction is
visible in all of its databases or in none. The snapshots stay open until COMMAND exits. Without
COMMAND, they stay open until you press Ctrl-C or the pipe on standard input is closed.

COMMAND receives the name of each snapshot in a variable, such as GAVEL_SNAPSHOT_BANK_A for
bank_a. Pass the name to pg_dump --snapshot or SET TRANSACTION SNAPSHOT. VACUUM cannot remove old
row versions while the snapshots are open.

--restore-point instead writes a consistent restore point at every PostgreSQL server of the
coordinator, and prints the steps of a restore. It retries until --timeout, which then defaults
to 1m.

Exit codes: the exit code of COMMAND; 1 if the snapshots time out; 2 to 4 without snapshots or a
restore point.`

// envPrefix begins the names of the variables.
const envPrefix = "GAVEL_SNAPSHOT_"

// connectTimeout bounds the search for a coordinator that does not answer.
const connectTimeout = 5 * time.Second

// options are the flags of the command.
type options struct {
	coordinator reach.Coordinator
	refs        map[string]string
	strict      bool
	timeout     time.Duration
	format      ui.Format

	// restorePoint is the prefix of the name. isRestorePoint is also set if the flag is empty.
	restorePoint   string
	isRestorePoint bool
}

// Snapshot is one of the answer.
type Snapshot struct {
	Resource string `json:"resource"`
	Snapshot string `json:"snapshot"`
}

// Command is `gavel snapshot`.
func Command(io ui.IO) *cobra.Command {
	o := &options{refs: map[string]string{}, format: ui.Table}
	cmd := &cobra.Command{
		Use:   "snapshot --resource NAME=URL ... [-- COMMAND ...]",
		Short: "Export consistent snapshots of several databases, for a backup",
		Long:  long,
		Example: `  gavel snapshot --resource bank_a=env:BANK_A
  gavel snapshot --resource bank_a=env:BANK_A --resource bank_b=env:BANK_B -- sh -c '
    pg_dump --snapshot="$GAVEL_SNAPSHOT_BANK_A" "$BANK_A" > bank_a.sql &&
    pg_dump --snapshot="$GAVEL_SNAPSHOT_BANK_B" "$BANK_B" > bank_b.sql'`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() != 0 && len(args) > 0 {
				return exit.Usagef("Write -- before the command.", "%s takes no arguments but a "+
					"command after --", cmd.CommandPath())
			}
			o.isRestorePoint = cmd.Flags().Changed(restorePointFlag)
			if o.isRestorePoint && !cmd.Flags().Changed("timeout") {
				o.timeout = restorePointTimeout
			}
			return o.run(cmd.Context(), io, args)
		},
	}
	fs := cmd.Flags()
	settings.AddResources(fs, o.refs)
	o.coordinator.AddFlags(fs, io.Getenv)
	fs.StringVar(&o.restorePoint, restorePointFlag, "", "write a restore point whose name starts "+
		"with `NAME`")
	fs.BoolVar(&o.strict, "strict", false, "include every transaction acknowledged so far, "+
		"including single-database transactions")
	input.DurationVar(fs, &o.timeout, "timeout", 24*time.Hour, "time after which the snapshots "+
		"are released")
	fs.VarP(&o.format, "output", "o", "output format")
	return cmd
}

func (o *options) run(ctx context.Context, io ui.IO, command []string) (err error) {
	o.refs, err = o.coordinator.File.Databases(io, o.refs, "PostgreSQL database",
		func(t resource.Target) bool { return t.Kind == resource.KindPostgres })
	switch {
	case err != nil:
		return err
	case len(o.refs) == 0:
		return exit.Usagef("Give --resource NAME=URL for each database.",
			"--resource must be given at least once")
	case o.timeout <= 0:
		return exit.Usagef("", "--timeout must be positive (got %v)", o.timeout)
	}
	if err := settings.CheckResources(o.refs); err != nil {
		return err
	}
	if o.isRestorePoint {
		return o.runRestorePoint(ctx, io, command)
	}
	names := slices.Sorted(maps.Keys(o.refs))
	if err := checkDistinctEnvNames(names); err != nil {
		return err
	}
	var databases []*pgxtx.DB
	for _, name := range names {
		pool, err := openPool(ctx, dsn.Source{Getenv: io.Getenv}, name, o.refs[name])
		if err != nil {
			return err
		}
		defer pool.Close()
		databases = append(databases, pgxtx.New(name, pool))
	}
	readOptions := []client.ReadOption{client.Timeout(o.timeout), client.RepeatableRead}
	if o.strict {
		readOptions = append(readOptions, client.Strict)
	}
	for _, db := range databases {
		readOptions = append(readOptions, db)
	}
	return o.coordinator.Call(ctx, connectTimeout, func(
		ctx context.Context, c *remote.Client,
	) error {
		return explainError(client.New(c).ReadTx(ctx, func(ctx context.Context) error {
			return o.exportAndHold(ctx, io, databases, command)
		}, readOptions...))
	})
}

// envName is the variable with the snapshot of a resource.
func envName(name string) string {
	return envPrefix + strings.ToUpper(strings.NewReplacer("-", "_", ".", "_").Replace(name))
}

// checkDistinctEnvNames refuses names with one variable.
func checkDistinctEnvNames(names []string) error {
	seen := map[string]string{}
	for _, name := range names {
		v := envName(name)
		if other, taken := seen[v]; taken {
			return exit.Usagef("Run the command once more for one of them, or rename it here.",
				"resources %s and %s have the same variable, %s", other, name, v)
		}
		seen[v] = name
	}
	return nil
}

func resolvePostgres(src dsn.Source, name, ref string) (resource.Target, error) {
	target, err := resource.ResolveTarget(src, name, ref)
	if err == nil && target.Kind != resource.KindPostgres {
		err = exit.Usagef("Give the URL of the PostgreSQL database itself, even if the "+
			"coordinator reaches it through a sidecar.",
			"resource %s is not a PostgreSQL database, and has no snapshots: %s", name, target)
	}
	return target, err
}

func openPool(ctx context.Context, src dsn.Source, name, ref string) (*pgxpool.Pool, error) {
	target, err := resolvePostgres(src, name, ref)
	if err != nil {
		return nil, err
	}
	config, err := pglogin.ParseDSN(target.DSN)
	if err != nil {
		return nil, exit.Usagef("", "resource %s: a parameter of %s is wrong: %v", name, target,
			err)
	}
	config.BeforeConnect = func(ctx context.Context, c *pgx.ConnConfig) error {
		current, err := pglogin.Config(ctx, target.DSN, target.Credentials())
		if err != nil {
			return err
		}
		if *c = *current; c.RuntimeParams["application_name"] == "" {
			c.RuntimeParams["application_name"] = "gavel snapshot"
		}
		pgsettings.Configure(&c.Config)
		return nil
	}
	return pgxpool.NewWithConfig(ctx, config)
}

// exportAndHold exports the snapshots, and returns when they are no longer needed.
func (o *options) exportAndHold(
	ctx context.Context, io ui.IO, databases []*pgxtx.DB, command []string,
) error {
	var all []Snapshot
	for _, db := range databases {
		name, err := db.ExportSnapshot(ctx)
		if err != nil {
			return err
		}
		all = append(all, Snapshot{db.Resource(), name})
	}
	var err error
	if len(command) > 0 {
		err = runCommand(ctx, io, all, command)
	} else if err = o.printSnapshots(io, all); err == nil {
		select {
		case <-watchPipeClose(io.In):
		case <-ctx.Done():
		}
	}
	if errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
		return &exit.Error{Code: exit.Failure,
			What: fmt.Sprintf("the snapshots were given up after %v",
				o.timeout), Data: "What was read until then is consistent, and may be incomplete.",
			Do: "Give a longer --timeout."}
	}
	return err
}

func (o *options) printSnapshots(io ui.IO, all []Snapshot) error {
	if o.format == ui.JSON {
		return ui.WriteJSON(io.Out, map[string]any{"snapshots": all})
	}
	rows := make([][]string, len(all))
	for i, s := range all {
		rows[i] = []string{s.Resource, s.Snapshot}
	}
	ui.WriteTable(io.Out, []string{"resource", "snapshot"}, rows)
	fmt.Fprintf(io.Err, "held for %v at most; Ctrl-C ends them. For example: pg_dump "+
		"--snapshot=%s URL\n", o.timeout, all[0].Snapshot)
	return nil
}

// watchPipeClose returns a channel that is closed when the program at the other end of a pipe has
// closed it, or has died. Standard input may also be a terminal, or nothing at all as for a job in
// the background: these never close it. The goroutine ends with the pipe or the process.
func watchPipeClose(in io.Reader) <-chan struct{} {
	if f, ok := in.(*os.File); ok {
		info, err := f.Stat()
		if err != nil || info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) == 0 {
			return nil
		}
	}
	if in == nil {
		return nil
	}
	end := make(chan struct{})
	go func() {
		defer close(end)
		_, _ = io.Copy(io.Discard, in)
	}()
	return end
}

// killDelay is what the command may take to end once it was asked to.
const killDelay = 10 * time.Second

// runCommand runs a command with the names of the snapshots. Its exit code becomes this one's.
func runCommand(ctx context.Context, io ui.IO, all []Snapshot, command []string) error {
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = io.In, io.Out, io.Err
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = killDelay
	cmd.Env = os.Environ()
	for _, s := range all {
		cmd.Env = append(cmd.Env, envName(s.Resource)+"="+s.Snapshot)
	}
	err := cmd.Run()
	if ended, ok := errors.AsType[*exec.ExitError](err); ok && ended.ExitCode() > 0 {
		return exit.Silent(exit.Code(ended.ExitCode()))
	}
	if err != nil {
		return fmt.Errorf("run %s: %w", command[0], err)
	}
	return nil
}

// explainError says what to do about snapshots that could not be opened.
func explainError(err error) error {
	if !errors.Is(err, client.ErrLocalCommits) {
		return err
	}
	return &exit.Error{Code: exit.Refused, Err: err, What: err.Error(),
		Data: "Nothing was exported.", Do: "Try again, or leave out --strict."}
}
