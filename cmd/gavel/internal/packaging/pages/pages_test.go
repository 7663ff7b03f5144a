package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestPages: a page for each command, with its tables as they are in its help, and the completions.
func TestPages(t *testing.T) {
	dir := t.TempDir()
	if err := writePages(dir); err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{
		"man/gavel.1":             "\n  4    refused: continuing would endanger data",
		"man/gavel-coordinator.1": "\n  kv:DIR                an embedded key-value store",
		"man/gavel-bench.1":       "\n  2pc-pipelined-log, ",
		"man/gavel-status-top.1":  "gavel status top --once",
		"man/gavel-init-fence.1":  "gavel init fence --resource",
		"man/gavel-log-init.1":    "gavel log init --if-missing /var/lib/gavel",
		"completions/gavel.bash":  "complete -o default -F __start_gavel gavel",
		"completions/_gavel":      "#compdef gavel",
		"completions/gavel.fish":  "complete -c gavel",
	} {
		text, err := os.ReadFile(filepath.Join(dir, file))
		if err != nil {
			t.Error(err)
			continue
		}
		plain := strings.ReplaceAll(string(text), `\-`, "-")
		if !strings.Contains(plain, want) {
			t.Errorf("%s does not hold %q:\n%s", file, want, plain[:min(len(plain), 2000)])
		}
	}
}
