package coordinator

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/node"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// TestAFullDiskMakesItUnready: a coordinator that refuses every new transaction is not ready, and
// says why. It is ready again when there is room.
func TestAFullDiskMakesItUnready(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const dir, segment = "log", 1 << 20
		fs := vfs.NewMem()
		options := txlog.InitOptions{SegmentSize: segment}
		if err := txlog.Init(fs, dir, txn.LogID(7), options); err != nil {
			t.Fatal(err)
		}
		fs.SetCapacity(fs.Used())
		c, err := coordinator.Open(t.Context(), coordinator.Config{Dir: dir, FS: fs,
			SegmentSize: segment, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		n := &process{settings: settings.Coordinator{Data: "/var/lib/gavel"}}
		n.frontend.active.Store(&node.Owner{Coordinator: c})
		synctest.Wait()
		checks := n.readinessChecks(t.Context())
		if said := fmt.Sprint(checks); serve.ChecksPassed(checks) ||
			!strings.Contains(said, "free space on the disk of /var/lib/gavel") {
			t.Errorf("the disk is full: %s", said)
		}
		n.frontend.logChecks = n.logChecks
		notices, err := n.frontend.Notices(t.Context())
		if err != nil || len(notices) != 1 || !strings.HasPrefix(notices[0], "disk: the log's ") {
			t.Errorf("operators are told %q, %v", notices, err)
		}
		fs.SetCapacity(1 << 30)
		time.Sleep(time.Minute) // of virtual time
		if checks := n.readinessChecks(t.Context()); !serve.ChecksPassed(checks) {
			t.Errorf("there is room: %+v", checks)
		}
	})
}
