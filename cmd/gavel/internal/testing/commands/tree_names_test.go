package commands_test

import (
	"cmp"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/releases"
)

const repositoryRoot = "../../../../../"

// parse parses a command line without running it.
func parse(t *testing.T, line string) *cobra.Command {
	t.Helper()
	c, rest, err := cli.Tree(ui.IO{}).Find(strings.Fields(line))
	if err == nil {
		err = c.ParseFlags(rest)
	}
	if err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	return c
}

func TestHelpShowsTwelveCommands(t *testing.T) {
	t.Parallel()
	help := clitest.Run(t, "--help").Want(t, exit.OK).Out
	shown := regexp.MustCompile(`(?m)^  ([a-z]+)  +[A-Z]`).FindAllStringSubmatch(help, -1)
	if len(shown) != 12 || shown[0][1] != "init" {
		t.Error(help)
	}
	all := clitest.Run(t, "help", "commands").Want(t, exit.OK).Out
	every(t, func(c *cobra.Command) {
		isListed := strings.Contains(all, "\n "+strings.TrimPrefix(c.CommandPath(), "gavel")+"  ")
		if c.HasParent() && isListed != (c.IsAvailableCommand() && !c.Parent().Hidden) {
			t.Errorf("%s: listed is %v", c.CommandPath(), isListed)
		}
	})
}

func TestCompletionOffersOnlyCurrentNames(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{"mark": "", "init mark": "markers", "to": "",
		"status to": "top", "partic": "participant", "doctor --ap": "--application"} {
		r := clitest.Run(t, strings.Fields("__completeNoDesc "+line)...)
		if got, _, _ := strings.Cut(r.Out, ":"); strings.TrimSpace(got) != want {
			t.Errorf("%s is completed to %q", line, got)
		}
	}
}

// TestReleasedFlagsParse passes every released flag to the released name of its command. Package
// integration/released compares their types and defaults, the variables and the settings keys.
func TestReleasedFlagsParse(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(repositoryRoot + "integration/released/testdata/" +
		releases.Previous().Version + "/surface.txt")
	if err != nil {
		t.Fatal(err)
	}
	flags := regexp.MustCompile(`(?m)^flag gavel (.*) --(\S+) = (\S+), default "(.*)"`).
		FindAllStringSubmatch(string(text), -1)
	if len(flags) < 350 {
		t.Fatalf("only %d flags", len(flags))
	}
	samples := map[string]string{"replicas": "env:LOG", "coordinator": "host", "state": "ACTIVE",
		"kv-max-size": "1GiB", "expect": "1"}
	for _, f := range flags {
		path, name := f[1], f[2]
		value := cmp.Or(strings.Trim(f[4], "[]"), samples[name], "a")
		if c := parse(t, path+" --"+name+"="+value); c.CommandPath() != "gavel "+path {
			t.Errorf("%s runs %s", path, c.CommandPath())
		}
	}
}

func TestRemovedNamesAreRefused(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"certs dev dir", "fence", "markers", "schema", "witness", "check",
		"top", "outbox --apply", "recover --log=/a", "doctor --old=1m", "doctor --app=a",
		"init schema --user=a"} {
		clitest.Run(t, strings.Fields(line)...).Want(t, exit.Usage, "unknown")
	}
}
