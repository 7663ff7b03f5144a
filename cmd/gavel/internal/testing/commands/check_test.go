package commands_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestRunningCoordinator: the names of the metrics are those of the program.
func TestRunningCoordinator(t *testing.T) {
	t.Parallel()
	s := clitest.Start(t, "coordinator", "--data", clitest.Log(t), "--resource",
		"bank=kv:"+t.TempDir(), "--sweep", "20ms")
	clitest.Eventually(t, "all is well", func() bool {
		r := clitest.Run(t, "status", "check", "--http", s.HTTP)
		return r.Code == exit.OK && strings.HasPrefix(r.Out, "GAVEL OK - ") &&
			strings.Contains(r.Out, "'up_bank'=1.0 'age_bank'=0.0s;30;300")
	})
	clitest.Run(t, "status", "check", "--http", s.HTTP, "-o", "prometheus").Want(t, exit.OK,
		`gavel_check_status{check="owner",resource=""} 0`,
		`gavel_check_value{check="up",resource="bank"} 1`)
}

// shown are the metrics of a coordinator with one resource.
type shown struct{ owner, room, heuristic, up, age, used int }

func (m shown) serve(t *testing.T, state string) string {
	return serveMetrics(t, state, fmt.Sprintf(`gavel_log_owner %d
gavel_log_room %d
gavel_heuristic_open %d
gavel_resource_up{resource="a"} %d
gavel_in_doubt_oldest_age_seconds{resource="a"} %d
gavel_resource_prepared{resource="a"} %d
gavel_resource_prepared_limit{resource="a"} 100
`, m.owner, m.room, m.heuristic, m.up, m.age, m.used))
}

// serveMetrics imitates a coordinator whose verdict has only a state.
func serveMetrics(t *testing.T, state, metrics string) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/statusz" {
			fmt.Fprintf(w, `{"state": %q, "role": "owner"}`, state)
		} else {
			fmt.Fprint(w, metrics)
		}
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// TestFormats: each fault has its status, and each format its exit codes.
func TestFormats(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		m            shown
		nagios, json exit.Code
		said         string
	}{
		"well":           {shown{1, 1, 0, 1, 29, 79}, 0, 0, "GAVEL OK - the coordinator at "},
		"standby":        {shown{0, 1, 0, 1, 0, 0}, 2, 3, "this coordinator is a standby"},
		"disk full":      {shown{1, 0, 0, 1, 0, 0}, 2, 1, "new transactions are refused |"},
		"heuristic":      {shown{1, 1, 2, 1, 0, 0}, 2, 1, "that need an operator: 2"},
		"database down":  {shown{1, 1, 0, 0, 0, 0}, 2, 1, "GAVEL CRITICAL - a does not answer |"},
		"old branch":     {shown{1, 1, 0, 1, 30, 0}, 1, 1, "at a is 30s old"},
		"ancient branch": {shown{1, 1, 0, 1, 300, 0}, 2, 1, "at a is 5m0s old"},
		"many in use":    {shown{1, 1, 0, 1, 0, 80}, 1, 1, "a uses 80% of its prepared"},
		"too many":       {shown{1, 1, 0, 1, 0, 95}, 2, 1, "'used_a'=95.0%;80;95"},
	} {
		t.Run(name, func(t *testing.T) {
			addr := c.m.serve(t, []string{"ok", "warning", "critical"}[c.nagios])
			r := clitest.Run(t, "status", "check", "--http", addr).Want(t, c.nagios, c.said)
			if strings.Count(r.Out, "\n") != 1 || r.Err != "" {
				t.Errorf("Nagios reads one line: %q, %q", r.Out, r.Err)
			}
			clitest.Run(t, "status", "check", "--http", addr, "-o", "prometheus").Want(t, exit.OK,
				fmt.Sprintf("} %d\n", c.nagios))
			r = clitest.Run(t, "status", "check", "--http", addr, "-o", "json").Want(t, c.json)
			var found []struct{ Check, Status, Text string }
			if err := json.Unmarshal([]byte(r.Out), &found); err != nil || found[0].Text == "" {
				t.Errorf("%v: %s", err, r.Out)
			}
		})
	}
}

func TestResultIsTheVerdictUnlessFlagsSetLimits(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		state, alert string
		up, age      int
		flags        []string
		want         exit.Code
	}{
		{"critical", "GavelResourceDown", 0, 0, nil, 2},
		{"unknown", "GavelHealthUnknown", 0, 0, nil, 3},
		{"warning", "GavelResourcePaused", 0, 400, nil, 1},
		{"critical", "GavelInDoubtOld", 1, 90, nil, 2},
		{"critical", "GavelInDoubtOld", 1, 90, []string{"--crit-age", "5m"}, 1},
		{"warning", "GavelInDoubtOld", 1, 40, []string{"--crit-age", "35s"}, 2},
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/statusz" {
				fmt.Fprintf(w, `{"state": %[1]q, "role": "owner", "incidents":
					[{"state": %[1]q, "alert": %q, "resources": ["a"]}]}`, c.state, c.alert)
				return
			}
			fmt.Fprintf(w, `gavel_log_owner 1
gavel_log_room 1
gavel_health_state 1
gavel_resource_up{resource="a"} %d
gavel_in_doubt_oldest_age_seconds{resource="a"} %d
`, c.up, c.age)
		}))
		t.Cleanup(s.Close)
		clitest.Run(t, append([]string{"status", "check", "--http", s.URL}, c.flags...)...).
			Want(t, c.want)
	}
}

func TestLossIsCritical(t *testing.T) {
	t.Parallel()
	addr := serveMetrics(t, "critical", `gavel_log_owner 1
gavel_log_room 1
gavel_resource_loss{resource="a"} 1
`)
	clitest.Run(t, "status", "check", "--http", addr).
		Want(t, 2, "a failover of a has lost commits")
}

// TestOwnerIsFound among several addresses, of which one does not answer, and by the variable of
// the other commands.
func TestOwnerIsFound(t *testing.T) {
	t.Parallel()
	gone := testmain.RefusingAddr(t)
	standby, owner := shown{0, 1, 0, 1, 0, 0}, shown{1, 1, 0, 1, 0, 0}
	clitest.Run(t, "status", "check", "--http",
		gone+","+standby.serve(t, "ok")+","+owner.serve(t, "ok")).
		Want(t, exit.OK)
	clitest.Run(t, "status", "check", "--http", gone).Want(t, 2, gone+": ", "connection refused")
}

// TestCheckUsage: a wrong command line is UNKNOWN for Nagios, and not CRITICAL.
func TestCheckUsage(t *testing.T) {
	t.Parallel()
	far := clitest.NonLoopbackAddr(t)
	for _, args := range [][]string{{"--warn-age", "x"}, {"--warn-age", "10m"}, {"--warn-used",
		"0"}, {"--http", "ftp://x"}, {"--wran-age", "1s"}, {"--http", far}} {
		clitest.Run(t, append([]string{"status", "check"}, args...)...).Want(t, 3, "error: ")
		clitest.Run(t, append([]string{"status", "check", "-o", "json"}, args...)...).Want(t,
			map[bool]exit.Code{true: exit.Refused, false: exit.Usage}[args[1] == far])
	}
}
