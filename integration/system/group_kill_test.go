//go:build integration || soak

package system

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/apphost"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

func TestKillsAroundTheDecision(t *testing.T) {
	t.Parallel()
	r, _ := startGroupCoordinator(t, []string{"bank_b"})
	for victim, at := range map[string]stop{"application": {"coordinator", 2, false},
		"coordinator": {"coordinator", 2, true}, "bank_b": {"bank_a", 3, false}} {
		if !killAt(t, r, victim, at) {
			t.Errorf("the group has not reached %v", at)
		}
	}
}

// killAt runs a group, kills a party at a stop, and audits the members. It reports whether the
// group has come to that stop.
func killAt(t *testing.T, r *rig.Rig, victim string, at stop) bool {
	t.Helper()
	coordinator := r.Coordinators[0]
	ctx, cancel := context.WithTimeout(t.Context(), groupTimeout)
	defer cancel()
	app, err := apphost.Start(ctx, appConfig{coordinator.GRPC,
		[2]string{r.Databases[0].AppURL(), r.Databases[1].AppURL()}},
		filepath.Join(t.TempDir(), "app.log"))
	must(t, err)
	defer app.Kill()
	var answers map[string]string
	var runErr error
	var running sync.WaitGroup
	running.Go(func() { answers, runErr = apphost.Call[map[string]string](ctx, app, "run", at) })
	hasStopped, err := apphost.Call[bool](ctx, app, "await", nil)
	must(t, err)
	switch i := slices.Index(bankNames[:], victim); {
	case !hasStopped:
	case victim == "application":
		app.Kill()
	case i >= 0:
		r.Databases[i].Server().Kill()
		must(t, r.Databases[i].Server().Restart(ctx))
	default:
		must(t, coordinator.Restart(ctx))
		coordinator.Current().AwaitResources(t, r.Names()...)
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
	awaitLedgerUnlocked(t, r)
	auditMembers(t, r, fmt.Sprintf("%s killed %v", victim, at), answers)
	coordinator.Current().AwaitResources(t, r.Names()...)
	return hasStopped
}

// expireUndecided stands for the timeout of the transactions of an application that has died.
func expireUndecided(t *testing.T, coordinator *rig.Process) {
	t.Helper()
	conn := dialPatiently(t, coordinator)
	testmain.Await(t, "all transactions have ended", func() bool {
		open, err := conn.List(t.Context(), txn.ListRequest{})
		for _, r := range open {
			// A decided one refuses it.
			_, _ = conn.Rollback(t.Context(), r.ID, "its application has died")
		}
		return err == nil && len(open) == 0
	})
}

func auditMembers(t *testing.T, r *rig.Rig, what string, answers map[string]string) {
	t.Helper()
	var ledgers [2][]string
	for i, s := range r.Databases {
		ledgers[i] = rig.Value[[]string](t, s, `SELECT array(SELECT member FROM ledger ORDER BY 1)`)
		execSQL(t, s, `DELETE FROM ledger`)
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
