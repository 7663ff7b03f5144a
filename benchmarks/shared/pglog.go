package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/gavel-tx/gavel/benchmarks/internal/section"
	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/testutil/apphost"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

const pglogHeading = `
## A log in PostgreSQL, and replicas

Applications embed the coordinator, and make transfers with the SDK's defaults. Their log has its
own PostgreSQL server, without a standby. All ran on one machine, with the two databases. Each
figure is a median, with minimum and maximum in brackets; figures that are compared were measured
in turn. ` + "`make bench-pglog`" + ` measures only these.

After a kill, the slowest client can wait for a row that an orphaned branch of the killed process
has locked. The sweep rolls that branch back when its grace period ends.

| figure | result | details |
|---|---|---|
`

// busyClients is how many clients make transfers while throughput is measured.
const busyClients = 32

func (b *benchmark) writePglogHeading(context.Context) error {
	_, err := fmt.Fprint(b.Report, pglogHeading)
	return err
}

// apps are the processes of one log.
type apps struct {
	config appConfig
	all    []*apphost.Process
}

func (a *apps) kill() {
	for _, p := range a.all {
		p.Kill()
	}
}

// startApps creates a log, in a directory or in PostgreSQL, and starts n applications on it.
// Several are replicas. They end with the run at the latest.
func (b *benchmark) startApps(ctx context.Context, kind rig.LogKind, n int) (*apps, error) {
	r, err := b.addLog(ctx, kind, 0)
	if err != nil {
		return nil, err
	}
	a := &apps{config: appConfig{LogKind: kind, Log: r.Log, Banks: b.Resources, IsReplica: n > 1}}
	b.Defer(func(context.Context) error { a.kill(); return nil })
	for i := range n {
		p, err := apphost.Start(ctx, a.config, filepath.Join(r.Dir, fmt.Sprint("app", i, ".log")))
		if err != nil {
			return nil, err
		}
		a.all = append(a.all, p)
	}
	return a, nil
}

// measureThroughput compares an embedded coordinator whose log is in PostgreSQL with one whose log
// is in a directory, and with replicas.
func (b *benchmark) measureThroughput(ctx context.Context) error {
	if b.Rounds == 0 {
		return nil
	}
	const inDir, alone, shared = 0, 1, 2
	var loads []bench.Load
	for i, n := range [...]int{inDir: 1, alone: 1, shared: members} {
		kind := rig.LogInPostgres
		if i == inDir {
			kind = rig.LogInDirectory
		}
		a, err := b.startApps(ctx, kind, n)
		if err != nil {
			return err
		}
		defer a.kill()
		loads = append(loads, newAppLoad(a.all...))
	}
	all, err := b.Compare(ctx, busyClients, loads...)
	if err != nil {
		return err
	}
	addRow := func(title string, rates, base []float64) {
		b.AddRow(title, section.FormatRatio(rates, base), fmt.Sprintf(
			"%.0f against %.0f a second; %d rounds", median(rates), median(base), b.Rounds))
	}
	addRow(fmt.Sprintf("transfers a second, %d clients, against a log in a directory", busyClients),
		all[alone].PerSecond, all[inDir].PerSecond)
	addRow("three replicas that share these clients, against one embedded coordinator",
		all[shared].PerSecond, all[alone].PerSecond)
	return nil
}

func (b *benchmark) measureReplicaTakeovers(ctx context.Context) error {
	a, err := b.startApps(ctx, rig.LogInPostgres, members)
	if err != nil {
		return err
	}
	return b.measureKillsAndSilences(ctx, a)
}

func (a *apps) findOwner(ctx context.Context) (member, pid int, err error) {
	if member, err = apphost.AwaitOwner(ctx, a.all); err != nil {
		return 0, 0, err
	}
	return member, a.all[member].PID(), nil
}

func (a *apps) restartMember(ctx context.Context, member int) error {
	a.all[member].Kill()
	next, err := apphost.Start(ctx, a.config, a.all[member].LogFile)
	if err == nil {
		a.all[member] = next
	}
	return err
}

// listClients returns three clients for each replica.
func (a *apps) listClients() (all []clusterClient) {
	for i, p := range a.all {
		all = append(all, clusterClient{member: i, load: newAppLoad(p), serverLog: p.Tail})
	}
	return slices.Repeat(all, 3)
}
