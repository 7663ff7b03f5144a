package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/gavel-tx/gavel/benchmarks/internal/section"
	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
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

func (r *rig) startEtcd(ctx context.Context) error {
	program, err := testdb.EtcdProgram(ctx)
	if err == nil {
		r.etcd, err = etcdhost.Start(ctx, etcdhost.Config{Program: program, Members: members})
	}
	if err != nil {
		return err
	}
	r.Defer(r.etcd.Stop)
	_, version, err := r.findEtcdLeader(ctx)
	fmt.Fprintf(r.Report, etcdHeading, version)
	return err
}

// connectToLog connects to a log, as commands do.
func (r *rig) connectToLog(ctx context.Context, log string) (*logstore.Shared, error) {
	return logstore.Connect(ctx, r.etcd.URL(log), logstore.Options{Getenv: os.Getenv})
}

func (r *rig) createLog(ctx context.Context, log string) error {
	s, err := r.connectToLog(ctx, log)
	if err != nil {
		return err
	}
	defer s.Close()
	_, err = coordinator.InitIn(ctx, s)
	return err
}

// withCluster runs coordinators on a log while it calls use.
func (r *rig) withCluster(ctx context.Context, log string, use func(*etcdCluster) error) error {
	c := &etcdCluster{}
	for i := range members {
		p := r.NewCoordinator(r.Gavel, fmt.Sprint(log, "-", i+1), r.Resources)
		if err := c.Add(p, r.etcd.URL(log)); err != nil {
			return err
		}
	}
	defer c.Kill()
	err := c.Launch(ctx)
	if err == nil {
		c.conn, err = remote.Dial(c.Addresses())
	}
	if err != nil {
		return err
	}
	c.line = bench.SDKLine(client.New(c.conn), r.DBs, false)
	return errors.Join(use(c), c.conn.Close(), r.Audit(ctx))
}

// etcdCluster has its clients in this process.
type etcdCluster struct {
	child.Cluster
	conn *remote.Client
	line bench.LineFunc
}

func (c *etcdCluster) findOwner(ctx context.Context) (member, pid int, err error) {
	if member, err = c.AwaitOwner(ctx); err != nil {
		return 0, 0, err
	}
	return member, c.Cluster[member].PID(), nil
}

func (c *etcdCluster) restartMember(ctx context.Context, member int) error {
	c.Cluster[member].Kill()
	return c.Cluster[member].Launch(ctx)
}

func (c *etcdCluster) listClients() []clusterClient {
	return slices.Repeat([]clusterClient{{member: -1, load: c.line.ClosedLoop}}, clients)
}

// measureAckLatency compares a log in etcd with a log in a directory.
func (r *rig) measureAckLatency(ctx context.Context) error {
	if r.Rounds == 0 {
		return nil
	}
	files := r.NewCoordinator(r.Gavel, "files", r.Resources)
	defer files.Kill()
	conn, err := r.Launch(ctx, files)
	if err == nil {
		err = r.createLog(ctx, "acks")
	}
	if err != nil {
		return err
	}
	newLoad := func(d client.Decider) bench.Load {
		return bench.SDKLine(client.New(d, client.Ack(txn.AckDecided)), r.DBs, true).ClosedLoop
	}
	return r.withCluster(ctx, "acks", func(c *etcdCluster) error {
		all, err := r.Compare(ctx, clients, newLoad(c.conn), newLoad(conn))
		if err != nil {
			return err
		}
		inEtcd, inDir := all[0].P50, all[1].P50
		r.AddRow(fmt.Sprintf("p50 of a transfer by the parallel plan, answered when it is "+
			"decided, %d clients, against a log in a directory", clients),
			section.FormatRatio(inEtcd, inDir),
			fmt.Sprintf("%.1f ms; with a directory %.1f ms", median(inEtcd), median(inDir)))
		return nil
	})
}

func (r *rig) measureFailovers(ctx context.Context) error {
	if err := r.createLog(ctx, "failovers"); err != nil {
		return err
	}
	return r.withCluster(ctx, "failovers",
		func(c *etcdCluster) error { return r.measureKillsAndSilences(ctx, c) })
}
