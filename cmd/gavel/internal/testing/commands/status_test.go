package commands_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestStatusFollowsTheCoordinator(t *testing.T) {
	t.Parallel()
	log := clitest.Log(t)
	args := []string{"coordinator", "--data", log, "--sweep", "20ms"}
	for _, name := range strings.Fields("a b c d e f") {
		args = append(args, "--resource", name+"=kv:"+t.TempDir())
	}
	s := clitest.Start(t, args...)
	var r clitest.Result
	clitest.Eventually(t, "all is well", func() bool {
		r = clitest.Run(t, "status", "--http", s.HTTP)
		return r.Code == exit.OK
	})
	r.Want(t, exit.OK, "All is well.", "a: up, 0 in doubt", "and 2 others")
	if n := strings.Count(r.Out, "\n"); n > 10 {
		t.Errorf("%d lines:\n%s", n, r.Out)
	}
	clitest.Run(t, "resource", "pause", "f", "--coordinator", s.GRPC).Want(t, exit.OK)
	clitest.Run(t, "status", "--http", s.HTTP).Want(t, exit.Failure, "f is paused",
		"run: gavel resource resume f")
	clitest.Run(t, "status", "--http", s.HTTP, "-o", "json").Want(t, exit.Failure,
		`"state": "warning"`, `"alert": "GavelResourcePaused"`)
	clitest.Run(t, "status", "check", "--http", s.HTTP).Want(t, 1, "GAVEL WARNING - f is paused")

	if err := os.Rename(log, log+".moved"); err != nil {
		t.Fatal(err)
	}
	clitest.Eventually(t, "/readyz fails", func() bool {
		response, err := http.Head("http://" + s.HTTP + "/readyz")
		return err == nil && response.Body.Close() == nil &&
			response.StatusCode == http.StatusServiceUnavailable
	})
	clitest.Run(t, "status", "--http", s.HTTP).Want(t, exit.Failure, "was deleted or moved")
	if err := os.Rename(log+".moved", log); err != nil {
		t.Fatal(err)
	}
}

// serveFacts is a coordinator of which these facts are known.
func serveFacts(t *testing.T, f health.Facts) string {
	f.Now = time.Unix(1e9, 0)
	mux := http.NewServeMux()
	mux.HandleFunc("/metrics", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "gavel_health_state 3")
	})
	mux.Handle(serve.StatusPath, serve.StatusHandler(func() health.Report {
		return health.Evaluate(f, health.Report{})
	}))
	s := httptest.NewServer(mux)
	t.Cleanup(s.Close)
	return s.URL
}

func TestOnlyAnOwnerThatDecidesIsWell(t *testing.T) {
	t.Parallel()
	gone := testmain.RefusingAddr(t)
	standby := serveFacts(t, health.Facts{Role: health.RoleStandby})
	owner := serveFacts(t, health.Facts{Role: health.RoleOwner})
	blind := serveFacts(t, health.Facts{Role: health.RoleStandby,
		Log: health.Log{Unreadable: "denied"}})
	stopped := serveFacts(t, health.Facts{Role: health.RoleOwner,
		Log: health.Log{Stopped: "the disk hangs"}})
	for _, c := range []struct {
		addrs []string
		code  exit.Code
		said  string
	}{
		{[]string{gone}, exit.Unreachable, "No coordinator answers"},
		{[]string{gone, standby}, exit.Unreachable, "This is a standby."},
		{[]string{standby, stopped}, exit.Unreachable, "why: the disk hangs"},
		{[]string{gone, stopped, owner, standby}, exit.OK, gone + " does not answer"},
		{[]string{owner, blind}, exit.Failure, "This standby cannot read the log"},
	} {
		clitest.Run(t, "status", "--http", strings.Join(c.addrs, ",")).Want(t, c.code, c.said)
	}
}

// TestReboundNameGetsNoDetails: a page of another site can make its name lead to loopback.
func TestReboundNameGetsNoDetails(t *testing.T) {
	t.Parallel()
	h := serve.StatusHandler(func() health.Report {
		return health.Evaluate(health.Facts{NoAnswer: "a detail"}, health.Report{})
	})
	for host, want := range map[string]bool{"localhost:1": true, "other.example:1": false} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://"+host+serve.StatusPath, nil))
		if strings.Contains(w.Body.String(), "a detail") != want {
			t.Errorf("%s: %s", host, w.Body)
		}
	}
}
