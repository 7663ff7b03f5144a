//go:build soak

package console_test

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/base/subprocess"
	"github.com/gavel-tx/gavel/internal/testutil/browser"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestStalePagesSaySo: no page passes old data off as current while its coordinator is frozen, cut
// off, failing or dead, and each recovers with the coordinator.
func TestStalePagesSaySo(t *testing.T) {
	b := browser.Install(t)
	addr := testmain.ReservedAddr(t)
	cmd := exec.Command(os.Args[0], "coordinator", "--data", clitest.Log(t), "--http", addr,
		"--grpc", "127.0.0.1:0")
	cmd.Args = append(cmd.Args, "--resource", "bank_a=kv:"+t.TempDir(),
		"--resource", "bank_b=kv:"+t.TempDir())
	cmd.Stderr, cmd.SysProcAttr = t.Output(), subprocess.Group(syscall.SIGKILL)
	coordinator, err := subprocess.Start(cmd, func() {})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { coordinator.Kill() })
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	base := "http://" + addr
	testmain.Await(t, "both resources are up", func() bool {
		resp, err := http.Get(base + "/console/resources")
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		page, _ := io.ReadAll(resp.Body)
		return strings.Count(string(page), ">UP<") == 2
	})
	// Two pages that refresh themselves, a form and the manual.
	b.Look(t, "stale", base, strconv.Itoa(coordinator.PID()), "/console/resources", "/console/",
		begin(t, base, "transfer")+"/rollback", "/console/docs")
}
