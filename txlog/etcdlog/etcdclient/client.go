// Package etcdclient connects package etcdlog to an etcd cluster, for programs that embed a
// coordinator on a shared log. It is a separate package, so other programs do not link the client
// of etcd.
//
// Create the log once, with gavel log init or [etcdlog.Store.Create]. Each process then calls
// [Dial], waits with [etcdlog.Store.Await] until no other process owns the log, and passes the
// result to coordinator.Open as a [Tenure].
package etcdclient

import (
	"crypto/tls"
	"errors"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/gavel-tx/gavel/internal/logstore/etcdkv"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// Client is a connection to an etcd cluster. It reconnects automatically, and sends calls to the
// leader if the leader is known. It may be used concurrently, and for several logs.
type Client struct{ kv etcdkv.KV }

// Dial returns a client for a cluster. Close it after the coordinators that use it.
//
// cfg.Endpoints should name every member, because no others are called: all as HOST:PORT,
// http://HOST:PORT or https://HOST:PORT. The client chooses among them, so cfg.AutoSyncInterval
// must be 0. If a member's status is denied or lacks its quota, the client reads /metrics at the
// same address, with cfg.TLS.
//
// Dial waits for etcd only if cfg has a user, and then for at most cfg.DialTimeout, unless that is
// 0. The error wraps [etcdlog.ErrUnreachable] if the login times out, and [etcdlog.ErrDenied] if
// etcd rejects it. Without a user, the calls of the store report an etcd that is down.
func Dial(cfg clientv3.Config) (*Client, error) {
	if cfg.AutoSyncInterval != 0 {
		return nil, errors.New("etcdclient: AutoSyncInterval must be 0")
	}
	var loadTLS func() (*tls.Config, error)
	if usesTLS(cfg) {
		loadTLS = func() (*tls.Config, error) { return cfg.TLS.Clone(), nil }
	}
	kv, err := etcdkv.Dial(cfg, loadTLS)
	if err != nil {
		return nil, err
	}
	return &Client{kv}, nil
}

// usesTLS applies the etcd client's rule: the first endpoint's scheme overrides cfg.TLS.
func usesTLS(cfg clientv3.Config) bool {
	if len(cfg.Endpoints) == 0 || strings.HasPrefix(cfg.Endpoints[0], "http://") {
		return false
	}
	return cfg.TLS != nil || strings.HasPrefix(cfg.Endpoints[0], "https://")
}

// Store returns the location of the log whose keys are below prefix, and does not call etcd. The
// log that gavel's commands name etcd://HOST:PORT/bank has the prefix "/bank".
func (c *Client) Store(prefix string) etcdlog.Store {
	return etcdlog.Store{KV: c.kv, Prefix: prefix}
}

// Close closes the connection. The stores of the client cannot be used afterwards.
func (c *Client) Close() error { return c.kv.Client.Close() }
