//go:build soak

package deploy

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/releases"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// installer runs dpkg or rpm with a private database. Its packages have a stand-in for the binary,
// and all paths in them lead into the machine's folder.
type installer struct {
	machine
	t *testing.T
	// format is deb or rpm.
	format          string
	install, remove []string
}

func newInstaller(t *testing.T, format string) installer {
	i := installer{machine: machine{t.TempDir()}, t: t, format: format}
	db := "--admindir=" + t.TempDir()
	i.install = []string{"dpkg", db, "--log=/dev/null", "--force-depends,not-root,bad-path", "-i"}
	i.remove = []string{"dpkg", db, "--log=/dev/null", "--force-not-root,bad-path", "-P", "gavel"}
	if format == "rpm" {
		db = "--dbpath=" + t.TempDir()
		i.install = []string{"rpm", db, "--nodeps", "--upgrade"}
		i.remove = []string{"rpm", db, "--erase", "gavel"}
	}
	return i
}

// installFrom builds the package of a source tree, and installs it.
func (i installer) installFrom(tree, version string) {
	t, dir := i.t, i.t.TempDir()
	run(t, "cp", "-r", filepath.Join(tree, "deploy"), dir)
	for _, name := range []string{"gavel", "LICENSE", "NOTICES", "man/gavel.1.gz",
		"completions/gavel.bash", "completions/_gavel", "completions/gavel.fish"} {
		file := filepath.Join(dir, "build/stage", name)
		must(t, os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, nil, 0o600))
	}
	relocate := strings.NewReplacer(" /usr/", " "+i.root+"/usr/", " /etc/", " "+i.root+"/etc/",
		" /var/", " "+i.root+"/var/", " /run/", " "+i.root+"/run/", "useradd ", "true ")
	files, err := filepath.Glob(filepath.Join(dir, "deploy/package/*"))
	must(t, err)
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err, os.WriteFile(file, []byte(relocate.Replace(string(text))), 0o700))
	}
	// The tool's path follows any messages about downloads.
	nfpm := strings.Fields(run(t, "go", "-C", root, "tool", "-modfile=deploy/tools/go.mod",
		"-n", "nfpm"))
	target := filepath.Join(dir, "gavel."+i.format)
	build := testproc.Command([]string{"VERSION=" + version, "ARCH=all"}, nfpm[len(nfpm)-1],
		"package", "--config", "deploy/package/nfpm.yaml", "--target", target)
	build.Dir = dir
	testproc.MustRun(t, build)
	run(t, append(i.install, target)...)
}

func (i installer) readSettings(name string) string {
	i.t.Helper()
	text, err := os.ReadFile(i.path("/etc/gavel/" + name))
	must(i.t, err)
	return string(text)
}

func TestPackagesChangeSettingsOnlyAtFirstInstallation(t *testing.T) {
	released := releases.Find(t, "0.6.0").Extract(t, "deploy")
	for _, format := range []string{"deb", "rpm"} {
		t.Run(format+"/first installation", func(t *testing.T) {
			i := newInstaller(t, format)
			i.installFrom(root, "0.7.0")
			wantText(t, i.readSettings("coordinator.yaml"), "\nsilent-client: 5s\n", "env:BANK_A")
			for name, want := range map[string]fs.FileMode{"yaml": 0o644, "env": 0o600} {
				info, err := os.Stat(i.path("/etc/gavel/coordinator." + name))
				if must(t, err); info.Mode() != want {
					t.Errorf("%s has the mode %v, want %v", info.Name(), info.Mode(), want)
				}
			}
			must(t, os.WriteFile(i.path("/etc/gavel/coordinator.env"), []byte("A=1"), 0o600))
			run(t, i.remove...)
			if format == "rpm" {
				wantText(t, i.readSettings("coordinator.env.rpmsave"), "A=1")
			} else if _, err := os.Stat(i.path("/etc/gavel")); !os.IsNotExist(err) {
				t.Errorf("the purge has left the settings: %v", err)
			}
		})
		t.Run(format+"/upgrade", func(t *testing.T) {
			i := newInstaller(t, format)
			i.installFrom(released, "0.6.0")
			// The operator has entered the URLs, and has not edited coordinator.yaml.
			must(t, os.WriteFile(i.path("/etc/gavel/coordinator.env"), []byte("BANK_A=a"), 0o600))
			want := i.readSettings("coordinator.yaml") + "BANK_A=a"
			for _, version := range []string{"0.7.0", "0.7.1"} {
				i.installFrom(root, version)
				got := i.readSettings("coordinator.yaml") + i.readSettings("coordinator.env")
				if got != want {
					t.Errorf("the upgrade to %s has changed the settings:\n%s", version, got)
				}
			}
		})
	}
}
