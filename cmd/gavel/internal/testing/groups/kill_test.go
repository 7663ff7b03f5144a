//go:build integration || soak

package groups

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/testutil/apphost"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

func TestKillsAroundTheDecision(t *testing.T) {
	coordinator := startCoordinator(t)
	for victim, at := range map[string]stop{"application": {"coordinator", 2, false},
		"coordinator": {"coordinator", 2, true}, "bank_b": {"bank_a", 3, false}} {
		if !killAt(t, coordinator, victim, at) {
			t.Errorf("the group has not reached %v", at)
		}
	}
}

// killAt runs a group, kills a party at a stop, and audits the members. It reports whether the
// group has come to that stop.
func killAt(t *testing.T, coordinator *child.Process, victim string, at stop) bool {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	app, err := apphost.Start(ctx, appConfig{coordinator.GRPC,
		[2]string{servers[0].DSN("postgres"), servers[1].DSN("postgres")}},
		filepath.Join(t.TempDir(), "app.log"))
	must(t, err)
	defer app.Kill()
	var answers map[string]string
	var runErr error
	var running sync.WaitGroup
	running.Go(func() { answers, runErr = apphost.Call[map[string]string](ctx, app, "run", at) })
	hasStopped, err := apphost.Call[bool](ctx, app, "await", nil)
	must(t, err)
	switch i := slices.Index(names[:], victim); {
	case !hasStopped:
	case victim == "application":
		app.Kill()
	case i >= 0:
		servers[i].Kill()
		must(t, servers[i].Restart(ctx))
	default:
		coordinator.Kill()
		must(t, coordinator.Launch(ctx))
	}
	if !app.Ended() {
		_, err = apphost.Call[any](ctx, app, "resume", nil)
		must(t, err)
	}
	running.Wait()
	if !app.Ended() && (runErr != nil || len(answers) != members) {
		t.Fatalf("%s killed %v: %v, %v\n%s", victim, at, answers, runErr, app.Tail())
	}
	app.Kill()
	expireUndecided(t, coordinator)
	audit(t, fmt.Sprintf("%s killed %v", victim, at), answers)
	must(t, coordinator.Ready(ctx))
	return hasStopped
}

// expireUndecided stands for the timeout of the transactions of an application that has died.
func expireUndecided(t *testing.T, coordinator *child.Process) {
	t.Helper()
	conn := dial(t, coordinator)
	testmain.Await(t, "all transactions have ended", func() bool {
		open, err := conn.List(t.Context(), txn.ListRequest{})
		for _, r := range open {
			// A decided one refuses it.
			_, _ = conn.Rollback(t.Context(), r.ID, "its application has died")
		}
		return err == nil && len(open) == 0
	})
	awaitNonePrepared(t)
}

func audit(t *testing.T, what string, answers map[string]string) {
	t.Helper()
	var ledgers [2][]string
	for i, s := range servers {
		ledgers[i] = scan[[]string](t, s, `SELECT array(SELECT member FROM ledger ORDER BY 1)`)
		testdb.Exec(t, s, "postgres", `DELETE FROM ledger`)
	}
	if !slices.Equal(ledgers[0], ledgers[1]) {
		t.Errorf("%s: half a member: %v", what, ledgers)
	}
	for n := range members {
		name := fmt.Sprint("m", n)
		happened := map[bool]string{true: "committed", false: "rolled back"}[slices.Contains(
			ledgers[0], name)]
		if answer, ok := answers[name]; ok && answer != happened ||
			n >= firstFaulty && happened == "committed" {
			t.Errorf("%s: %s is %s, and was told %q", what, name, happened, answer)
		}
	}
	t.Logf("%s: %v committed", what, ledgers[0])
}
