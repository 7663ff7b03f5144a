//go:build integration || soak

package operations_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

func evaluateOwner(f health.Facts) health.Report {
	f.Now, f.Role = time.Now(), health.RoleOwner
	return health.Evaluate(f, health.Report{})
}

// serveVerdict imitates an owner's HTTP address.
func serveVerdict(t *testing.T, r health.Report) string {
	mux := http.NewServeMux()
	mux.HandleFunc("/metrics", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "gavel_log_owner 1")
		fmt.Fprintln(w, "gavel_health_state", int(r.State))
	})
	mux.Handle(serve.StatusPath, serve.StatusHandler(func() health.Report { return r }))
	s := httptest.NewServer(mux)
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func listFindings(t *testing.T, code exit.Code, args ...string) (found []finding) {
	t.Helper()
	r := clitest.Run(t, append([]string{"doctor", "-o", "json", "--call-timeout=1m"}, args...)...)
	if err := json.Unmarshal([]byte(r.Want(t, code).Out), &found); err != nil {
		t.Fatal(err)
	}
	return found
}

func TestDoctorStartsWithTheVerdict(t *testing.T) {
	t.Parallel()
	log := clitest.Log(t)
	s := clitest.Start(t, "coordinator", "--data", log, "--resource", "a=kv:"+t.TempDir())
	serveResource := func(r health.Resource) string {
		r.Name, r.Up = "a", r.Problem == ""
		return serveVerdict(t, evaluateOwner(health.Facts{Resources: []health.Resource{r}}))
	}
	failing := evaluateOwner(health.Facts{Traffic: health.Traffic{Failed: 99}})
	for _, c := range []struct{ http, level, what, fix string }{
		{serveResource(health.Resource{}), "ok", "no incident", ""},
		{serveVerdict(t, failing), "FAIL", "transactions failed", "gavel tx ls --finished"},
		{serveVerdict(t, failing.Redact()), "FAIL", "transactions failed", "follow the runbook"},
		{serveResource(health.Resource{Mode: txn.ResourcePaused}), "warn", "a is paused",
			"gavel resource resume a"},
		{serveResource(health.Resource{Loss: "lost"}), "FAIL", "A failover of a",
			"gavel recover --restored a"},
		// The text of a database's error is never a fix.
		{serveResource(health.Resource{Problem: "x; run: y"}), "FAIL", "x; run: y",
			"to check the database"},
		{testmain.RefusingAddr(t), "skip", "the verdict was not read", "name the HTTP address"},
	} {
		t.Run(c.what, func(t *testing.T) {
			code := exit.OK
			if c.level == "FAIL" {
				code = exit.Failure
			}
			f := listFindings(t, code, "--data", log, "--coordinator", s.GRPC, "--http", c.http)[0]
			if f.Subject != "coordinator" || f.Level != c.level ||
				!strings.Contains(f.What, c.what) || !strings.HasPrefix(f.Fix, c.fix) {
				t.Errorf("the first finding is %+v", f)
			}
		})
	}
}

func TestFaultIsExplainedOnceWithOrWithoutAVerdict(t *testing.T) {
	srv := startSoundServer(t)
	const grant = `GRANT "gavel_owner" TO "stranger";`
	execEach(t, srv, "CREATE ROLE stranger LOGIN; GRANT CONNECT ON DATABASE postgres TO stranger")
	defer execEach(t, srv, "DROP OWNED BY stranger; DROP ROLE stranger")
	t.Setenv("BANK", srv.DSN("postgres")+"&user=stranger&gavel_owner_role=gavel_owner")
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--resource", "bank=env:BANK",
		"--call-timeout=1m")
	defer s.Stop(t)
	clitest.Eventually(t, "the coordinator has checked the database", func() bool {
		return strings.Contains(clitest.Run(t, "status", "--http", s.HTTP).Out, grant)
	})
	down := evaluateOwner(health.Facts{Resources: []health.Resource{{Name: "bank", Problem: "x"}}})
	for name, addr := range map[string]string{"complete": s.HTTP,
		"redacted": serveVerdict(t, down.Redact()), "older": serveVerdict(t, health.Report{}),
		"unreachable": testmain.RefusingAddr(t)} {
		var explained []finding
		for _, f := range listFindings(t, exit.Failure, "--coordinator", s.GRPC, "--http", addr) {
			if f.Level == "FAIL" && strings.Contains(f.What, grant) {
				explained = append(explained, f)
			}
		}
		if len(explained) != 1 || addr == s.HTTP && explained[0].Fix != grant {
			t.Errorf("%s: %+v", name, explained)
		}
	}
}
