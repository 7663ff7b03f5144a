//go:build integration || soak

package isolation_test

import (
	"context"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// hookedExporter runs the stage's hook before an export.
type hookedExporter struct {
	participant.Exporter
	stage *stage
}

// OpenExporter implements participant.Isolator.
func (r heldResource) OpenExporter(
	ctx context.Context, level txn.SnapshotLevel,
) (participant.Exporter, error) {
	e, err := r.Resource.OpenExporter(ctx, level)
	if err == nil && r.name == "b" {
		e = hookedExporter{e, r.stage}
	}
	return e, err
}

// Export implements participant.Exporter.
func (e hookedExporter) Export(ctx context.Context) (participant.Export, error) {
	runOnce(&e.stage.betweenExports)
	return e.Exporter.Export(ctx)
}

func TestExportedSnapshotsKeepTheirLevel(t *testing.T) {
	for level, write := range map[client.Level]func(*play){
		client.Strict:       func(p *play) { p.commit(p.add("a.x")); p.commit(p.add("b.x")) },
		client.Serializable: func(p *play) { p.commit(p.add("a.x"), p.add("b.x")) },
	} {
		p := openStage(t).newPlay(t, "")
		p.betweenExports.Store(new(func() {
			testmain.Await(t, "the export at a", func() bool {
				return p.isTrue("a", `SELECT count(*) > 0 FROM pg_stat_activity
					WHERE datname = current_database() AND state = 'idle in transaction'`)
			})
			write(p)
		}))
		option := client.GlobalIsolation(level, p.dbs["a"], p.dbs["b"])
		wantConflict(t, p.attempt(t.Context(), []client.Option{option}, p.read("a.x"),
			p.read("b.x")), false)
		if p.wantSerialOrder(); p.betweenExports.Load() != nil {
			t.Errorf("%s has not used the coordinator's snapshots", level)
		}
	}
}
