//go:build integration || soak

package system

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

func TestMissingLogRefusesNewWork(t *testing.T) {
	t.Parallel()
	r, _ := newBank(t)
	dir := r.Log
	c := openCoordinator(t, r, withStore(t, t.TempDir()))
	awaitAdmission(t, c, "kv")
	var segments []string
	testmain.Await(t, "the log has created its files", func() bool {
		_, err := os.Stat(filepath.Join(dir, "snap.reserve"))
		segments, _ = filepath.Glob(filepath.Join(dir, "log-*.seg"))
		return err == nil && len(segments) == 2
	})
	aside := filepath.Join(t.TempDir(), "aside")
	for _, path := range append(segments, dir) {
		must(t, os.Rename(path, aside))
		err := awaitRefusal(t, c, "kv", "is missing")
		_, lockErr := c.AcquireLock(t.Context(), txn.LockRequest{Name: "job"})
		if txn.ReasonOf(err) != txn.ReasonLogUnreachable || c.LogMissing() == nil ||
			txn.ReasonOf(lockErr) != txn.ReasonLogUnreachable {
			t.Errorf("without %s: %v, %v, %v", path, err, lockErr, c.LogMissing())
		}
		must(t, os.Rename(aside, path))
		awaitAdmission(t, c, "kv")
	}

	running, err := c.Begin(t.Context(), txn.BeginRequest{Timeout: testmain.Timeout})
	must(t, err)
	must(t, errors.Join(os.Rename(dir, aside), os.CopyFS(dir, os.DirFS(aside))))
	_ = awaitRefusal(t, c, "kv", "were replaced")
	must(t, errors.Join(os.RemoveAll(dir), os.RemoveAll(aside)))
	_ = awaitRefusal(t, c, "kv", "is missing")
	// A running transaction can continue.
	_, err = c.Begin(t.Context(), txn.BeginRequest{ID: running.ID, Resources: []string{"kv"}})
	must(t, err)
}
