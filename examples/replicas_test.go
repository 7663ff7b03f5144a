//go:build soak

package examples

import (
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// TestReplicasSurviveKillsInTurn follows the guide to replicas, and kills each replica once.
func TestReplicasSurviveKillsInTurn(t *testing.T) {
	r := newSetupReader(t, "")
	r.addPostgres("A")
	r.addPostgres("B")
	r.env = append(r.env, "LOG_ADMIN="+r.servers[0].TCPDSN("gavel"))
	blocks := r.readBlocks("guides/replicas.md", 5, r.ports...)
	build, start, list, count := blocks[1], blocks[2], blocks[3], blocks[4]
	r.apply = blocks[0]
	r.applyAndRestart()
	r.exportSetting("GAVEL_LOG", "data")
	r.exportSetting("COORD_A", "bank_a")
	r.exportSetting("COORD_B", "bank_b")
	r.shell(build, 0, "")

	const committed = "committed; owner"
	var replicas []*testproc.Process
	awaitProgress := func(p *testproc.Process) {
		r.awaitPrinted(p, committed, strings.Count(p.Output(), committed)+2)
	}
	for i := range 6 {
		if i >= 3 {
			replicas[i-3].Stop(t.Context(), syscall.SIGKILL)
			awaitProgress(replicas[i-2])
			awaitProgress(replicas[i-1])
		}
		replicas = append(replicas, r.startCommand(start))
		awaitProgress(replicas[i])
	}
	r.shell(list, 0, "")
	for _, p := range replicas[3:] {
		p.Terminate(t, syscall.SIGTERM)
	}
	r.shell(count, 0, "1000000\n")

	owners, acknowledged := 0, 0
	for _, p := range replicas {
		owners += strings.Count(p.Output(), "coordinator opened")
		acknowledged += strings.Count(p.Output(), committed)
	}
	// The first owner is killed, and later its successor.
	if owners < 3 {
		t.Errorf("the log has had %d owners, want at least 3", owners)
	}
	moved := strings.TrimSpace(r.shell(`psql "$BANK_B" -Atc 'SELECT bal FROM acct'`, 0, ""))
	if n, err := strconv.Atoi(moved); err != nil || n < acknowledged {
		t.Errorf("bob has %s after %d acknowledged transfers", moved, acknowledged)
	}
	r.awaitOutput(strings.TrimSpace(list)+" > list.txt 2>&1 || cat list.txt",
		"no replica owns the log")
}
