package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// The indexes of a trial's databases. Only bankB ever fails. The other two share a server.
const (
	bankA = iota
	bankB
	bankC
)

const (
	pollInterval = 20 * time.Millisecond
	// stepTimeout limits the steps that are not measured, such as the set-up.
	stepTimeout = 3 * time.Minute
)

// useTemplate lets later servers copy their files, which needs much less CPU time than initdb.
func (b *benchmark) useTemplate(ctx context.Context) error {
	srv, err := b.Postgres.Start(ctx, pghost.Config{KeepDir: true})
	if err != nil {
		return err
	}
	former := os.Getenv(pghost.TemplateVariable)
	b.Defer(func(context.Context) error {
		return errors.Join(os.Setenv(pghost.TemplateVariable, former), os.RemoveAll(srv.Dir()))
	})
	return errors.Join(srv.Stop(ctx), os.Setenv(pghost.TemplateVariable, srv.Dir()))
}

// startRig starts the trial's installation, with an owner and a standby if the line uses gavel. The
// name must be unique, and is used as a relative path.
func (t *trial) startRig(
	ctx context.Context, name string, edits ...func(*rig.Config),
) (stop func() error, err error) {
	// init would choose this value, and ask for a restart.
	settings := map[string]string{"max_prepared_transactions": "100"}
	healthy, err := t.benchmark.Postgres.Start(ctx, pghost.Config{Settings: settings})
	if err != nil {
		return nil, err
	}
	stopServer := func() error { return healthy.Stop(context.WithoutCancel(ctx)) }
	t.journals = filepath.Join(cmp.Or(t.benchmark.journals, t.benchmark.Dir), name)
	config := rig.Config{Links: t.fault != "", OutputDir: t.journals,
		// The limit reserves connections for a new coordinator.
		Schema: append(formatPostgresSchema(), "ALTER ROLE "+rig.AppRole+" CONNECTION LIMIT 89"),
		Databases: []rig.DatabaseConfig{
			bankA: {Server: healthy, Database: rig.BankA},
			bankB: {Settings: settings, Sidecar: t.target == theSidecar},
			bankC: {Server: healthy, Database: "bank_c"}}}
	if t.line.usesGavel() {
		config.Coordinators, config.Log, config.LogDatabase.Private = 2, rig.LogInPostgres, true
	}
	if t.target == theEtcdLeader {
		config.Log = rig.LogInEtcd
		config.PrivateEtcd = &etcdhost.Config{Program: t.benchmark.etcd, Members: 3}
	}
	for _, edit := range edits {
		edit(&config)
	}
	if t.Rig, err = t.benchmark.StartRig(ctx, config); err != nil {
		return nil, errors.Join(err, stopServer())
	}
	return func() error { return errors.Join(t.Close(ctx), stopServer()) }, nil
}
