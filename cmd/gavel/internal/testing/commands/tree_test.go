package commands_test

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
)

// every calls do for each command of the tree.
func every(t *testing.T, do func(*cobra.Command)) {
	t.Helper()
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		do(c)
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(cli.Tree(ui.IO{Out: os.Stdout, Err: os.Stderr, Getenv: os.Getenv, Now: time.Now}))
}

// ours leaves out what cobra makes by itself.
func ours(c *cobra.Command) bool {
	path := c.CommandPath()
	return !strings.HasPrefix(path, "gavel completion") && path != "gavel help"
}

// TestEveryCommandExplainsItself: a line for the list, an example, and flags that say something.
func TestEveryCommandExplainsItself(t *testing.T) {
	t.Parallel()
	n := 0
	every(t, func(c *cobra.Command) {
		if !ours(c) {
			return
		}
		n++
		if c.Short == "" || strings.HasSuffix(c.Short, ".") || len(c.Short) > 80 {
			t.Errorf("%s: short help %q", c.CommandPath(), c.Short)
		}
		if c.Example == "" || !strings.Contains(c.Example, "gavel") {
			t.Errorf("%s has no example", c.CommandPath())
		}
		r := clitest.Run(t, append(strings.Fields(c.CommandPath())[1:], "--help")...)
		r.Want(t, exit.OK)
		for line := range strings.Lines(r.Out) {
			if len(line) > 200 {
				t.Errorf("%s: a line of %d characters", c.CommandPath(), len(line))
			}
		}
	})
	if n < 14 {
		t.Errorf("only %d commands", n)
	}
}

// TestExamplesParse: every command line in an example exists, with the flags it uses.
func TestExamplesParse(t *testing.T) {
	t.Parallel()
	every(t, func(c *cobra.Command) {
		for line := range strings.Lines(c.Example) {
			words := strings.Fields(line)
			if len(words) < 2 || words[0] != "gavel" || !ours(c) {
				continue
			}
			found, rest, err := c.Root().Find(words[1:])
			if err != nil || found == c.Root() {
				t.Errorf("%s: %v", line, err)
				continue
			}
			for _, w := range rest {
				if w == "|" || w == "--" {
					break
				}
				name, isFlag := strings.CutPrefix(w, "--")
				name, _, _ = strings.Cut(name, "=")
				if isFlag && found.Flag(name) == nil && found.InheritedFlags().Lookup(name) == nil {
					t.Errorf("%s: no flag %s", strings.TrimSpace(line), w)
				}
			}
		}
	})
}

// TestTypos: 2, and a guess.
func TestTypos(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"":                         "Usage:",
		"lgo":                      `Did you mean "log"?`,
		"log":                      "gavel log needs a command",
		"log vrfy x":               `Did you mean "verify"?`,
		"log zzzzzzz":              "See gavel log --help.",
		"tx":                       "needs a command",
		"tx l":                     `unknown command "l"`,
		"tx resovle":               "unknown command",
		"completion":               "bash",
		"completion bahs":          "bash",
		"coordinator --dta /x":     "Did you mean --data?",
		"log stat --ouput json x":  "Did you mean --output?",
		"log stat":                 "accepts 1 arg",
		"log stat a b":             "accepts 1 arg",
		"version now":              "unknown command",
		"demo --transfers 0":       "(got 0)",
		"demo --clients 1000":      "(got 1000)",
		"demo --transfers many":    "invalid argument",
		"coordinator --grace soon": "invalid argument",
		"tx ls -o xml":             "must be",
		"tx -z":                    "unknown shorthand flag",
	} {
		clitest.Run(t, strings.Fields(line)...).Want(t, exit.Usage, want)
	}
}

// TestRefusedURLsAreNotRepeated: one that stands in the wrong place may hold a password.
func TestRefusedURLsAreNotRepeated(t *testing.T) {
	t.Parallel()
	const url = "postgres://gavel:hunter2@db/bank"
	for _, line := range []string{"tx ls --coordinator " + url, "coordinator --config " + url,
		"coordinator --data " + url, "coordinator --timeout " + url,
		"coordinator --insecure=" + url, "coordinator --resource bank_a " + url,
		"coordinator --resource " + url + " --data /d",
		"participant --name " + url, "participant --name a --kv " + url, "recover --data " + url,
		"recover --timeout " + url, "demo --clients " + url, "tx " + url, url,
		"participant --name a --kv-max-size " + url,
		"recover --data /d --resource a=env:" + url, "recover --data /d --resource a=file:" + url,
	} {
		r := clitest.Run(t, strings.Fields(line)...).Want(t, exit.Usage, "error: ")
		if strings.Contains(r.Out+r.Err, "hunter2") {
			t.Errorf("%s: %s%s", line, r.Out, r.Err)
		}
	}
}

func TestUnquotedKeywordsAreRefusedWithTheRightForm(t *testing.T) {
	t.Parallel()
	r := clitest.Run(t, "init", "fence", "--apply=no", "--resource", "a=host=db", "pwd=hunter2").
		Want(t, exit.Usage, `--resource "bank_a=host=db1 dbname=bank"`)
	if strings.Contains(r.Out+r.Err, "hunter2") {
		t.Error(r.Out, r.Err)
	}
}

// TestTyposSayNothingOnStdout: a script that reads the answer reads nothing.
func TestTyposSayNothingOnStdout(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"lgo", "log", "log vrfy", "tx ls --nope"} {
		if r := clitest.Run(t, strings.Fields(line)...); r.Out != "" || r.Err == "" {
			t.Errorf("%s: %q, %q", line, r.Out, r.Err)
		}
	}
}

// TestVersion: for people and for programs.
func TestVersion(t *testing.T) {
	t.Parallel()
	clitest.Run(t, "version").Want(t, exit.OK, "log format", build.API)
	clitest.Run(t, "--version").Want(t, exit.OK, "gavel version")
	r := clitest.Run(t, "version", "-o", "json").Want(t, exit.OK)
	var info build.Info
	if err := json.Unmarshal([]byte(r.Out), &info); err != nil || info.LogFormat < 1 ||
		info.API != "gavel.v1" || info.Version == "" || info.Go == "" {
		t.Errorf("%+v, %v", info, err)
	}
}

// TestHelpTopics: the exit codes are explained, each of them.
func TestHelpTopics(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{"help", "exit-codes"}, {"exit-codes"}} {
		clitest.Run(t, args...).Want(t, exit.OK, "\n  0 ", "\n  1 ", "\n  2 ", "\n  3 ", "\n  4 ",
			"\n  5 ", "\n  6 ", "\n  70 ", "\n  130 ")
	}
	clitest.Run(t, "help").Want(t, exit.OK, "Start:", "Use:", "Repair:", "demo", "coordinator")
	clitest.Run(t, "help", "log", "verify").Want(t, exit.OK, "gavel log verify PLACE")
}

// TestCompletion: a script for each shell.
func TestCompletion(t *testing.T) {
	t.Parallel()
	for _, shell := range []string{"bash", "zsh", "fish", "powershell"} {
		clitest.Run(t, "completion", shell).Want(t, exit.OK, "gavel")
	}
}
