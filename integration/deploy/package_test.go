//go:build soak

package deploy

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// machine is one on which the deb was unpacked: a folder that stands for its root.
type machine struct{ root string }

// TestPackage: the deb holds what a coordinator needs, and that works: the service's first start
// makes the log, the sample configuration is one, and money moves. The packages for pip, npm and
// Maven come from the same build.
func TestPackage(t *testing.T) {
	packages := buildPackages(t)
	t.Run("without Go", func(t *testing.T) { checkWithoutGo(t, packages) })
	findFile(t, packages, "gavel_v*.tar.gz")
	findFile(t, packages, "*.rpm")
	deb := findFile(t, packages, "*.deb")
	t.Run("files", func(t *testing.T) { checkFiles(t, deb) })
	m := machine{t.TempDir()}
	run(t, "dpkg-deb", "--raw-extract", deb, m.root)
	// The installation script makes this copy; upgrade_test.go runs that script.
	run(t, "cp", m.path("/usr/share/gavel/coordinator.yaml"), m.path("/etc/gavel"))

	t.Run("version", func(t *testing.T) { m.checkVersion(t, deb) })
	t.Run("the unit", m.checkUnit)
	t.Run("the unit of etcd", m.checkEtcdUnit)
	t.Run("the first start makes the log, and no other does", m.checkFirstLog)
	t.Run("a transfer", func(t *testing.T) {
		r := newBanks(t, rig.Config{Gavel: m.path("/usr/bin/gavel")})
		flags := []string{"--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0"}
		for _, d := range r.Databases {
			t.Setenv(strings.ToUpper(d.Name), d.ResourceURL())
			flags = append(flags, "--execute", d.Name+"="+d.FlagURL(rig.AppRole))
		}
		address := serve(t, m.coordinator(flags...))
		run(t, m.path("/usr/bin/gavel"), "exec", "--coordinator", address,
			"bank_a", "UPDATE acct SET bal = bal - 30", "bank_b", "UPDATE acct SET bal = bal + 30")
		wantTransfer(t, r)
	})
	t.Run("the unit of sidecars", m.checkParticipantUnit)
	t.Run("purge", m.checkPurge)
}

// checkVersion compares the package with its binary. A build without a tag must sort after those of
// earlier commits, and before the release.
func (m machine) checkVersion(t *testing.T, deb string) {
	binary := strings.Fields(run(t, m.path("/usr/bin/gavel"), "version"))[1]
	version := strings.TrimSpace(run(t, "dpkg-deb", "--field", deb, "Version"))
	if "v"+strings.Replace(version, "~", "-", 1) != binary {
		t.Errorf("the package is %s, its binary %s", version, binary)
	}
	run(t, "dpkg", "--compare-versions", version, "gt", "0.0.0~20261123222921-1bcc9ae81e3f")
	run(t, "dpkg", "--compare-versions", version, "lt", release(t))
}

// buildPackages builds all packages for this platform in a clone of this tree, and returns their
// folder.
func buildPackages(t *testing.T) string {
	t.Helper()
	u := newUser(t)
	clone := u.clone(t)
	// The clone uses the clients' tools that are already installed.
	tools := filepath.Join(languages.PythonEnvironment(t, root), "../../..")
	must(t, os.Mkdir(filepath.Join(clone, "build"), 0o755))
	must(t, os.Symlink(tools, filepath.Join(clone, "build", "_clients")))
	u.run(t, clone, "make", "package", "PLATFORMS="+runtime.GOOS+"/"+runtime.GOARCH)
	return filepath.Join(clone, "build", "package")
}

// findFile returns the only file in dir that matches a pattern.
func findFile(t *testing.T, dir, pattern string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(found) != 1 {
		t.Fatalf("%s matches %v, want one file (%v)", pattern, found, err)
	}
	return found[0]
}

// checkFiles compares owners and permissions. What belongs to another user than root would belong
// to nobody where that user is made only after the files.
func checkFiles(t *testing.T, deb string) {
	special := map[string]string{
		"./usr/bin/gavel": "-rwxr-xr-x", "./usr/lib/gavel/first-log": "-rwxr-xr-x",
	}
	for line := range strings.Lines(run(t, "dpkg-deb", "--contents", deb)) {
		words := strings.Fields(line)
		mode, owner, name := words[0], words[1], words[5]
		want, ok := special[name]
		switch {
		case ok:
			delete(special, name)
		case strings.HasSuffix(name, "/"):
			want = "drwxr-xr-x"
		default:
			want = "-rw-r--r--"
		}
		if mode != want || owner != "root/root" {
			t.Errorf("%s: %s of %s, want %s of root/root", name, mode, owner, want)
		}
	}
	if len(special) > 0 {
		t.Errorf("missing: %v", special)
	}
}

