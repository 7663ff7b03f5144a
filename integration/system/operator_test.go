//go:build integration || soak

package system

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestOperatorsSeeALoss that a coordinator finds at its start, also after that one has stopped.
func TestOperatorsSeeALoss(t *testing.T) {
	t.Parallel()
	r, a, b, start := newBanksWithStandby(t)
	n := start()
	cutReplication(t, a)
	last := n.runTransfers(t).String()
	// The lock's records follow the last END, and make it durable.
	must(t, n.writeLocked(t, "flush", b))
	n.kill()
	failOver(t, a)

	wantFailure := func(args []string, parts ...string) {
		t.Helper()
		got := runGavel(t, args...)
		if wantText(t, args[0], got.joinLines(), parts...); got.code == 0 {
			t.Errorf("%v has succeeded: %s", args, got.out)
		}
	}
	const repair = "gavel recover --restored a"

	running := startCoordinator(t, r)
	awaitMetric(t, running, "gavel_resource_loss", a, 1)
	wantFailure([]string{"doctor", "--coordinator", running.GRPC, "--http", running.HTTP,
		"--call-timeout=1m"}, lossText, last, repair)
	for _, page := range []string{"/console/", "/console/resources"} {
		wantText(t, page, running.Current().Get(t, page), lossText, last, "#gavelcommitslost")
	}

	must(t, running.Stop(t.Context()))
	wantFailure([]string{"doctor", "--data", r.Log}, lossText, last, repair)
	recovery := append([]string{"recover", "--data", r.Log}, listResourceFlags(r)...)
	wantFailure(recovery, lossText, last)
	wantFailure(append(recovery, "--restored", "a"), "a lacks 20 transactions", last)
}

func TestOperatorsSeeAnotherLog(t *testing.T) {
	t.Parallel()
	r, a, _ := newBanks(t)
	v := newVolume(t, r)
	running := startCoordinator(t, r, "--sweep", "50ms")
	other := startNode(t, r, v.mount)
	awaitMetric(t, running, "gavel_resource_other_logs", a, 1)
	says := "another log works at a (" + v.log.String() + ")"
	out := runDoctor(t, "--coordinator", running.GRPC, "--http", running.HTTP)
	wantText(t, "doctor", out, says, "use one coordinator")
	for _, page := range []string{"/console/", "/console/resources"} {
		wantText(t, page, running.Current().Get(t, page), says, "#gavelotherlog")
	}
	// Embedded coordinators have no address, so the databases are asked.
	out = runDoctor(t, listResourceFlags(r)...)
	wantText(t, "doctor", out, v.log.String(), "share no locks")

	other.kill()
	awaitMetric(t, running, "gavel_resource_other_logs", a, 0)
}

func TestDoctorFindsOlderFunctionsForLocks(t *testing.T) {
	t.Parallel()
	r, a := newBank(t)
	const says = "the functions for locks are those of an older version"
	wantWarning := func(want bool) {
		t.Helper()
		out := runDoctor(t, listResourceFlags(r)...)
		if strings.Contains(out, says) != want {
			t.Errorf("want a warning: %v, and doctor says %s", want, out)
		}
	}
	wantWarning(false)
	execSQL(t, a, "DROP FUNCTION gavel.refuse_other_log")
	wantWarning(true)
}

func runDoctor(t *testing.T, flags ...string) string {
	t.Helper()
	return runGavel(t, append([]string{"doctor", "--call-timeout=1m"}, flags...)...).
		joinLines()
}

func listResourceFlags(r *rig.Rig) (flags []string) {
	for _, d := range r.Databases {
		flags = append(flags, "--resource", d.Name+"="+d.ResourceURL())
	}
	return flags
}

func awaitMetric(t *testing.T, p *rig.Process, name string, d *rig.Database, value int) {
	t.Helper()
	line := fmt.Sprintf("%s{resource=%q} %d\n", name, d.Name, value)
	testmain.Await(t, line, func() bool {
		return strings.Contains(p.Current().Get(t, "/metrics"), line)
	})
}
