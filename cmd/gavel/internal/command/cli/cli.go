// Package cli is the command tree of gavel, and what holds for all of it: a typo, a group without
// its command, an unknown flag and a missing argument all exit with 2 and say what may have been
// meant; every other error goes through the one table of package exit.
package cli

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/audit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/bench"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/check"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/coordinator"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/debug"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/dev"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/doctor"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/exec"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/kv"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/lock"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/log"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/outbox"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/participant"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/recover"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/setup/access"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/setup/certs"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/setup/fence"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/setup/initialize"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/setup/markers"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/setup/schema"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/setup/witness"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/snapshot"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/status"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/top"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/tx"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/lab/demo"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/usertext/guess"
)

// Run runs one command line, without the program's name, and returns its exit code.
func Run(ctx context.Context, io ui.IO, args []string) exit.Code {
	io.Out, io.Err = ui.NewSanitizer(io.Out), ui.NewSanitizer(io.Err)
	started := false
	io.Suggest = &ui.Suggester{}
	root := Tree(io)
	eachCommand(root, func(c *cobra.Command) {
		if inner := c.RunE; inner != nil {
			c.RunE = func(c *cobra.Command, args []string) error {
				started = true
				io.Suggest.Bind(c)
				return inner(c, args)
			}
		}
	})
	root.SetArgs(args)
	err := root.ExecuteContext(ctx)
	if _, ok := errors.AsType[*exit.Error](err); err != nil && !ok && !started {
		// Whatever cobra refuses before a command starts is about the command line.
		err = exit.Usagef("See gavel help.", "%v", err)
	}
	if err == nil {
		return exit.OK
	}
	e := *exit.Classify(err)
	e.Do = io.Suggest.InText(e.Do)
	if e.Code != exit.Usage { // A usage error names the command that failed.
		e.What = io.Suggest.InText(e.What)
	}
	return exit.Print(io.Err, &e)
}

func eachCommand(c *cobra.Command, do func(*cobra.Command)) {
	do(c)
	for _, sub := range c.Commands() {
		eachCommand(sub, do)
	}
}

// Tree is the whole command tree.
func Tree(io ui.IO) *cobra.Command {
	root := &cobra.Command{
		Use:   "gavel",
		Short: "Atomic commits across databases and services",
		Long: `Atomic commits across databases and services. Either every database keeps the
changes of a transaction or none does, even if a process crashes.

Run gavel demo to see a recovery, and gavel init to set up your own databases.`,
		Example: `  gavel demo
  gavel init --resource bank_a=env:ADMIN_A --resource bank_b=env:ADMIN_B --application app --apply
  gavel coordinator --config gavel-data/coordinator.yaml
  gavel status --config gavel-data/coordinator.yaml`,
		Version:           build.Read().Version,
		SilenceErrors:     true,
		SilenceUsage:      true,
		DisableAutoGenTag: true,
	}
	root.SetOut(io.Out)
	root.SetErr(io.Err)
	addCommands(root, io)
	root.SetFlagErrorFunc(explainFlagError)
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	eachCommand(root, rejectUnknownArgs)
	root.AddCommand(commandsTopic(root), exitCodesTopic(), errorsTopic())
	shortenUsage(root)
	eachCommand(root, func(c *cobra.Command) { input.AcceptBoolWords(c.Flags()) })
	return root
}

func addCommands(root *cobra.Command, io ui.IO) {
	initCmd := initialize.Command(io, coordinator.Command)
	initCmd.AddCommand(certs.Command(io), fence.Command(io), markers.Command(io),
		outbox.InitCommand(io), schema.Command(io), witness.Command(io))
	statusCmd := status.Command(io)
	statusCmd.AddCommand(check.Command(io), top.Command(io))
	root.AddCommand(initCmd, statusCmd, access.Command(io), audit.Command(io), bench.Command(io),
		coordinator.Command(io), debug.Command(io, Run), demo.Command(io),
		dev.Command(io, coordinator.Command),
		doctor.Command(io), exec.Command(io), kv.Command(io), lock.Command(io), log.Command(io),
		outbox.Command(io), participant.Command(io), recover.Command(io), resource.Command(io),
		snapshot.Command(io), tx.Command(io), versionCommand(io))
}

