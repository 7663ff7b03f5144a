package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

const (
	freezeTime = 8 * time.Second
	downtime   = 4 * time.Second
	// restartDelay is the delay of the packaged systemd units.
	restartDelay = 2 * time.Second
)

// event is a row of the table of planned events.
type event struct {
	name string
	// run returns when all parts are back.
	run func(*trial, context.Context) error
	// configure changes the installation, and may be nil.
	configure func(*rig.Config)
	// prepare runs before the applications start, and may be nil.
	prepare func(*trial, context.Context) error
}

// String returns the name that -only matches.
func (e event) String() string { return "planned/" + e.name }

func listEvents() []event {
	return []event{
		{name: "database-freeze", run: (*trial).freezeDatabase},
		{name: "database-restart", run: (*trial).restartDatabase},
		{name: "database-switchover",
			run: func(t *trial, ctx context.Context) error {
				return switchOver(ctx, t.Databases[bankB])
			},
			configure: func(c *rig.Config) { c.Databases[bankB].Standby = rig.SyncStandby }},
		{name: "pgbouncer-pause", run: (*trial).restartBehindPooler,
			prepare: func(t *trial, _ context.Context) error { return t.startPooler(20) }},
		{name: "pgbouncer-queue", run: (*trial).keepLoad,
			prepare: func(t *trial, _ context.Context) error { return t.startPooler(2) }},
		{name: "two-names", run: (*trial).keepLoad, prepare: (*trial).startWithAlias,
			configure: func(c *rig.Config) {
				c.Databases, c.Coordinators = c.Databases[:bankB], 0
			}},
		{name: "proxy-restart", run: (*trial).restartProxy,
			configure: func(c *rig.Config) { c.Links = true }},
		{name: "node-drain", run: (*trial).drainNode},
		{name: "coordinator-restart", run: (*trial).restartCoordinator,
			configure: func(c *rig.Config) { c.Coordinators = 1 }},
		{name: "rolling-coordinators", run: func(t *trial, ctx context.Context) error {
			return restartInTurn(ctx, t.Coordinators...)
		}},
		{name: "rolling-sidecars",
			run: func(t *trial, ctx context.Context) error {
				return restartInTurn(ctx, t.Databases[bankA].Sidecar, t.Databases[bankB].Sidecar)
			},
			configure: func(c *rig.Config) {
				c.Databases[bankA].Sidecar, c.Databases[bankB].Sidecar = true, true
			}},
		{name: "log-switchover",
			run: func(t *trial, ctx context.Context) error {
				return switchOver(ctx, t.LogDatabase)
			},
			configure: func(c *rig.Config) {
				c.LogDatabase.Standby, c.InitFlags = rig.SyncStandby, []string{"--lossless"}
			}},
	}
}

func (t *trial) freezeDatabase(ctx context.Context) error {
	o := rig.Outage{Fault: rig.Paused, Part: t.Databases[bankB].Server()}
	err := o.Begin()
	pause.For(ctx, freezeTime)
	return errors.Join(err, o.End(ctx))
}

// startWithAlias starts an owner and a standby for which bankB is another name of bankA.
func (t *trial) startWithAlias(ctx context.Context) error {
	t.AddAlias(rig.BankB, t.Databases[bankA])
	for range 2 {
		if _, err := t.StartCoordinator(ctx); err != nil {
			return err
		}
	}
	_, err := t.AwaitOwner(ctx)
	return err
}

// keepLoad is for a lasting state. With the load before and after it, an outage has time to begin.
func (*trial) keepLoad(ctx context.Context) error {
	pause.For(ctx, freezeTime)
	return ctx.Err()
}

// shutDown does a fast shutdown, and keeps the server's files.
func shutDown(ctx context.Context, server *pghost.Server) error {
	pid := server.PID()
	if pid <= 0 {
		return fmt.Errorf("the server of %s is not running", server.Name())
	}
	if err := syscall.Kill(pid, syscall.SIGINT); err != nil {
		return err
	}
	select {
	case <-server.Ended():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t *trial) restartDatabase(ctx context.Context) error {
	server := t.Databases[bankB].Server()
	if err := shutDown(ctx, server); err != nil {
		return err
	}
	pause.For(ctx, downtime)
	return server.Restart(ctx)
}

func switchOver(ctx context.Context, d *rig.Database) error {
	if err := shutDown(ctx, d.Server()); err != nil {
		return err
	}
	return d.FailOver(ctx)
}

// startPooler makes later applications reach bankB through PgBouncer.
func (t *trial) startPooler(backends int) error {
	d := t.Databases[bankB]
	port, release, err := testmain.ReservePort()
	if err != nil {
		return err
	}
	t.OnClose(func(context.Context) error { return release() })
	// PgBouncer runs as the server's user.
	dir := filepath.Join(d.Server().Dir(), "pooler")
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	settings := fmt.Sprintf("user=%s pool_mode=transaction pool_size=%d", rig.AppRole, backends)
	p, err := testdb.LaunchPgbouncer(d.Server(), dir, port, map[string]string{d.Database: settings})
	if p != nil {
		t.OnClose(func(context.Context) error { p.Kill(); return nil })
	}
	t.pooler = fmt.Sprint("127.0.0.1:", port)
	return err
}

func (t *trial) restartBehindPooler(ctx context.Context) error {
	console, err := pgconn.Connect(ctx,
		fmt.Sprintf("postgres://%s@%s/pgbouncer?sslmode=disable", rig.AppRole, t.pooler))
	if err != nil {
		return err
	}
	defer console.Close(ctx)
	if err := console.Exec(ctx, "PAUSE").Close(); err != nil {
		return err
	}
	return errors.Join(t.restartDatabase(ctx), console.Exec(ctx, "RESUME").Close())
}

func (t *trial) restartProxy(ctx context.Context) (err error) {
	links := t.SelectLinks(func(l *rig.Link) bool {
		_, isFromApplication := l.From.(*application)
		_, isToCoordinator := l.To.(*rig.Process)
		return isFromApplication && isToCoordinator
	})
	for _, l := range links {
		l.Refuse()
		l.Disconnect()
	}
	pause.For(ctx, downtime)
	for _, l := range links {
		err = errors.Join(err, l.Listen())
	}
	return err
}

// drainNode kills another application in the middle of a transfer, and stops the owner.
func (t *trial) drainNode(ctx context.Context) error {
	victim, err := t.startApplication(ctx, line{name: pythonGavel}, bankB)
	if err != nil {
		return err
	}
	owner, err := t.AwaitOwner(ctx)
	if err != nil {
		return err
	}
	victim.start(t.ledger.newAccount(), 2)
	pause.For(ctx, updateTime)
	t.failed = time.Now()
	victim.Kill()
	return owner.Stop(ctx)
}

func (t *trial) restartCoordinator(ctx context.Context) error {
	t.Coordinators[0].Kill()
	pause.For(ctx, restartDelay)
	return t.Coordinators[0].Restart(ctx)
}

func restartInTurn(ctx context.Context, processes ...*rig.Process) error {
	for _, p := range processes {
		if err := p.Stop(ctx); err != nil {
			return err
		}
		pause.For(ctx, restartDelay)
		if err := p.Restart(ctx); err != nil {
			return err
		}
		if err := p.AwaitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}
