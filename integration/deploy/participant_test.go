//go:build soak

package deploy

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// checkParticipantUnit has systemd read the unit of sidecars, and runs its command line with the
// sample file for two databases. Money moves through both.
func (m machine) checkParticipantUnit(t *testing.T) {
	unit := m.adapt(t, "/usr/lib/systemd/system/gavel-participant@.service", 0o600)
	instance := strings.Replace(unit, "@.", "@bank_a.", 1)
	if said := run(t, "systemd-analyze", "verify", "--man=no", instance); said != "" {
		t.Error(said)
	}
	text, err := os.ReadFile(unit)
	must(t, err)
	gavel := m.path("/usr/bin/gavel")
	r := newBanks(t, rig.Config{Gavel: gavel})
	args := []string{"coordinator", "--data", r.Log, "--grpc=127.0.0.1:0", "--http=127.0.0.1:0"}
	for _, d := range r.Databases {
		addr := m.startParticipant(t, strings.ReplaceAll(string(text), "%i", d.Name), d)
		args = append(args, "--resource", d.Name+"=grpc://"+addr, "--execute", d.Name)
	}
	run(t, gavel, "exec", "--coordinator", serve(t, exec.Command(gavel, args...)),
		"bank_a", "UPDATE acct SET bal = bal - 30", "bank_b", "UPDATE acct SET bal = bal + 30")
	wantTransfer(t, r)

	wrong := exec.CommandContext(t.Context(), "sh", "-c", unitValue(t, string(text), "ExecStart"))
	out, _ := wrong.CombinedOutput() // Its exit code is compared.
	if stays := unitValue(t, string(text), "RestartPreventExitStatus"); stays != "2 4" ||
		wrong.ProcessState.ExitCode() != 2 {
		t.Errorf("wrong settings end it with %v; it stays down after %q\n%s", wrong.ProcessState,
			stays, out)
	}
}

// startParticipant does what an operator and systemd do for an instance of the unit, and returns
// the sidecar's address.
func (m machine) startParticipant(t *testing.T, unit string, d *rig.Database) string {
	t.Helper()
	sample, err := os.ReadFile(m.path("/etc/gavel/participant.env.example"))
	must(t, err)
	addr, env := testmain.ReservedAddr(t), unitValue(t, unit, "EnvironmentFile")
	edited := strings.NewReplacer("127.0.0.1:7450", addr+" --sql env:APP",
		"127.0.0.1:7451", "127.0.0.1:0").Replace(string(sample))
	edited = regexp.MustCompile("(?m)^DATABASE=.*$").
		ReplaceAllLiteralString(edited, "DATABASE='"+d.ResourceURL()+"'\nAPP='"+d.AppURL()+"'")
	state, command := m.path("/var/lib/"+unitValue(t, unit, "StateDirectory")),
		unitValue(t, unit, "ExecStart")
	if !strings.Contains(command, " --data "+state+" ") {
		t.Errorf("%s writes elsewhere than to %s", command, state)
	}
	must(t, os.WriteFile(env, []byte(edited), 0o600), os.MkdirAll(state, 0o700))

	p := testproc.Start(t, exec.Command("sh", "-c", `set -a; . "$0"; exec `+command, env))
	t.Cleanup(func() { p.Terminate(t, syscall.SIGTERM) })
	return addr
}

// unitValue returns a setting of a unit.
func unitValue(t *testing.T, unit, key string) string {
	t.Helper()
	_, rest, ok := strings.Cut(unit, "\n"+key+"=")
	if !ok {
		t.Fatalf("the unit has no %s", key)
	}
	value, _, _ := strings.Cut(rest, "\n")
	return value
}
