package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// lockTimesName is the name that -only matches.
const lockTimesName = "lock-times"

// commitStep is a statement that is on its way to MariaDB or MySQL when a fault begins.
type commitStep struct {
	title string
	// statements are awaited in turn, and the last is held. A client sends other COMMITs too.
	statements            []string
	hasMarkers, isDecided bool
}

func listCommitSteps() []commitStep {
	return []commitStep{
		{"`COMMIT`, after the marker's `INSERT`", []string{"INSERT INTO gavel.marker", "COMMIT"},
			true, false},
		{"`XA PREPARE`", []string{"XA PREPARE"}, false, false},
		{"`XA COMMIT`", []string{"XA COMMIT"}, false, true},
	}
}

// serverFault begins a fault, and returns the function that ends it.
type serverFault func(context.Context, *rig.Database) (end func() error, err error)

func lockForBackup(ctx context.Context, d *rig.Database) (func() error, error) {
	conn, err := d.AdminSQL.Conn(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := conn.ExecContext(ctx, "FLUSH TABLES WITH READ LOCK"); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return func() error {
		_, err := conn.ExecContext(ctx, "UNLOCK TABLES")
		return errors.Join(err, conn.Close())
	}, nil
}

func killServer(ctx context.Context, d *rig.Database) (func() error, error) {
	d.MariaDB.Kill()
	return func() error { return d.MariaDB.Restart(ctx) }, nil
}

// lockTrial measures how long faults at one step keep a transfer's row at PostgreSQL locked.
type lockTrial struct {
	commitStep
	*rig.Rig
	app *client.Client
	// links can carry the step's statement.
	links []*rig.Link
	// row is the trial's row of the report.
	row []string
}

const lockTimesHeading = `
## Lock times with markers

A proxy holds one statement of such a transfer from Go until a fault begins at the first server.
Either a backup runs ` + "`FLUSH TABLES WITH READ LOCK`" + `, or the server is killed. Each fault
lasts %v. The table shows how long the transfer's row at PostgreSQL stayed locked. Before
` + "`XA PREPARE`" + `, the transaction's timeout of 30 s limits the wait.

`

// measureLockTimes runs the trials in parallel, because they mostly wait.
func (b *benchmark) measureLockTimes(ctx context.Context) error {
	var trials []*lockTrial
	var running errgroup.Group
	for _, p := range []product{mariaDB, mySQL} {
		for _, step := range listCommitSteps() {
			t, err := b.startLockTrial(ctx, p, step)
			if err != nil {
				return errors.Join(err, running.Wait())
			}
			trials = append(trials, t)
			running.Go(func() error { return t.measureFaults(ctx, b.observation) })
		}
	}
	if err := running.Wait(); err != nil {
		return err
	}
	fmt.Fprintf(b.Report, lockTimesHeading, b.observation)
	b.addHeader("server and statement", "backup", "killed")
	for _, t := range trials {
		b.AddRow(t.row...)
	}
	return nil
}

func (b *benchmark) startLockTrial(
	ctx context.Context, p product, step commitStep,
) (*lockTrial, error) {
	r, version, err := b.startProduct(ctx, p,
		rig.Config{Coordinators: 1, Links: true, Databases: mixedDatabases(step.hasMarkers)})
	if err != nil {
		return nil, err
	}
	d := r.Databases[0]
	link, err := r.OpenLink(nil, d.Addr())
	if err != nil {
		return nil, err
	}
	pool, err := sql.Open("mysql", fmt.Sprintf("%s@tcp(%s)/%s", rig.AppRole, link.Addr, d.Database))
	if err != nil {
		return nil, err
	}
	r.OnClose(func(context.Context) error {
		// Close would fail for an idle connection to a server that was killed.
		pool.SetMaxIdleConns(0)
		return pool.Close()
	})
	d.SQLTx = sqltx.NewMySQL(d.Name, pool)
	// The coordinator can send XA COMMIT. Its XA PREPARE belongs to a probe, and must not be held.
	links := r.SelectLinks(func(l *rig.Link) bool { return l == link || step.isDecided })
	return &lockTrial{step, r, client.New(r.Conn), links,
		[]string{fmt.Sprintf("%s %s, %s", p, version, step.title)}}, nil
}

func (t *lockTrial) measureFaults(ctx context.Context, length time.Duration) error {
	for _, fault := range []serverFault{lockForBackup, killServer} {
		locked, err := t.measureFault(ctx, fault, length)
		if err == nil {
			err = t.auditTransfer(ctx)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", strings.Join(t.row, ", "), err)
		}
		t.row = append(t.row, formatSeconds(locked))
	}
	return nil
}

func (t *lockTrial) measureFault(
	ctx context.Context, begin serverFault, length time.Duration,
) (locked time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, length+stepTimeout)
	defer cancel()
	trap := rig.SetTrap(ctx, t.links, t.statements[0], false)
	transferring, onAnswer := context.WithCancelCause(ctx)
	var running errgroup.Group
	defer func() {
		trap.Release()
		err = errors.Join(err, running.Wait())
	}()
	// The transfer may fail. The audit compares its answer with the balances.
	running.Go(func() error { onAnswer(t.Transfer(ctx, t.app)); return nil })
	for i, statement := range t.statements {
		if i > 0 {
			release := trap.Release
			trap = rig.SetTrap(ctx, t.links, statement, false)
			release()
		}
		if err := t.awaitStep(transferring, trap); err != nil {
			return 0, fmt.Errorf("hold %s: %w", statement, err)
		}
	}
	end, err := begin(ctx, t.Databases[0])
	if err != nil {
		return 0, err
	}
	start := time.Now()
	trap.Release()
	running.Go(func() error { pause.For(ctx, length); return end() })
	err = t.Databases[1].Exec(ctx, "SELECT FROM account FOR UPDATE")
	return time.Since(start), err
}

// awaitStep waits until the statement is held, and the branch at PostgreSQL has been prepared.
func (t *lockTrial) awaitStep(ctx context.Context, trap *rig.Trap) error {
	return pause.Until(ctx, pollInterval, func() (bool, error) {
		prepared, err := t.Databases[1].ListPrepared(ctx)
		return trap.CaughtAt.Load() != nil && (t.isDecided || len(prepared) > 0), err
	})
}

func (t *lockTrial) auditTransfer(ctx context.Context) error {
	if err := rig.AwaitResources(ctx, t.Conn, t.Names()...); err != nil {
		return err
	}
	return t.Audit(ctx, t.Conn)
}
