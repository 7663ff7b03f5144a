//go:build integration || soak

package serve_test

import (
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
)

// TestRules: promtool accepts the rules, and they fire at the times that testdata says.
func TestRules(t *testing.T) {
	for _, args := range [][]string{{"check", "rules", deploy + "prometheus/gavel.rules.yaml"},
		{"test", "rules", "testdata/times.yaml"}} {
		if out, err := exec.CommandContext(t.Context(), "promtool", args...).
			CombinedOutput(); err != nil {
			t.Errorf("promtool %v: %v\n%s", args, err, out)
		}
	}
}

// TestMetricsExist: rules and dashboard ask only for metrics that the program has.
func TestMetricsExist(t *testing.T) {
	page := readText(t, "../../../../../docs/reference/metrics.md")
	asked := regexp.MustCompile(`\bgavel_\w+`)
	for _, file := range []string{"prometheus/gavel.rules.yaml", "grafana/gavel.json"} {
		for _, m := range asked.FindAllString(readText(t, deploy+file), -1) {
			m = strings.TrimSuffix(strings.TrimSuffix(m, "_bucket"), "_count")
			if !strings.Contains(page, "| `"+m+"` |") {
				t.Errorf("%s asks for %s, which is not in the table of metrics", file, m)
			}
		}
	}
}

// TestRunbooks: each alert names its section of docs/operations/runbooks.md, which has a command
// that the program knows, with its flags.
func TestRunbooks(t *testing.T) {
	page := readText(t, "../../../../../docs/operations/runbooks.md")
	rules := readText(t, deploy+"prometheus/gavel.rules.yaml")
	for _, name := range listAlerts(rules) {
		if !strings.Contains(rules, "docs/operations/runbooks.md#"+strings.ToLower(name)+"\n") {
			t.Errorf("%s has no runbook_url of its own", name)
		}
		_, section, found := strings.Cut(page, "\n## "+name+"\n")
		if strings.Contains(page, `| <a id="`+strings.ToLower(name)+`"></a>`+name+" |") {
			_, section, found = strings.Cut(page, "\n## Alerts that doctor explains\n")
		}
		section, _, _ = strings.Cut(section, "\n##")
		commands := regexp.MustCompile("(?m)(?:^    |`)(gavel [^`\n]+)").
			FindAllStringSubmatch(section, -1)
		if !found || len(commands) == 0 {
			t.Errorf("docs/operations/runbooks.md has no section with a command for %s", name)
		}
		for _, c := range commands {
			checkCommand(t, c[1])
		}
	}
}

// checkCommand fails the test if gavel does not have the command or one of its flags.
func checkCommand(t *testing.T, line string) {
	t.Helper()
	line, _, _ = strings.Cut(line, "  ")
	args := strings.Fields(line)[1:]
	root := cli.Tree(ui.IO{Out: io.Discard, Err: io.Discard, Getenv: os.Getenv, Now: time.Now})
	cmd, _, err := root.Find(args)
	if err != nil || cmd == root || cmd.HasSubCommands() && cmd.Name() != "status" {
		t.Errorf("%s: no such command: %v", line, err)
		return
	}
	for _, arg := range args {
		flag, isFlag := strings.CutPrefix(arg, "--")
		if isFlag && cmd.Flags().Lookup(flag) == nil && cmd.InheritedFlags().Lookup(flag) == nil {
			t.Errorf("%s: the command has no flag %s", line, arg)
		}
	}
}

func TestEachKindOfIncidentHasARule(t *testing.T) {
	kinds := regexp.MustCompile(`Alert = "(\w+)"`).
		FindAllStringSubmatch(
			readText(t, "../../../../../internal/coordinator/health/report.go"), -1)
	if len(kinds) == 0 {
		t.Fatal("the package health has no kinds of incidents")
	}
	rules := listAlerts(readText(t, deploy+"prometheus/gavel.rules.yaml"))
	for _, kind := range kinds {
		if !slices.Contains(rules, kind[1]) {
			t.Errorf("no rule is named %s", kind[1])
		}
	}
}
