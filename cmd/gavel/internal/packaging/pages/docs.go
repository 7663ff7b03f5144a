package main

import (
	"cmp"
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
	"github.com/gavel-tx/gavel/proto/wire"
)

// What the pages say above their tables.
var (
	//go:embed errors.md
	errorsHead string
	//go:embed configuration.md
	configurationHead string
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
		fmt.Fprintf(&b, "\n### %s\n\n- Cause: %s (gRPC code %s).\n", e.Word, e.What, e.Code)
		if e.Data != usualEffect {
			fmt.Fprintf(&b, "- Data: %s.\n", e.Data)
		}
		fmt.Fprintf(&b, "- What to do: %s\n", e.Do)
	}
	return b.String()
}

// configurationPage is docs/reference/commands.md: every command, and the coordinator's flags.
func configurationPage() string {
	root := cli.Tree(ui.IO{Out: io.Discard, Err: io.Discard, Getenv: os.Getenv, Now: time.Now})
	var b strings.Builder
	b.WriteString(configurationHead)
	var commands []*cobra.Command
	var collect func(*cobra.Command)
	collect = func(c *cobra.Command) {
		if c.Hidden {
			return
		}
		if c.Runnable() && c.Name() != "help" && c.Parent().Name() != "completion" {
			commands = append(commands, c)
		}
		for _, sub := range c.Commands() {
			collect(sub)
		}
	}
	for _, c := range root.Commands() {
		collect(c)
	}
	// The servers come first: their settings are what most readers look for.
	slices.SortStableFunc(commands, func(x, y *cobra.Command) int {
		return cmp.Compare(order(x), order(y))
	})
	for _, c := range commands {
		fmt.Fprintf(&b, "\n## %s\n\n%s.\n", c.CommandPath(), c.Short)
		if c.Name() == "coordinator" {
			fmt.Fprintf(&b, "\n| flag | default | what it is |\n|---|---|---|\n%s\n",
				strings.Join(flagRows(c), "\n"))
		}
	}
	return b.String()
}

func order(c *cobra.Command) int {
	return slices.Index([]string{"participant", "coordinator"}, c.Name()) * -1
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
