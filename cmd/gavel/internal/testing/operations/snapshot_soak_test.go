//go:build soak

package operations_test

import (
	"sync"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/snapshot"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// TestRestorePointAcrossATakeover: a slow delegate blocks the command until the owner is killed.
func TestRestorePointAcrossATakeover(t *testing.T) {
	t.Parallel()
	r := newRestoreRig(t, rig.LogInPostgres, 2)
	load := r.startLoad()
	finishDelegate := r.startSlowDelegate()
	owner, err := r.AwaitOwner(t.Context())
	rig.Must(t, err)
	var result clitest.Result
	var command sync.WaitGroup
	command.Go(func() { result = clitest.Run(t, r.pointArgs()...) })
	defer command.Wait()
	rig.Must(t, r.Ledger.AwaitCommits(t.Context(), 50))
	owner.Kill()
	command.Wait()
	point := r.awaitArchived(result)
	if err := finishDelegate(); err == nil {
		t.Error("the delegate has committed, although the new owner has aborted it")
	}
	load.Stop()
	r.restore(point)
}

func TestRestoreKeepsTheLosslessDeclaration(t *testing.T) {
	t.Parallel()
	r := newRestoreRig(t, rig.LogInPostgres, 1)
	declare := func(flag string) snapshot.RestorePoint {
		clitest.Run(t, "log", "accept", "--config", r.SettingsFile, flag).Want(t, exit.OK)
		return r.awaitArchived(clitest.Run(t, r.pointArgs()...))
	}
	undeclared, declared := declare("--lossless=false"), declare("--lossless")
	r.restore(declared)
	clitest.Run(t, "log", "stat", r.newLog).Want(t, exit.OK, "are declared lossless")
	r.restore(undeclared)
	clitest.Run(t, "log", "stat", r.newLog).Want(t, exit.OK, "are not declared")

	rebuild := undeclared.Restore.Commands[1]
	r.paste(rebuild, r.Log).Want(t, exit.Usage, "gavel_log=NAME")
	noted := r.paste(rebuild, r.Log+"&gavel_log=other").Want(t, exit.OK)
	clitest.Paste(t, noted.Err, "gavel log accept").Want(t, exit.OK, "are declared lossless")
}

// A reused log would report the transactions between the two restores as committed.
func TestSecondRestoreToAPointGetsANewLog(t *testing.T) {
	t.Parallel()
	r := newRestoreRig(t, rig.LogInDirectory, 1)
	point := r.awaitArchived(clitest.Run(t, r.pointArgs()...))
	r.restore(point)
	first, second := r.newLog, time.Now().Unix()
	clitest.Eventually(t, "the next second", func() bool { return time.Now().Unix() > second })
	if r.restore(point); r.newLog == first {
		t.Errorf("both restores use the log %s", first)
	}
}

func TestEveryRestorePointIsConsistent(t *testing.T) {
	t.Parallel()
	r := newRestoreRig(t, rig.LogInDirectory, 1)
	loads := []*rig.Load{r.startLoad(), r.startLoad(), r.startLoad()}
	var points []snapshot.RestorePoint
	for range 6 {
		points = append(points, r.awaitArchived(clitest.Run(t, r.pointArgs()...)))
	}
	for _, load := range loads {
		load.Stop()
	}
	for _, point := range points {
		r.restore(point)
	}
}
