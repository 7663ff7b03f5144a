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

// errorsPage is docs/reference/errors.md: the catalogue that `gavel help errors` prints.
func errorsPage() string {
	var b strings.Builder
	b.WriteString(errorsHead)
	rollback := false
	for _, e := range wire.Catalogue() {
		if e.Rollback && !rollback {
			rollback = true
			b.WriteString("\n## Transactions that were rolled back\n")
		}
		fmt.Fprintf(&b, "\n### %s\n\n- Cause: %s (gRPC code %s).\n- Data: %s.\n- What to do: %s\n",
			e.Word, e.What, e.Code, e.Data, e.Do)
	}
	return b.String()
}

// configurationPage is docs/reference/commands.md: every flag of every command.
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
	tables := newFlagTables()
	for _, c := range commands {
		tables.write(&b, c.CommandPath(), c.Short, flagRows(c))
	}
	return b.String()
}

func order(c *cobra.Command) int {
	return slices.Index([]string{"participant", "coordinator"}, c.Name()) * -1
}

// flagRows returns the visible flags of a command.
func flagRows(c *cobra.Command) (rows []flagRow) {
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
		rows = append(rows, flagRow{f.Name, "| " + strings.Join(cells, " | ") + " |"})
	}
	c.LocalFlags().VisitAll(write)
	c.InheritedFlags().VisitAll(write)
	return rows
}
