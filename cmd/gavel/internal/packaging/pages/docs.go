package main

import (
	_ "embed"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/wire"
)

// The texts around the generated parts of the pages.
var (
	//go:embed errors.md
	errorsHead string
	//go:embed configuration.md
	configurationFormat string
)

// errorsPage is docs/reference/errors.md: the catalogue that `gavel help errors` prints. Each
// section states its usual effect on the data once.
func errorsPage() string {
	var b strings.Builder
	b.WriteString(errorsHead)
	rollback, usualEffect := false, "nothing was changed"
	for _, e := range wire.Catalogue() {
		if e.Rollback && !rollback {
			rollback, usualEffect = true, e.Data
			fmt.Fprintf(&b, "\n## Transactions that were rolled back\n\nAfter these errors, %s.\n",
				usualEffect)
		}
		fmt.Fprintf(&b, "\n### %s\n\n%s (`%s`).\n", e.Word, capitalize(e.What), e.Code)
		if e.Data != usualEffect {
			fmt.Fprintf(&b, "**%s.**\n", capitalize(e.Data))
		}
		fmt.Fprintln(&b, e.Do)
	}
	return b.String()
}

func capitalize(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

// configurationPage is docs/reference/commands.md: every command, and the coordinator's flags.
func configurationPage() string {
	root := cli.Tree(ui.IO{Out: io.Discard, Err: io.Discard, Getenv: os.Getenv, Now: time.Now})
	var commands, flags []string
	for _, c := range listSubcommands(root) {
		var names []string
		for _, sub := range listSubcommands(c) {
			names = append(names, "`"+sub.Name()+"`")
		}
		commands = append(commands,
			fmt.Sprintf("| `%s` | %s | %s |", c.Name(), c.Short, strings.Join(names, ", ")))
		if c.Name() == "coordinator" {
			flags = flagRows(c)
		}
	}
	return fmt.Sprintf(configurationFormat, strings.Join(commands, "\n"), strings.Join(flags, "\n"))
}

func listSubcommands(c *cobra.Command) []*cobra.Command {
	return slices.DeleteFunc(slices.Clone(c.Commands()), func(sub *cobra.Command) bool {
		return !sub.IsAvailableCommand()
	})
}

// flagRows returns the visible flags of a command.
func flagRows(c *cobra.Command) (rows []string) {
	write := func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" {
			return
		}
		value, usage := pflag.UnquoteUsage(f)
		name := strings.TrimSpace("--" + f.Name + " " + value)
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		byDefault := ""
		if f.DefValue != "" && f.DefValue != "[]" && f.DefValue != "false" {
			byDefault = "`" + f.DefValue + "`"
		}
		cells := []string{"`" + name + "`", byDefault, usage}
		for i := range cells {
			cells[i] = strings.ReplaceAll(cells[i], "|", `\|`)
		}
		rows = append(rows, "| "+strings.Join(cells, " | ")+" |")
	}
	c.LocalFlags().VisitAll(write)
	c.InheritedFlags().VisitAll(write)
	return rows
}
