//go:build integration || soak

package etcdclient_test

import (
	"context"
	"errors"
	"log"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog/etcdclient"
)

// Every replica of a program runs this. One becomes the coordinator, and the others wait as
// standbys. The log was created with gavel log init etcd://e1:2379,e2:2379,e3:2379/bank.
func Example() {
	etcd, err := etcdclient.Dial(clientv3.Config{
		Endpoints: []string{"https://e1:2379", "https://e2:2379", "https://e3:2379"}})
	if err != nil {
		log.Print(err)
		return
	}
	defer etcd.Close()

	var cfg coordinator.Config // Set Resources, the same in every replica.
	c, err := takeOver(context.Background(), etcd.Store("/bank"), cfg)
	if err != nil {
		log.Print(err)
		return
	}
	defer c.Close()

	// Run transactions with client.New(c), until another replica takes the log.
	<-c.Failed()
	log.Print(c.Err())
}

// takeOver waits until the log has no running owner, and opens a coordinator on it.
func takeOver(
	ctx context.Context, store etcdlog.Store, cfg coordinator.Config,
) (*coordinator.Coordinator, error) {
	for {
		var c *coordinator.Coordinator
		free, err := store.Await(ctx, nil)
		if err == nil {
			cfg.Tenure = etcdclient.Tenure{Store: free}
			c, err = coordinator.Open(ctx, cfg)
		}
		// These two errors mean that another replica was faster.
		_, locked := errors.AsType[*txlog.LockedError](err)
		if !locked && !errors.Is(err, txlog.ErrMoved) {
			return c, err
		}
	}
}
