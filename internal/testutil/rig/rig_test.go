//go:build integration || soak

package rig_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

func TestMain(m *testing.M) { testmain.Run(m, rig.Share()) }

func TestEachLayoutPassesTheAudit(t *testing.T) {
	type databases = []rig.DatabaseConfig
	for name, config := range map[string]rig.Config{
		"directory": {Coordinators: 1,
			Databases: databases{{Execute: true}, {MariaDB: true, Private: true}}},
		"postgres": {Coordinators: 2, Log: rig.LogInPostgres, Links: true,
			Databases: databases{{Socket: true}, {Sidecar: true, Execute: true}}},
		"etcd": {Coordinators: 2, Log: rig.LogInEtcd,
			Databases: databases{{MariaDB: true}, {MariaDB: true, Sidecar: true}}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, r := t.Context(), rig.New(t, config)
			load := r.StartLoad(ctx, client.New(r.Conn), 2)
			rig.Must(t, r.Ledger.AwaitCommits(ctx, 5))
			load.Stop()
			rig.Must(t, r.Coordinators[0].Restart(ctx))
			rig.Must(t, rig.AwaitResources(ctx, r.Conn, r.Names()...))
			rig.Must(t, r.Audit(ctx, r.Conn))
			testproc.MustRun(t, r.Command(ctx, "init", "--config", r.SettingsFile))
		})
	}
}

func TestAuditReadsThePromotedStandby(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	r := rig.New(t, rig.Config{Databases: []rig.DatabaseConfig{{Standby: rig.SyncStandby}, {}}})
	c, err := r.OpenEmbedded(ctx)
	rig.Must(t, err)
	rig.Must(t, rig.AwaitResources(ctx, c, r.Names()...))
	rig.Must(t, r.Transfer(ctx, client.New(c)))
	rig.Must(t, r.Databases[0].FailOver(ctx))
	rig.Must(t, r.Databases[0].Exec(ctx, "DELETE FROM ledger"))
	if err := r.Audit(ctx, c); err == nil || !strings.Contains(err.Error(), "half a transfer") {
		t.Errorf("audit after a lost row: %v", err)
	}
}

func TestAuditRejectsARoundThatProvesNothing(t *testing.T) {
	t.Parallel()
	ctx, r := t.Context(), rig.New(t, rig.Config{Template: true, Coordinators: 1,
		Schema: []string{rig.Schema(), "ALTER TABLE ledger ADD CONSTRAINT closed CHECK (false)"}})
	wantError := func(want string) {
		t.Helper()
		if err := r.Audit(ctx, r.Conn); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("audit: %v, want %q", err, want)
		}
	}
	load := r.StartLoad(ctx, client.New(r.Conn), 1)
	testmain.Await(t, "a failed transfer", func() bool { return len(r.Ledger.Transfers()) > 0 })
	wantError("call Load.Stop")
	load.Stop()
	wantError(`constraint "closed"`)
}

func TestAbandonedProbeIsAwaited(t *testing.T) {
	t.Parallel()
	r := rig.New(t, rig.Config{Template: true})
	rig.Must(t, r.Databases[1].Exec(t.Context(),
		"BEGIN; SET LOCAL ROLE gavel_owner; PREPARE TRANSACTION 'gavelprobe.1.2'"))
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if r.AwaitNoProbes(ctx) == nil {
		t.Error("the probe was overlooked")
	}
	_, err := r.OpenEmbedded(t.Context())
	rig.Must(t, err)
	rig.Must(t, r.AwaitNoProbes(t.Context()))
}

func TestInitCreatesOrdinaryRoles(t *testing.T) {
	t.Parallel()
	n := rig.Value[int](t, rig.New(t, rig.Config{}).Databases[0], `SELECT count(*) FROM pg_roles
		WHERE NOT rolsuper AND rolname IN ('app', 'gavel', 'gavel_owner')`)
	if n != 3 {
		t.Errorf("%d ordinary roles, want 3", n)
	}
}
