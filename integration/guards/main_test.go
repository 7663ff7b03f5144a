//go:build integration || soak

package guards

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/kv"
	"github.com/gavel-tx/gavel/txn"
)

func TestMain(m *testing.M) { testmain.Run(m, testdb.QuietDriver()) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openCoordinator(t *testing.T, dir string, r ...coordinator.Resource) *coordinator.Coordinator {
	t.Helper()
	c, err := coordinator.Open(t.Context(), coordinator.Config{Dir: dir, Resources: r,
		SegmentSize: testdb.SegmentSize, SweepEvery: 250 * time.Millisecond,
		CallTimeout: testmain.Timeout, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	return c
}

func openStore(t *testing.T, dir string) coordinator.Resource {
	t.Helper()
	store, err := kv.Open(kv.Config{Dir: dir})
	must(t, err)
	t.Cleanup(func() { must(t, store.Close()) })
	return coordinator.Resource{Name: "kv", Manager: store}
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
