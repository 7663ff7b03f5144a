//go:build integration || soak

package edges

import (
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestOperatorsSeeALoss that a coordinator finds at its start, also after that one has stopped.
func TestOperatorsSeeALoss(t *testing.T) {
	p, dir := newPair(t), testdb.Log(t)
	n := p.start(t, func(cfg *coordinator.Config) { cfg.Dir, cfg.FS = dir, nil })
	p.cut(t)
	last := p.transfers(t, n).String()
	// The lock's records follow the last END, and make it durable.
	must(t, n.writeLocked(t, "flush", p.b))
	n.kill()
	p.failOver(t)
	banks := []*bank{p.a, p.b}
	wantFailure := func(args []string, banks []*bank, parts ...string) {
		t.Helper()
		code, out := runCommand(t.Context(), banks, args...)
		if wantText(t, args[0], out, parts...); code == 0 {
			t.Errorf("%v has succeeded: %s", args, out)
		}
	}
	const repair = "gavel recover --restored a"

	running := startProcess(t, dir, banks)
	running.awaitMetric(t, "gavel_resource_loss", p.a, 1)
	wantFailure([]string{"doctor", "--coordinator", running.GRPC, "--http", running.HTTP}, nil,
		lost, last, repair)
	for _, page := range []string{"/console/", "/console/resources"} {
		wantText(t, page, running.Get(t, page), lost, last, "#gavelcommitslost")
	}

	running.Stop(t.Context(), syscall.SIGTERM)
	t.Setenv("GAVEL_ADDR", testmain.RefusingAddr(t))
	wantFailure([]string{"doctor", "--data", dir}, nil, lost, last, repair)
	wantFailure([]string{"recover", "--log", dir}, banks, lost, last)
	wantFailure([]string{"recover", "--log", dir, "--restored", "a"}, banks,
		"a lacks 20 transactions", last)
}

func TestOperatorsSeeAnotherLog(t *testing.T) {
	a, _, both := twoBanks(t)
	running, v := startProcess(t, testdb.Log(t), both, "--sweep", "50ms"), newVolume(t)
	other := start(t, v, both)
	running.awaitMetric(t, "gavel_resource_other_logs", a, 1)
	says := "another log works at a (" + v.log.String() + ")"
	_, out := runCommand(t.Context(), nil, "doctor", "--coordinator", running.GRPC, "--http",
		running.HTTP)
	wantText(t, "doctor", out, says, "use one coordinator")
	for _, page := range []string{"/console/", "/console/resources"} {
		wantText(t, page, running.Get(t, page), says, "#gavelotherlog")
	}
	// Embedded coordinators have no address, so the databases are asked.
	_, out = runCommand(t.Context(), both, "doctor", "--coordinator", testmain.RefusingAddr(t))
	wantText(t, "doctor", out, v.log.String(), "share no locks")

	other.kill()
	running.awaitMetric(t, "gavel_resource_other_logs", a, 0)
}

func TestDoctorFindsOlderFunctionsForLocks(t *testing.T) {
	banks := []*bank{newBank(t, server, "a")}
	const says = "the functions for locks are those of an older version"
	wantWarning := func(want bool) {
		t.Helper()
		_, out := runCommand(t.Context(), banks, "doctor", "--coordinator",
			testmain.RefusingAddr(t))
		if strings.Contains(out, says) != want {
			t.Errorf("want a warning: %v, and doctor says %s", want, out)
		}
	}
	wantWarning(false)
	must(t, server.Exec(t.Context(), banks[0].database, "DROP FUNCTION gavel.refuse_other_log"))
	wantWarning(true)
}
