package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/gavel-tx/gavel/benchmarks/internal/section"
	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txn"
)

const etcdHeading = `
## Several coordinators on a log in etcd

Three coordinators share a log in etcd %s, which has three members. They, two PostgreSQL servers and
the clients ran on one machine. Each figure is a median, with minimum and maximum in brackets;
figures that are compared were measured in turn.

| figure | result | details |
|---|---|---|
`

// clients is the number of concurrent clients of the coordinator processes.
const clients = 8

func (b *benchmark) writeEtcdHeading(ctx context.Context) error {
	_, version, err := b.Rigs[0].FindEtcdLeader(ctx)
	fmt.Fprintf(b.Report, etcdHeading, version)
	return err
}

// connectToLog connects to an installation's log, as commands do.
func connectToLog(ctx context.Context, r *rig.Rig) (*logstore.Shared, error) {
	return logstore.Connect(ctx, r.Log, logstore.Options{Getenv: os.Getenv})
}

// newRemoteCluster returns an installation's coordinators, with clients in this process.
func (b *benchmark) newRemoteCluster(r *rig.Rig) cluster {
	return remoteCoordinators{r, bench.SDKLine(client.New(r.Conn), b.DBs, false)}
}

type remoteCoordinators struct {
	*rig.Rig
	line bench.LineFunc
}

func (c remoteCoordinators) findOwner(ctx context.Context) (member, pid int, err error) {
	owner, err := c.AwaitOwner(ctx)
	if err != nil {
		return 0, 0, err
	}
	return slices.Index(c.Coordinators, owner), owner.PID(), nil
}

func (c remoteCoordinators) restartMember(ctx context.Context, member int) error {
	if err := c.Coordinators[member].Restart(ctx); err != nil {
		return err
	}
	return c.Coordinators[member].AwaitReady(ctx)
}

func (c remoteCoordinators) listClients() []clusterClient {
	return slices.Repeat([]clusterClient{{member: -1, load: c.line.ClosedLoop}}, clients)
}

// measureAckLatency compares a log in etcd with a log in a directory.
func (b *benchmark) measureAckLatency(ctx context.Context) error {
	if b.Rounds == 0 {
		return nil
	}
	single, err := b.addLog(ctx, rig.LogInDirectory, 1)
	if err != nil {
		return err
	}
	shared, err := b.addLog(ctx, rig.LogInEtcd, members)
	if err != nil {
		return err
	}
	newLoad := func(d client.Decider) bench.Load {
		return bench.SDKLine(client.New(d, client.Ack(txn.AckDecided)), b.DBs, true).ClosedLoop
	}
	all, err := b.Compare(ctx, clients, newLoad(shared.Conn), newLoad(single.Conn))
	if err != nil {
		return err
	}
	inEtcd, inDir := all[0].P50, all[1].P50
	b.AddRow(fmt.Sprintf("p50 of a transfer by the parallel plan, answered when it is "+
		"decided, %d clients, against a log in a directory", clients),
		section.FormatRatio(inEtcd, inDir),
		fmt.Sprintf("%.1f ms; with a directory %.1f ms", median(inEtcd), median(inDir)))
	return errors.Join(b.Audit(ctx), shared.Close(ctx), single.Close(ctx))
}

func (b *benchmark) measureFailovers(ctx context.Context) error {
	r, err := b.addLog(ctx, rig.LogInEtcd, members)
	if err != nil {
		return err
	}
	return errors.Join(b.measureKillsAndSilences(ctx, b.newRemoteCluster(r)), r.Close(ctx))
}
