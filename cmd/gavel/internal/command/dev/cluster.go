package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/txlog"
)

const (
	// clusterSize is the number of coordinators of a cluster, and of etcd's members.
	clusterSize = 3
	// etcdName is the directory of etcd, below that of the data.
	etcdName = "etcd"
)

// cluster runs three coordinators that share a log in an etcd cluster, so it has no single point of
// failure. The user can press a key to kill a process, which is then restarted. Continuous small
// transfers show whether the remaining processes still commit.
type cluster struct {
	base
	etcd         *etcdhost.Cluster
	coordinators child.Cluster

	// supervisors have the processes while serve runs: the coordinators, then etcd's members.
	supervisors []*supervisor
	// lastOwner is the number of the coordinator that has last been seen to own the log, or 0.
	lastOwner atomic.Int32
	stats     trafficStats
	footer    *footer
}

// open starts everything, and says so when transactions are taken.
func (t *cluster) open(ctx context.Context) error {
	var banksErr error
	var wg sync.WaitGroup
	starting, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		if banksErr = t.openBanks(ctx); banksErr != nil {
			cancel()
		}
	})
	cfg := etcdhost.Config{Program: t.opts.etcd, Members: clusterSize}
	if t.opts.data != "" {
		cfg.Dir = filepath.Join(t.opts.data, etcdName)
	}
	var err error
	t.etcd, err = etcdhost.Start(starting, cfg)
	wg.Wait()
	if err := cmp.Or(banksErr, err); err != nil {
		return err
	}
	log := t.etcd.URL("dev")
	if err := t.makeLog(ctx, log); err != nil {
		return exit.WrapLogError(log, err)
	}
	if err := t.openCoordinators(ctx, log); err != nil {
		return err
	}
	v := t.opts.newScreen(t.coordinators.Addresses(), "")
	v.Log, v.Coordinators = log, nil
	for i, c := range t.coordinators {
		title := "             "
		if i == 0 {
			title = "coordinators "
		}
		v.Coordinators = append(v.Coordinators,
			coordinatorRow{fmt.Sprint(title, i+1, " "), c.GRPC, c.HTTP})
	}
	if t.conn, err = remote.Dial(v.GRPC); err != nil {
		return err
	}
	for _, b := range t.servers {
		if err := b.createTillTable(ctx); err != nil {
			return err
		}
	}
	return t.printStartScreen(ctx, v)
}

// makeLog makes the log, unless the data was kept.
func (t *cluster) makeLog(ctx context.Context, log string) error {
	_, err := place.Create(ctx, t.io, log, nil, false)
	if t.reusedData = t.opts.data != "" && errors.Is(err, txlog.ErrExists); t.reusedData {
		return nil
	}
	return err
}

// openCoordinators starts all of them at once, and returns when one owns the log.
func (t *cluster) openCoordinators(ctx context.Context, log string) error {
	for i := range clusterSize {
		c := t.newCoordinator(fmt.Sprint("coordinator", i+1))
		if i == 0 {
			c.GRPC, c.HTTP = t.opts.grpc.addr, t.opts.http.addr
		}
		if err := t.coordinators.Add(c, log); err != nil {
			return err
		}
	}
	return t.coordinators.Launch(ctx)
}

func (t *cluster) stop(ctx context.Context) error {
	return t.stopAll(ctx, func(ctx context.Context) error {
		var stopping errgroup.Group
		for _, c := range t.coordinators {
			stopping.Go(func() error { return stopProcess(ctx, c) })
		}
		err := stopping.Wait()
		if t.etcd != nil {
			err = errors.Join(err, t.etcd.Stop(ctx))
		}
		return err
	})
}
