//go:build integration || soak

package operations_test

import (
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
)

// TestExplain: a coordinator that has lost its log says so to browsers, probes and commands until
// it is stopped. Its exit code is that of one that ends at once, and it leaves databases alone.
func TestExplain(t *testing.T) {
	t.Parallel()
	lost, store := filepath.Join(t.TempDir(), "log"), t.TempDir()
	args := []string{"coordinator", "--data", lost, "--resource", "a=kv:" + store}
	clitest.Run(t, append(args, "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0")...).
		Want(t, exit.Refused, "there is no log")
	s := clitest.Start(t, append(args, "--explain")...)
	for path, want := range map[string]int{"/readyz?verbose": http.StatusServiceUnavailable,
		"/console/": http.StatusOK, "/livez": http.StatusOK,
		"/console/coordinators": http.StatusOK} {
		resp, err := http.Get("http://" + s.HTTP + path)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if err != nil || resp.StatusCode != want ||
			path != "/livez" && !strings.Contains(string(body), "there is no log") {
			t.Errorf("%s: %d, %v\n%s", path, resp.StatusCode, err, body)
		}
	}
	http.DefaultClient.CloseIdleConnections()
	clitest.Run(t, "tx", "ls", "--coordinator", s.GRPC).Want(t, exit.Refused, "there is no log")
	clitest.Run(t, "kv", "compact", store).Want(t, exit.OK)
	s.Stop(t).Want(t, exit.Refused, "there is no log")
}
