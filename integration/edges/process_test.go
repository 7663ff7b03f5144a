//go:build integration || soak

package edges

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// program is the binary gavel.
var program string

// process is a running gavel coordinator.
type process struct{ *testproc.Process }

// resourceFlags returns the flags and the environment that name banks.
func resourceFlags(banks []*bank) (flags, env []string) {
	for _, b := range banks {
		flags = append(flags, "--resource", b.name+"=env:BANK_"+b.name)
		env = append(env, "BANK_"+b.name+"="+b.dsn)
	}
	return flags, env
}

// startProcess returns when the coordinator has listed its banks.
func startProcess(t *testing.T, dir string, banks []*bank, flags ...string) *process {
	t.Helper()
	resources, env := resourceFlags(banks)
	cmd := testproc.Command(env, program, "coordinator", "--data", dir, "--call-timeout", "1m")
	cmd.Args = append(append(cmd.Args, resources...), flags...)
	p := &process{testproc.Serve(t, cmd)}
	for _, b := range banks {
		p.awaitMetric(t, "gavel_resource_up", b, 1)
	}
	return p
}

func (p *process) awaitMetric(t *testing.T, name string, b *bank, value int) {
	t.Helper()
	line := fmt.Sprintf("%s{resource=%q} %d\n", name, b.name, value)
	testmain.Await(t, line, func() bool { return strings.Contains(p.Get(t, "/metrics"), line) })
}

// pause sends SIGSTOP, and returns when every thread has stopped.
func (p *process) pause(t *testing.T) {
	must(t, syscall.Kill(p.PID(), syscall.SIGSTOP))
	testmain.Await(t, "the process has stopped", func() bool {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.PID()))
		must(t, err)
		for _, file := range threads {
			if text, _ := os.ReadFile(file); !bytes.Contains(text, []byte(") T ")) {
				return false
			}
		}
		return true
	})
}

// runCommand runs gavel with the flags of banks, and returns its exit code and its output, on one
// line.
func runCommand(ctx context.Context, banks []*bank, args ...string) (code int, out string) {
	resources, env := resourceFlags(banks)
	if args[0] == "doctor" {
		args = append(args, "--call-timeout", "1m")
	}
	cmd := exec.CommandContext(ctx, program, append(args, resources...)...)
	cmd.Env = append(os.Environ(), env...)
	text, _ := cmd.CombinedOutput()
	return cmd.ProcessState.ExitCode(), strings.Join(strings.Fields(string(text)), " ")
}

func wantText(t *testing.T, where, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%s does not say %q:\n%s", where, part, text)
		}
	}
}
