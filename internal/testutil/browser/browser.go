// Package browser looks at the console with a headless Chromium, as a person does: on a phone and
// on a desk, in dark and light, with the keyboard, and with axe, which finds what keeps people out.
//
// The program that drives the browser is console.mjs. Its packages are installed for the tests, and
// are no part of this module.
package browser

import (
	"embed"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

//go:embed *.mjs
var script embed.FS

// Browser runs console.mjs.
type Browser struct{ dir, chromium string }

// Install puts console.mjs and a link to its packages into a directory that the test removes.
func Install(t testing.TB) Browser {
	t.Helper()
	b := Browser{dir: t.TempDir()}
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			b.chromium = path
			break
		}
	}
	if b.chromium == "" {
		t.Fatal("chromium is not installed: .ci/run --install does that")
	}
	if err := os.CopyFS(b.dir, script); err != nil {
		t.Fatal(err)
	}
	modules := filepath.Join(testmain.Tool(t, "browser"), "node_modules")
	if err := os.Symlink(modules, filepath.Join(b.dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	return b
}

// Look runs console.mjs with these arguments. Each fault that it finds fails the test.
func (b Browser) Look(t testing.TB, args ...string) {
	t.Helper()
	b.run(t, "node", append([]string{filepath.Join(b.dir, "console.mjs")}, args...)...)
}

func (b Browser) run(t testing.TB, name string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Env = append(os.Environ(), "CHROMIUM="+b.chromium)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%s %q: %v\n%s", name, args, err, out)
	}
}
