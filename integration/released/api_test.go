//go:build integration || soak

package released

import (
	"path/filepath"
	"strings"
	"testing"
)

// TestAPIStays: what users' Go programs name keeps its name and its type, and interfaces that they
// implement get no further method.
func TestAPIStays(t *testing.T) {
	now := filepath.Join(t.TempDir(), "now")
	tool(t, root, 0, "apidiff", "-m", "-w", now, module)
	promise{
		file: "api.txt",
		now:  stubs,
		breaks: func(t *testing.T, old string) []string {
			dir := t.TempDir()
			for name, text := range files(old) {
				save(t, filepath.Join(dir, filepath.FromSlash(name)), text)
			}
			for _, name := range []string{"go.mod", "go.sum"} {
				save(t, filepath.Join(dir, name), load(t, filepath.Join(root, name)))
			}
			tool(t, dir, 0, "apidiff", "-m", "-w", "released", module)
			return items(tool(t, root, 0, "apidiff", "-m", "-incompatible",
				filepath.Join(dir, "released"), now))
		},
		planted: []planted{
			{"func New(d Decider, ", "func Gone() { panic(\"\") }\n\nfunc New(d Decider, ",
				"./client.Gone: removed"},
			// A change of this method itself is seen at coordinator.Coordinator, which has it too.
			{"\tActive(context.Context) (int, error)\n", "",
				"./coordinator/metrics.Source.Active: added"},
		},
	}.check(t)
}

// files are the parts of a text, each of which follows a line with its name.
func files(text string) map[string]string {
	all := map[string]string{}
	for part := range strings.SplitSeq("\n"+text, "\n-- ") {
		if name, body, ok := strings.Cut(part, " --\n"); ok {
			all[name] = body + "\n"
		}
	}
	return all
}

// items are the lines of a report that name something.
func items(report string) []string {
	var all []string
	for line := range strings.Lines(report) {
		if what, ok := strings.CutPrefix(strings.TrimSpace(line), "- "); ok {
			all = append(all, what)
		}
	}
	return all
}
