//go:build integration || soak

package released

import (
	"bufio"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// coordinate starts a coordinator with a new log, which ends with the test, and returns its HTTP
// address.
func coordinate(t *testing.T, env []string, args ...string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "log")
	must(t, testdb.InitLog(dir))
	return startCoordinator(t, root, env, append([]string{"--data", dir, "--grpc", "127.0.0.1:0",
		"--http", "127.0.0.1:0"}, args...)...)
}

// startCoordinator runs gavel coordinator in a directory until the test ends, and returns its HTTP
// address.
func startCoordinator(t *testing.T, dir string, env []string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), gavel(t), append([]string{"coordinator"}, args...)...)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), env...), t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	must(t, err)
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context ends before
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if words := strings.Fields(lines.Text()); len(words) > 1 && words[0] == "HTTP" {
			return words[1]
		}
	}
	t.Fatal("the coordinator has told no address")
	return ""
}

// awaitReady waits until the coordinator has met its resources.
func awaitReady(t *testing.T, address string) {
	t.Helper()
	testmain.Await(t, "a ready coordinator", func() bool {
		status, _ := send(t, http.MethodGet, address+"/readyz", "")
		return status == http.StatusOK
	})
}

// send returns the status and content type of a response. It follows no redirect, such as the one
// to the login page. The optional header is a name and a value.
func send(t *testing.T, method, url, body string, header ...string) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	must(t, err)
	r.Header.Set("Content-Type", "application/json")
	if len(header) > 0 {
		r.Header.Set(header[0], header[1])
	}
	response, err := http.DefaultTransport.RoundTrip(r)
	must(t, err)
	defer response.Body.Close()
	_, _ = io.Copy(io.Discard, response.Body)
	return response.StatusCode, response.Header.Get("Content-Type")
}
