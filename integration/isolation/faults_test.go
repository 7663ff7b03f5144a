//go:build integration || soak

package isolation_test

import (
	"context"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// startWithStandbys has a synchronous standby for each database, and two coordinators that share a
// log in etcd.
func startWithStandbys(t *testing.T) *rig.Rig {
	t.Helper()
	config := newKillableConfig(rig.SyncStandby)
	config.Log, config.Coordinators = rig.LogInEtcd, 2
	return rig.New(t, config)
}

// startWithoutStandbys has one coordinator, with its log in a directory.
func startWithoutStandbys(t *testing.T) *rig.Rig {
	t.Helper()
	return rig.New(t, newKillableConfig(rig.NoStandby))
}

func newKillableConfig(standby rig.StandbyKind) rig.Config {
	database := rig.DatabaseConfig{Standby: standby, Socket: standby == rig.NoStandby,
		MaxConns: bankWriters + 2*bankReaders,
		Settings: map[string]string{"max_connections": "150",
			// A crash of the server alone needs no sync of every file, one by one.
			"recovery_init_sync_method": "syncfs"}}
	return rig.Config{Databases: []rig.DatabaseConfig{database, database}, Coordinators: 1,
		Flags: []string{"--grace", "500ms", "--sweep", "100ms"}}
}

// fault affects the first or the second server of a kind, and ends before inject returns.
type fault struct {
	name   string
	inject func(ctx context.Context, r *rig.Rig, i int) error
}

func pickCoordinator(r *rig.Rig, i int) *rig.Process {
	return r.Coordinators[i%len(r.Coordinators)]
}

// listFaults returns the faults that an installation survives.
func listFaults(r *rig.Rig) []fault {
	kills := []fault{
		{"coordinators killed", func(ctx context.Context, r *rig.Rig, i int) error {
			return pickCoordinator(r, i).Restart(ctx)
		}},
		{"databases killed", func(ctx context.Context, r *rig.Rig, i int) error {
			r.Databases[i].Server().Kill()
			return r.Databases[i].Server().Restart(ctx)
		}},
	}
	if r.Databases[0].Standby == nil {
		return kills
	}
	return append(kills, fault{"failovers of databases",
		func(ctx context.Context, r *rig.Rig, i int) error { return r.Databases[i].FailOver(ctx) }})
}
