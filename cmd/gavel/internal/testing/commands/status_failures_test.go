package commands_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
)

func TestOnlyValidReportsReachTheVerdict(t *testing.T) {
	t.Parallel()
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--resource",
		"bank=kv:"+t.TempDir())
	const valid = `{"resource": "bank", "sqlstate": "42501", "count": 50}`
	for entries, want := range map[string]int{
		valid + `, {"resource": "<b>", "count": 900}`:           http.StatusOK,
		valid + strings.Repeat(","+valid, 64):                   http.StatusBadRequest,
		`{"resource": "bank", "sqlstate": "A<b>A", "count": 1}`: http.StatusBadRequest,
		`{"resource": "bank", "count": 1, "begun": 2}`:          http.StatusBadRequest,
		`{"resource": "bank", "count": -1}`:                     http.StatusBadRequest,
	} {
		c := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
		resp, err := c.Post("http://"+s.HTTP+web.Path+"ReportFailures", "application/json",
			strings.NewReader(`{"failures": [`+entries+`]}`))
		if err != nil {
			t.Fatal(err)
		}
		if resp.Body.Close(); resp.StatusCode != want {
			t.Errorf("%s: %s", entries, resp.Status)
		}
	}
	clitest.Run(t, "status", "--coordinator", s.GRPC, "--http", s.HTTP).Want(t, exit.Failure,
		"CRITICAL  100 % of the last 50 transactions failed",
		"bank, SQLSTATE 42501 (permission denied): 50 in")
}
