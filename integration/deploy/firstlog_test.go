//go:build soak

package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// checkFirstLog runs what the service runs before each start, in the situations that a machine may
// come into.
func (m machine) checkFirstLog(t *testing.T) {
	script := m.adapt(t, "/usr/lib/gavel/first-log", 0o700)
	t.Setenv("PATH", m.path("/usr/bin")+":"+os.Getenv("PATH"))
	log := m.path("/var/lib/gavel")
	start := func(when string, wants bool) {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), script).CombinedOutput()
		_, missing := os.Stat(filepath.Join(log, "meta"))
		if err != nil || (missing == nil) != wants {
			t.Errorf("%s: log %v, want one: %v (%v)\n%s", when, missing, wants, err, out)
		}
	}
	// systemd makes both folders.
	must(t, os.MkdirAll(log, 0o700), os.MkdirAll(m.path("/var/lib/gavel-setup"), 0o700))

	// For the script the log's place lies within the machine, so the sample names another one.
	start("the log is kept elsewhere", false)
	config := m.path("/etc/gavel/coordinator.yaml")
	sample, err := os.ReadFile(config)
	must(t, err)
	// As an editor on Windows may leave it.
	here := strings.Replace(string(sample), "\ndata: /var/lib/gavel\n", "\ndata:  \""+log+
		"/\" # the log\r\n", 1)
	must(t, os.WriteFile(config, []byte(here), 0o600))

	start("the first start", true)
	made := run(t, "gavel", "log", "stat", log)
	start("the second start", true)
	if now := run(t, "gavel", "log", "stat", log); now != made {
		t.Errorf("the log was\n%s\nand is\n%s", made, now)
	}

	aside := log + "-aside"
	must(t, os.Rename(log, aside), os.Mkdir(log, 0o700))
	start("the disk of the log is not mounted", false)
	must(t, os.Remove(log), os.Rename(aside, log))
	start("it is mounted again", true)
}

// checkPurge removes all that a log does not need. The log stays, and so does the note that it was
// made: its directory is empty while its disk is not mounted.
func (m machine) checkPurge(t *testing.T) {
	script := m.adapt(t, "/DEBIAN/postrm", 0o700)
	log, setup := m.path("/var/lib/gavel"), m.path("/var/lib/gavel-setup")
	note := filepath.Join(setup, "log-made")
	purge := func() string { return run(t, script, "purge") }

	sidecars := m.path("/var/lib/gavel-participant")
	if said := purge(); !strings.Contains(said, "the log stays in "+log) ||
		!strings.Contains(said, "the state of sidecars stays in "+sidecars) {
		t.Errorf("it says %q", said)
	}
	must(t, os.Rename(sidecars, sidecars+"-aside"))
	must(t, os.Rename(log, log+"-aside"), os.Mkdir(log, 0o700))
	purge()
	if _, err := os.Stat(note); err != nil {
		t.Errorf("the disk of the log is not mounted, and the note is gone: %v", err)
	}

	must(t, os.Remove(note))
	if said := purge(); said != "" {
		t.Errorf("there was no log, and it says %q", said)
	}
	for _, dir := range []string{log, setup} {
		if _, err := os.Stat(dir); !os.IsNotExist(err) {
			t.Errorf("%s is left: %v", dir, err)
		}
	}
}

// must ends the test at the first error.
func must(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}
