package coordinator

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/node"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

func TestSyncCheckReportsWhyTheLoopGaveNoAnswer(t *testing.T) {
	t.Parallel()
	const dir, segment = "log", 1 << 20
	fs := vfs.NewMem()
	err := txlog.Init(fs, dir, txn.LogID(7), txlog.InitOptions{SegmentSize: segment})
	if err != nil {
		t.Fatal(err)
	}
	c, err := coordinator.Open(t.Context(), coordinator.Config{Dir: dir, FS: fs,
		SegmentSize: segment, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	_, cause := c.Unsynced(t.Context())
	if cause == nil {
		t.Fatal("a closed coordinator has answered")
	}
	checks := new(process).logChecks(t.Context(), &node.Owner{Coordinator: c})
	want := serve.Check{Name: "sync", Required: true, Detail: cause.Error()}
	if !slices.Contains(checks, want) {
		t.Errorf("the checks are %+v, want %+v among them", checks, want)
	}
}
