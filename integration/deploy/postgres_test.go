//go:build soak

package deploy

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// checkLogInPostgres runs the boxes on real databases: without any volume they survive their owner,
// and a log that is lost is not replaced by an empty one.
func checkLogInPostgres(t *testing.T, all []box) {
	log := testdb.StartPostgres(t, pghost.Config{Name: "log"})
	banks := testdb.StartPostgres(t, pghost.Config{Name: "banks"})
	env := map[string]string{}
	for variable, s := range map[string]*pghost.Server{
		"LOG_URL": log, "BANK_A": banks, "BANK_B": banks,
	} {
		env[variable] = s.DSN(testdb.NewDatabase(t, s))
	}
	surviveWithoutVolumes(t, all, env)
}

func surviveWithoutVolumes(t *testing.T, all []box, env map[string]string) {
	for i, b := range all {
		if all[i].env = env; len(b.volumes) > 0 {
			t.Errorf("%s has the volumes %v", b.host, b.volumes)
		}
	}
	coordinators, makers := of(all, box.isCoordinator), of(all, box.runsOnce)
	if len(coordinators) != 3 || len(makers) == 0 {
		t.Fatalf("want three coordinators and what makes the log, got %+v", all)
	}
	s := newSite(t, all)
	setUp := exec.CommandContext(t.Context(), s.programs["gavel"], "init", "witness", "--apply",
		"--resource=bank_a=env:BANK_A", "--resource=bank_b=env:BANK_B")
	setUp.Env = append(os.Environ(), "BANK_A="+env["BANK_A"], "BANK_B="+env["BANK_B"])
	testproc.MustRun(t, setUp)
	running := s.startCoordinators(all)
	begin := s.client(coordinators)
	begin()
	running[s.owner(coordinators)].Kill()
	begin()
	env["LOG_URL"] += "&gavel_log=lost"
	err := s.finish(t.Context(), makers[0])
	if err == nil || !strings.HasSuffix(err.Error(), " 4") {
		t.Errorf("an empty log in place of the lost one is not refused: %v", err)
	}
}