// path is where a file of the machine lies on this one.
func (m machine) path(name string) string { return filepath.Join(m.root, name) }

// coordinator is the command line of the service, with more flags.
func (m machine) coordinator(flags ...string) *exec.Cmd {
	return exec.Command(m.path("/usr/bin/gavel"), append([]string{"coordinator", "--config",
		m.path("/etc/gavel/coordinator.yaml"), "--data", m.path("/var/lib/gavel")}, flags...)...)
}

// places are the absolute names in the unit, and in what it runs, that belong to the package.
var places = regexp.MustCompile(`/(usr/(bin|lib)/gavel|etc/gavel|var/lib/gavel|run/systemd)`)

// adapt copies a text file of the machine so that the names in it lead into the machine.
func (m machine) adapt(t *testing.T, name string, mode os.FileMode) string {
	t.Helper()
	text, err := os.ReadFile(m.path(name))
	if err != nil {
		t.Fatal(err)
	}
	to := filepath.Join(t.TempDir(), filepath.Base(name))
	text = places.ReplaceAll(text, []byte(m.root+"$0"))
	if err := os.WriteFile(to, text, mode); err != nil {
		t.Fatal(err)
	}
	return to
}

// checkUnit has systemd read the unit, and compares the codes after which it stays down with those
// that a coordinator ends with. What may pass must not keep it down.
func (m machine) checkUnit(t *testing.T) {
	unit := m.adapt(t, "/usr/lib/systemd/system/gavel.service", 0o600)
	if said := run(t, "systemd-analyze", "verify", "--man=no", unit); said != "" {
		t.Error(said)
	}
	text, err := os.ReadFile(unit)
	if err != nil {
		t.Fatal(err)
	}
	_, codes, _ := strings.Cut(string(text), "\nRestartPreventExitStatus=")
	codes, _, _ = strings.Cut(codes, "\n")
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	for _, c := range []struct {
		fault string
		cmd   *exec.Cmd
		stays bool
	}{
		{"a resource that is not set", m.coordinator("--resource", "bank_a=env:NOT_SET"), true},
		{"a log that is missing", exec.Command(m.path("/usr/bin/gavel"), "coordinator", "--data",
			t.TempDir(), "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0"), true},
		{"an address that is taken", m.coordinator("--grpc", other.Addr().String()), false},
	} {
		out, err := c.cmd.CombinedOutput()
		code := strconv.Itoa(c.cmd.ProcessState.ExitCode())
		if err == nil || slices.Contains(strings.Fields(codes), code) != c.stays {
			t.Errorf("%s ends it with %v; it stays down after %q, want %v\n%s", c.fault, err, codes,
				c.stays, out)
		}
	}
}

// checkEtcdUnit has systemd read the unit for machines with etcd, which the package leaves to the
// operator: another program stands in for it.
func (m machine) checkEtcdUnit(t *testing.T) {
	unit := m.adapt(t, "/usr/share/doc/gavel/ha/gavel-etcd.service", 0o600)
	text, err := os.ReadFile(unit)
	if err != nil {
		t.Fatal(err)
	}
	text = bytes.ReplaceAll(text, []byte("/usr/local/bin/etcd"), []byte(m.path("/usr/bin/gavel")))
	if err := os.WriteFile(unit, text, 0o600); err != nil {
		t.Fatal(err)
	}
	if said := run(t, "systemd-analyze", "verify", "--man=no", unit); said != "" {
		t.Error(said)
	}
}

// run runs a program to its end, and returns what it said. One that fails ends the test.
func run(t *testing.T, command ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput()
	if err != nil {
		t.Fatal(fmt.Errorf("%s: %w\n%s", strings.Join(command, " "), err, out))
	}
	return string(out)
}

// release is the version number of this tree.
func release(t *testing.T) string {
	t.Helper()
	return strings.TrimSpace(readFile(t, "cmd/gavel/internal/packaging/build/VERSION"))
}

// readFile returns a file of this tree.
func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	must(t, err)
	return string(text)
}
