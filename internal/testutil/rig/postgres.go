package rig

import (
	"cmp"
	"context"
	"errors"
	"maps"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

const (
	defaultMaxConns       = 16
	codeDuplicateDatabase = "42P04"

	createAppRoleSQL = `DO $$ BEGIN CREATE ROLE app LOGIN;
		EXCEPTION WHEN duplicate_object OR unique_violation THEN END $$`
	// Default privileges in all schemas would also apply to gavel's tables.
	grantAppSQL = `GRANT ALL ON SCHEMA public TO app;
		GRANT ALL ON ALL TABLES IN SCHEMA public TO app;
		ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO app;
		ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON SEQUENCES TO app`
)

// Server returns the current PostgreSQL primary, or nil at MariaDB.
func (d *Database) Server() *pghost.Server { return d.primary.Load() }

func (d *Database) createAtPostgres(ctx context.Context, sharedIndex int) error {
	if err := d.openPostgres(ctx, sharedIndex); err != nil {
		return err
	}
	if d.config.Server == nil && !d.config.isPrivate() {
		d.rig.OnClose(d.RollBackPrepared)
	}
	var err error
	if d.Pool, err = d.openPool(d.AppURL(), func(*pgxpool.Config) {}); err != nil {
		return err
	}
	d.Tx = pgxtx.New(d.Name, d.Pool)
	schema := d.config.Schema
	if schema == nil {
		schema = d.rig.config.Schema
	}
	if schema == nil {
		schema = []string{Schema()}
	}
	return d.Exec(ctx, append([]string{createAppRoleSQL, grantAppSQL}, schema...)...)
}

// openPostgres creates an empty database, and sets the addresses and Admin.
func (d *Database) openPostgres(ctx context.Context, sharedIndex int) (err error) {
	server := d.config.Server
	if d.config.isPrivate() {
		server, err = d.startServer(ctx, nil)
	} else if server == nil {
		server, err = d.rig.servers.postgres[sharedIndex]()
	}
	if err != nil {
		return err
	}
	d.primary.Store(server)
	if d.config.Standby != NoStandby {
		if err := d.StartStandby(ctx); err != nil {
			return err
		}
	}
	if d.rig.config.canUseTemplates() {
		err = d.copyTemplate(ctx, sharedIndex)
	} else {
		err = server.CreateDatabase(ctx, d.Database)
	}
	if err != nil && pgbranch.SQLState(err) != codeDuplicateDatabase {
		return err
	}
	if !d.config.Socket {
		d.addr = formatAddr(server.Port())
	}
	if d.config.Proxy || d.config.Standby != NoStandby {
		if d.Proxy, err = proxy.ListenPostgres(formatAddr(server.Port())); err != nil {
			return err
		}
		d.rig.addCloser(d.Proxy.Close)
		d.addr = d.Proxy.Addr()
	}
	d.rig.addPart(server, d.addr)
	d.Admin, err = d.openPool(d.AdminURL(), d.followPrimary)
	return err
}

func (d *Database) openPool(url string, edit func(*pgxpool.Config)) (*pgxpool.Pool, error) {
	config, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	config.MaxConns = cmp.Or(d.config.MaxConns, defaultMaxConns)
	edit(config)
	pool, err := pgxpool.NewWithConfig(context.Background(), config)
	if err == nil {
		d.rig.addCloser(func() error { pool.Close(); return nil })
	}
	return pool, err
}

func (d *Database) followPrimary(config *pgxpool.Config) {
	config.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return true }
	config.BeforeConnect = func(_ context.Context, c *pgx.ConnConfig) error {
		current, err := pgx.ParseConfig(d.AdminURL())
		if err == nil {
			*c = *current
		}
		return err
	}
}

func (d *Database) startServer(ctx context.Context, of *pghost.Server) (*pghost.Server, error) {
	settings := map[string]string{}
	if d.config.Standby != NoStandby {
		settings["wal_retrieve_retry_interval"], settings["wal_keep_size"] = "50ms", "64MB"
	}
	if d.config.Standby == SyncStandby {
		settings["synchronous_standby_names"] = "*"
	}
	maps.Copy(settings, d.config.Settings)
	return d.rig.startPostgres(ctx, d.rig.config.Postgres,
		pghost.Config{Name: d.Name, Settings: settings, StandbyOf: of})
}

// StartStandby sets Standby to a new standby of the primary.
func (d *Database) StartStandby(ctx context.Context) (err error) {
	d.Standby, err = d.startServer(ctx, d.Server())
	return err
}

// Promote makes the standby the primary, and leaves the old primary as it is. With SyncStandby,
// commits then wait until [Database.StartStandby].
func (d *Database) Promote(ctx context.Context) error {
	if err := d.Standby.Promote(ctx); err != nil {
		return err
	}
	d.primary.Store(d.Standby)
	d.Standby = nil
	d.Admin.Reset()
	d.Proxy.SetTarget(formatAddr(d.Server().Port()))
	return nil
}

// FailOver kills and removes the primary, promotes its standby, and starts a new standby.
func (d *Database) FailOver(ctx context.Context) error {
	old := d.Server()
	old.Kill()
	if err := errors.Join(d.Promote(ctx), old.Stop(ctx)); err != nil {
		return err
	}
	return d.StartStandby(ctx)
}

// RollBackPrepared frees the slots of a PostgreSQL database. [Rig.Close] calls it on shared
// servers.
func (d *Database) RollBackPrepared(ctx context.Context) error {
	// The backend of a killed coordinator may still be finishing a branch.
	return retry(ctx, "the rollbacks at "+d.Name, func(ctx context.Context) error {
		statements, err := QueryColumn[string](ctx, d, `SELECT format('ROLLBACK PREPARED %L', gid)
			FROM pg_prepared_xacts WHERE database = current_database()`)
		return errors.Join(err, d.Exec(ctx, statements...))
	})
}