// rejectUnknownArgs makes a group refuse what it does not know. Cobra prints the help of a group
// and exits with 0 when its command is misspelt.
func rejectUnknownArgs(c *cobra.Command) {
	c.Flags().SortFlags = false
	if c.Args != nil {
		c.Args = redactURLArgs(c.Args)
	}
	if !c.HasSubCommands() || c.Runnable() && c.Flags().HasAvailableFlags() {
		return
	}
	c.Args = cobra.ArbitraryArgs
	c.RunE = func(c *cobra.Command, args []string) error {
		names := subcommandNames(c)
		if len(args) == 0 && c == c.Root() {
			// Somebody who only types the name wants to know what there is.
			return errors.Join(exit.Silent(exit.Usage), c.Usage())
		}
		if len(args) == 0 {
			return exit.Usagef("See "+c.CommandPath()+" --help.", "%s needs a command: %s",
				c.CommandPath(), strings.Join(names, ", "))
		}
		hint := guess.DidYouMean(args[0], names)
		if hint == "" {
			hint = "See " + c.CommandPath() + " --help."
		}
		if isURL(args[0]) {
			return exit.Usagef(hint, "%q takes a command here, not a URL", c.CommandPath())
		}
		return exit.Usagef(hint, "unknown command %q for %q", args[0], c.CommandPath())
	}
}

// redactURLArgs is for --resource bank_a postgres://…, with a space instead of the =: cobra repeats
// what it refuses, and a URL may hold a password.
func redactURLArgs(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		err := check(c, args)
		if err != nil && slices.ContainsFunc(args, isURL) {
			return exit.Usagef("See "+c.CommandPath()+" --help.",
				"%s got a URL as a separate argument; the value of a flag must follow the flag "+
					"directly", c.CommandPath())
		}
		if err != nil && slices.ContainsFunc(args, isPair) {
			return exit.Usagef(`Put a value with spaces in quotes, as in --resource `+
				`"bank_a=host=db1 dbname=bank".`, "%s got NAME=VALUE as a separate argument",
				c.CommandPath())
		}
		return err
	}
}

func isURL(arg string) bool { return strings.Contains(arg, "://") }

// isPair reports whether an argument can be a part of libpq's "host=… password=…".
func isPair(arg string) bool { return strings.Contains(arg, "=") }

func subcommandNames(c *cobra.Command) []string {
	var names []string
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() || sub.Name() == "help" {
			names = append(names, sub.Name())
		}
	}
	return names
}

// explainFlagError guesses which flag was meant. It does not repeat a value, which may be a URL
// with a password: errors are kept in journals, and in the output of builds.
func explainFlagError(c *cobra.Command, err error) error {
	hint := "See " + c.CommandPath() + " --help."
	if bad, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		flag := bad.GetFlag()
		return exit.Usagef(hint, "invalid argument for --%s: %v", flag.Name,
			input.RedactFlagError(flag, bad.Unwrap()))
	}
	if missing, ok := errors.AsType[*pflag.NotExistError](err); ok {
		var names []string
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden {
				names = append(names, f.Name)
			}
		})
		if g := guess.Closest(missing.GetSpecifiedName(), names); g != "" {
			hint = "Did you mean --" + g + "?"
		}
	}
	return exit.Usagef(hint, "%v", err)
}

func versionCommand(io ui.IO) *cobra.Command {
	format := ui.Table
	cmd := &cobra.Command{
		Use:     "version",
		Short:   "Print the version, the log format and the API version",
		Example: "  gavel version\n  gavel version -o json",
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			info := build.Read()
			if format == ui.JSON {
				return ui.WriteJSON(io.Out, info)
			}
			return writeVersion(io, info)
		},
	}
	cmd.Flags().VarP(&format, "output", "o", "output format")
	return cmd
}
