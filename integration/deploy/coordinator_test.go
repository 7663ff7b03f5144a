//go:build soak

package deploy

import (
	"os/exec"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// serve starts a coordinator, and returns its address when it has met both banks.
func serve(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	p := testproc.Start(t, cmd)
	must(t, p.AwaitBanner())
	t.Cleanup(func() { p.Terminate(t, syscall.SIGTERM) })
	p.AwaitResources(t, "bank_a", "bank_b")
	return p.GRPC
}
