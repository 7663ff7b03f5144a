//go:build integration || soak

package system

import (
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/kv"
	"github.com/gavel-tx/gavel/txn"
)

// These helpers are for tests in which a condition no longer holds that the coordinator has checked
// at its start. The coordinator must then refuse new work.

func openCoordinator(t *testing.T, r *rig.Rig, edits ...configEdit) *coordinator.Coordinator {
	t.Helper()
	n := openNode(t, r, append(edits, func(cfg *coordinator.Config) {
		cfg.SweepEvery, cfg.Grace = 250*time.Millisecond, 0
	})...)
	closeOnCleanup(t, n)
	return n.Coordinator
}

// withStore adds the resource kv.
func withStore(t *testing.T, dir string) configEdit {
	t.Helper()
	store, err := kv.Open(kv.Config{Dir: dir})
	must(t, err)
	closeOnCleanup(t, store)
	return func(cfg *coordinator.Config) {
		cfg.Resources = append(cfg.Resources, coordinator.Resource{Name: "kv", Manager: store})
	}
}

// tryBegin begins a transaction, and discards it.
func tryBegin(t *testing.T, c *coordinator.Coordinator, resource string) error {
	t.Helper()
	b, err := c.Begin(t.Context(), txn.BeginRequest{Resources: []string{resource}})
	if err == nil {
		_, err = c.Unused(t.Context(), b.ID)
	}
	return err
}

func awaitAdmission(t *testing.T, c *coordinator.Coordinator, resource string) {
	t.Helper()
	testmain.Await(t, resource+" is admitted", func() bool {
		return tryBegin(t, c, resource) == nil
	})
}

func awaitRefusal(t *testing.T, c *coordinator.Coordinator, resource, says string) (err error) {
	t.Helper()
	testmain.Await(t, resource+" is refused", func() bool {
		err = tryBegin(t, c, resource)
		return txn.ReasonOf(err) != "" && strings.Contains(err.Error(), says)
	})
	return err
}
