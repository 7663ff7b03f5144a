//go:build soak

package deploy

import (
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// startCoordinator makes a log, starts a coordinator on it as README says, and returns its address
// when it has met both banks. It ends with the test, in order.
func startCoordinator(t *testing.T, gavel string, b banks) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "log")
	initLog := exec.CommandContext(t.Context(), gavel, "log", "init", dir)
	testproc.MustRun(t, initLog)
	cmd := exec.Command(gavel, "coordinator", "--data", dir, "--grpc", "127.0.0.1:0", "--http",
		"127.0.0.1:0", "--resource", "bank_a=env:BANK_A", "--resource", "bank_b=env:BANK_B")
	cmd.Env = append(cmd.Environ(), "BANK_A="+b.a, "BANK_B="+b.b)
	return serve(t, cmd)
}

// serve starts a coordinator, and returns its address when it has met both banks.
func serve(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	p := testproc.Start(t, cmd)
	must(t, p.AwaitBanner())
	t.Cleanup(func() { p.Terminate(t, syscall.SIGTERM) })
	p.AwaitResources(t, "bank_a", "bank_b")
	return p.GRPC
}
