//go:build soak

package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// describePackage prints where the package is, its version, and its licence. It fails if types or
// README are missing, or if the package needs another one.
const describePackage = `
import gavel, importlib.metadata, pathlib
package = importlib.metadata.distribution("gavel-tx")
folder = pathlib.Path(gavel.__file__).parent
assert (folder / "py.typed").exists() and not package.requires
assert "# gavel for Python" in package.read_text("METADATA")
print(folder.parent, package.version, package.read_text("licenses/LICENSE"), sep="\n", end="")
`

// TestPythonPackage installs the client outside the checkout, from its wheel and from a git URL.
func TestPythonPackage(t *testing.T) {
	t.Parallel()
	w, python := newWorld(t), languages.PythonEnvironment(t, root)
	licence, err := os.ReadFile(filepath.Join(root, "LICENSE"))
	if err != nil {
		t.Fatal(err)
	}
	example, err := filepath.Abs(filepath.Join(root, "examples/python/transfer_psycopg.py"))
	if err != nil {
		t.Fatal(err)
	}
	built, repository := t.TempDir(), t.TempDir()
	languages.Output(t, filepath.Join(root, "clients/python/package.sh"), built)
	wheels, _ := filepath.Glob(filepath.Join(built, "gavel_tx-*-py3-none-any.whl"))
	if len(wheels) != 1 {
		t.Fatalf("the wheels are %q, want one", wheels)
	}
	version := strings.Split(filepath.Base(wheels[0]), "-")[1]
	if binary := languages.Output(t, w.Gavel, "version"); !strings.Contains(binary, version) {
		t.Errorf("the package has the version %s, and the binary %s", version, binary)
	}
	copyClient(t, repository, pythonClient)
	for _, args := range [][]string{{"init"}, {"add", "."}, {"commit", "--message", "client"}} {
		languages.Output(t, append([]string{"git", "-C", repository, "-c", "user.name=test",
			"-c", "user.email=test@example.com"}, args...)...)
	}
	for name, source := range map[string]string{
		"wheel": wheels[0], "git": "git+file://" + repository + "#subdirectory=python"} {
		t.Run(name, func(t *testing.T) {
			site := t.TempDir()
			languages.Output(t, python, "-m", "pip", "install", "--no-index", "--no-cache-dir",
				"--no-build-isolation", "--target", site, source)
			got := languages.Output(t, "env", "PYTHONPATH="+site, python, "-c", describePackage)
			if want := site + "\n" + version + "\n" + string(licence); got != want {
				t.Errorf("the package is described as %.200q, want %.200q", got, want)
			}
			w.expectTransfer(t, exec.Command("env", "PYTHONPATH="+site, python, example,
				"alice", "bob", "30"))
		})
	}
}
