//go:build integration || soak

package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

var _ = registerHelpers(&helperLanguage{name: "go", command: goHelperCommand,
	libraries: []helperLibrary{
		{name: "sql", has: []trait{hasConnections, hasConcurrency, lacksTaskContext, hasMySQL}},
		{name: "gorm", has: []trait{hasConnections, hasConcurrency, lacksTaskContext, hasMySQL}},
		{name: "bun", has: []trait{hasConnections, hasConcurrency, lacksTaskContext}},
		{name: "pgx", has: []trait{hasConcurrency, lacksTaskContext, isUnreleased}},
	}})

// goHelperDrivers maps a test and a tree to the driver that was built for them.
var goHelperDrivers sync.Map

// goHelperCommand builds the driver once for the test, with the SDK of the tree.
func goHelperCommand(t *testing.T, tree, _ string) []string {
	key := [2]any{t, tree}
	if program, ok := goHelperDrivers.Load(key); ok {
		return []string{program.(string)}
	}
	module, dir := filepath.Join(root, "integration", "libraries"), t.TempDir()
	tree, err := filepath.Abs(tree)
	rig.Must(t, err)
	for _, name := range []string{"go.mod", "go.sum"} {
		content, err := os.ReadFile(filepath.Join(module, name))
		rig.Must(t, err)
		changed := strings.Replace(string(content), "=> ../..", "=> "+tree, 1)
		rig.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(changed), 0o600))
	}
	program := filepath.Join(dir, "helperdriver")
	build := exec.CommandContext(t.Context(), "go", "build", "-C", module, "-o", program,
		"-modfile", filepath.Join(dir, "go.mod"), "./helperdriver")
	if output, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the driver: %v\n%s", err, output)
	}
	goHelperDrivers.Store(key, program)
	return []string{program}
}
