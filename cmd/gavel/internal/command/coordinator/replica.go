package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator/metrics"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/base/serverlog"
	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/node"
	"github.com/gavel-tx/gavel/internal/relay"
)

// replicaOpenFiles is the console's share of the application's open files. Each forwarded
// connection also uses one of the 1024 streams between two replicas.
const replicaOpenFiles = 512

// replicaConsole is a process whose log and resources belong to an application's replica.
type replicaConsole struct {
	*process
	stopWatching, endLog func()
}

// ServeReplica starts the servers of a coordinator for a replica. It uses the addresses, the TLS
// files and the access file of set. set.GRPC may be empty.
func ServeReplica(
	set settings.Coordinator, r node.Replica, suggest *ui.Suggester,
) (node.Console, error) {
	p, err := newReplicaProcess(set, r)
	if err != nil {
		return nil, err
	}
	place := p.settings.Data
	if place != r.LogAddress { // A redacted address would not work in a command.
		place = "env:GAVEL_LOG"
	}
	p.io.Suggest = suggest.WithFlags(map[string][]string{"replicas": {place}})
	c := &replicaConsole{process: p}
	p.log, c.endLog = serverlog.Sum(r.Config.Logger)
	face := serve.Config{GRPC: cmp.Or(set.GRPC, "127.0.0.1:0"), HTTP: set.HTTP, TLS: set.TLS(),
		Insecure: set.Insecure, Service: server.Service, OpenFiles: replicaOpenFiles, Logger: p.log}
	if err = p.installAccessGuard(&face); err == nil {
		p.listener, err = face.Listen()
	}
	if err != nil {
		c.endLog()
		return nil, err
	}
	// An owner with weaker protection must not serve this replica's clients, as could happen during
	// the deploy that turns on TLS or an access file.
	protection := p.listener.SecurityMode()
	if p.guard.Separates() {
		protection += ", access file"
	}
	p.listener.Embed(func(grpc, http net.Listener) (net.Listener, net.Listener) {
		if set.GRPC == "" {
			grpc.Close()
		}
		return r.Share("gRPC ("+protection+")", grpc), r.Share("HTTP ("+protection+")", http)
	})
	c.stopWatching = p.watchAccessFile(context.Background())
	p.startServers(face)
	_, address := p.listener.Addrs()
	p.log.Info("serving the console", "address", address, "protection", protection)
	return c, nil
}

func newReplicaProcess(set settings.Coordinator, r node.Replica) (*process, error) {
	observer, ok := r.Config.Observer.(*metrics.Metrics)
	if !ok {
		return nil, fmt.Errorf("the Observer must be nil or a *metrics.Metrics (got %T)",
			r.Config.Observer)
	}
	set.Data, set.MaxTimeout = describeLog(r.LogAddress), r.Config.MaxTimeout
	p := &process{settings: set, metrics: observer, replica: &r,
		store:  &logstore.Shared{Store: r.Store},
		relays: &relay.Set{Attempts: relay.NewAttemptsCounter()}}
	for _, one := range r.Config.Resources {
		target := resource.Target{Kind: one.Kind}
		_, isWritable := one.Manager.(loginSource)
		target.ReadOnly = !isWritable
		p.resources = append(p.resources,
			resource.Opened{Name: one.Name, Kind: one.Kind, Target: target, Manager: one.Manager})
	}
	p.frontend.added.open = func(context.Context, string) (resource.Opened, error) {
		return resource.Opened{}, errors.New("replicas get a new resource with a deploy")
	}
	return p, nil
}

// describeLog returns the address of a log without its password.
func describeLog(address string) string {
	if dsn.IsReference(address) {
		return address
	}
	if url, err := dsn.ToURL(address); err == nil && dsn.HasPostgresScheme(url) {
		return dsn.Redact(url)
	}
	return "postgres://"
}

// SetOwner implements node.Console.
func (c *replicaConsole) SetOwner(owner *node.Owner) {
	c.frontend.active.Store(owner)
	c.srv.SetReady(owner != nil)
}

// Close implements node.Console.
func (c *replicaConsole) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), stopGrace)
	defer cancel()
	c.stopServers(ctx)
	c.stopWatching()
	c.endLog()
}
