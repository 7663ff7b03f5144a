//go:build integration || soak

package clients

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// startProcess returns when the process has printed its URL after the title. The process ends with
// the test. Any goroutine may call it.
func startProcess(t *testing.T, cmd *exec.Cmd, title string) (*testproc.Process, error) {
	p, err := testproc.Launch(cmd, filepath.Join(t.TempDir(), "log"))
	if err == nil {
		t.Cleanup(p.Kill)
		p.HTTP, err = p.AwaitAddress(title)
	}
	return p, err
}
