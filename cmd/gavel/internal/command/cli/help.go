package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/wire"
)

// shortenUsage limits the top-level help to the commands that most users need, in the order in
// which they need them.
func shortenUsage(root *cobra.Command) {
	summaries := map[string]string{}
	for _, c := range root.Commands() {
		summaries[c.Name()] = c.Short
		c.SetUsageFunc(c.UsageFunc()) // Otherwise it would inherit the function below.
	}
	var b strings.Builder
	b.WriteString("Usage:\n  gavel COMMAND [flags]\n")
	for _, group := range [][]string{
		{"Start", "init", "coordinator", "demo", "dev"},
		{"Use", "status", "tx", "resource", "outbox", "exec"},
		{"Repair", "doctor", "recover", "log"},
	} {
		fmt.Fprintf(&b, "\n%s:\n", group[0])
		for _, name := range group[1:] {
			fmt.Fprintf(&b, "  %-12s %s\n", name, summaries[name])
		}
	}
	fmt.Fprintf(&b, `
Examples:
%s

More help:
  gavel COMMAND --help    Flags and examples
  gavel help commands     All commands, including sidecars, locks and backups
  gavel help errors       Reasons and causes in errors
  gavel help exit-codes   Exit codes, for scripts
`, root.Example)
	root.SetUsageFunc(func(c *cobra.Command) error {
		_, err := fmt.Fprint(c.OutOrStderr(), b.String())
		return err
	})
}

func commandsTopic(root *cobra.Command) *cobra.Command {
	var b strings.Builder
	b.WriteString("All commands:\n")
	eachCommand(root, func(c *cobra.Command) {
		if c != root && c.IsAvailableCommand() && !c.Parent().Hidden {
			fmt.Fprintf(&b, "\n  %-22s %s", strings.TrimPrefix(c.CommandPath(), "gavel "), c.Short)
		}
	})
	return &cobra.Command{Use: "commands", Short: "List all commands", Long: b.String(),
		Example: "  gavel help commands"}
}

func writeVersion(io ui.IO, info build.Info) error {
	commit := ""
	if info.Revision != "" {
		commit = strings.TrimSpace("commit      " + info.Revision + " " + info.Time)
		if info.Modified {
			commit += ", with changes"
		}
		commit += "\n"
	}
	_, err := fmt.Fprintf(io.Out, "gavel       %s\n%sbuilt with  %s for %s\nlog format  %d\n"+
		"API         %s\n", info.Version, commit, info.Go, info.Platform, info.LogFormat, info.API)
	return err
}

func exitCodesTopic() *cobra.Command {
	return &cobra.Command{
		Use:   "exit-codes",
		Short: "Explain the exit codes",
		Long: `The exit codes, for scripts:

  0    success
  1    negative result: unhealthy, not found, damaged, or work remains
  2    the command line or the configuration is wrong
  3    a coordinator or a resource cannot be reached
  4    refused: continuing would endanger data, or another process is in charge
  5    the outcome of a transaction is unknown, or not decided yet
  6    the transaction was rolled back: none of its changes remain
  70   the log failed; restart the coordinator to finish the prepared branches
  130  interrupted`,
		Example: "  gavel help exit-codes",
	}
}

func errorsTopic() *cobra.Command {
	var b strings.Builder
	b.WriteString("Each entry says what happened, what it means for the data, and what to do." +
		"\n\nReasons, for a call that was refused or not answered:\n")
	rollback := false
	for _, e := range wire.Catalogue() {
		if e.Rollback && !rollback {
			rollback = true
			b.WriteString("\nCauses, for a transaction that was rolled back:\n")
		}
		fmt.Fprintf(&b, "\n  %s (%s)\n    %s\n    data  %s\n    do    %s\n", e.Word, e.Code,
			e.What, e.Data, e.Do)
	}
	return &cobra.Command{
		Use:     "errors",
		Short:   "Explain the reasons and causes in errors",
		Long:    strings.TrimRight(b.String(), "\n"),
		Example: "  gavel help errors",
	}
}
