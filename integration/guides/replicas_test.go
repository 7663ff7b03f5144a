//go:build integration || soak

package guides

import (
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// TestReplicasSurviveKillsInTurn follows the guide to replicas, and kills each replica once.
func TestReplicasSurviveKillsInTurn(t *testing.T) {
	t.Parallel()
	r := newReader(t)
	r.env["LOG_ADMIN"] = r.startPostgres("A", nil).TCPDSN("gavel")
	r.startPostgres("B", nil)
	r.run("{{replicas.md: gavel init}} --timeout 1m" + listenFlags)
	// The replicas publish their addresses in the log.
	delete(r.env, "GAVEL_ADDR")
	delete(r.env, "GAVEL_URL")
	for variable, key := range map[string]string{
		"GAVEL_LOG": "data", "COORD_A": "bank_a", "COORD_B": "bank_b"} {
		r.env[variable] = strings.Split(r.run("grep '^ *"+key+`: "' `+settingsFile), `"`)[1]
	}
	r.expectExcerpts("examples/replicas/main.go",
		"{{replicas.md: postgres.New}}", "{{replicas.md: replica.Open}}")
	r.run("{{replicas.md: go build}}")

	const (
		start, list = "{{replicas.md: LISTEN=}}", "{{replicas.md: gavel tx ls}}"
		committed   = "committed; owner"
	)
	awaitProgress := func(p *testproc.Process) {
		want := strings.Count(p.Output(), committed) + 2
		r.must(p.Await("commits",
			func() bool { return strings.Count(p.Output(), committed) >= want }))
	}
	replicas := []*testproc.Process{
		r.start(start, strings.TrimSuffix(r.expand("{{replicas.md: owner: true}}"), "…"))}
	for i := 1; i < 6; i++ {
		if i >= 3 {
			replicas[i-3].Stop(t.Context(), syscall.SIGKILL)
			awaitProgress(replicas[i-2])
			awaitProgress(replicas[i-1])
		}
		replicas = append(replicas, r.start(start, committed))
		awaitProgress(replicas[i])
	}
	r.run(list)
	for _, p := range replicas[3:] {
		p.Terminate(t, syscall.SIGTERM)
	}
	r.run("{{replicas.md: a + b}}", "{{replicas.md: 1000000}}\n")

	owners, acknowledged := 0, 0
	for _, p := range replicas {
		owners += strings.Count(p.Output(), "coordinator opened")
		acknowledged += strings.Count(p.Output(), committed)
	}
	// The first owner is killed, and later its successor.
	if owners < 3 {
		t.Errorf("the log has had %d owners, want at least 3", owners)
	}
	moved := strings.TrimSpace(r.run(formatPSQL("BANK_B", "SELECT bal FROM acct")))
	if n, err := strconv.Atoi(moved); err != nil || n < acknowledged {
		t.Errorf("bob has %s after %d acknowledged transfers", moved, acknowledged)
	}
	testmain.Await(t, "the command reports a vacant log", func() bool {
		code, output := testproc.Run(t, r.newCommand(list))
		return code != 0 && strings.Contains(output, "no replica owns the log")
	})
}
