//go:build soak

package cluster_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/integration/crash"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// upgrade stops the coordinator in order, and starts another build of it.
func (n *node) upgrade(t *testing.T) {
	t.Helper()
	n.proc.Stop(t.Context(), syscall.SIGTERM)
	if code := n.proc.State().ExitCode(); code != 0 {
		t.Errorf("the old coordinator ended with code %d", code)
	}
	n.program = strings.TrimSuffix(n.program, next) + next
	if err := n.start(); err != nil {
		t.Fatal(err)
	}
	// This is what systemd and Kubernetes wait for before they go on.
	testmain.Await(t, "the new coordinator is ready", func() bool { return n.asks("/readyz") })
	text, _ := n.get("/metrics", time.Minute)
	if !strings.Contains(text, `version="`+next+`"`) {
		t.Error("the new coordinator is not the other build")
	}
}

// upgradeAll upgrades one coordinator after the other while transfers run, all of which commit. The
// client of one more transaction has died, so the first owner of the log waits for all of --drain.
func (b *bank) upgradeAll(t *testing.T) {
	t.Helper()
	b.mustCommit = true
	b.round(t, "an upgrade", func() (func() error, error) {
		_, err := b.conn.Begin(t.Context(), txn.BeginRequest{Resources: []string{"bank_a"}})
		if err != nil {
			return nil, err
		}
		for _, n := range b.nodes {
			n.upgrade(t)
			b.progress(t, "after the upgrade of "+n.ip)
		}
		return func() error { return nil }, nil
	}, func() {})
}

// TestUpgradeOfSharedLog: three coordinators share a log, and each is replaced by another build.
// The order is that of their names, as in Kubernetes, whichever owns the log.
func TestUpgradeOfSharedLog(t *testing.T) { openBank(t).upgradeAll(t) }

// TestUpgradeOfSingleCoordinator: as above, for one coordinator with its log in a directory.
func TestUpgradeOfSingleCoordinator(t *testing.T) {
	n := &node{machine: here(), dir: t.TempDir(), program: shared.nodes[0].program, bank: "single"}
	for _, srv := range shared.banks {
		testdb.CreateDatabase(t, srv, n.bank, crash.SchemaSQL())
	}
	log := filepath.Join(n.dir, "gavel")
	n.args = []string{"--data", log}
	made, err := exec.CommandContext(t.Context(), n.program, "log", "init", log).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, made)
	}
	if err := n.start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.proc.Kill() })
	openBankOf(t, n).upgradeAll(t)
}
