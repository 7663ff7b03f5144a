package replica

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/metrics"
	"github.com/gavel-tx/gavel/internal/node"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

// Config configures one replica. All replicas of a log need the same Log and Coordinator.
type Config struct {
	// Log locates the log that gavel init has created. Leave AskWitnesses empty.
	Log pglog.Config
	// Coordinator is used whenever this replica owns the log. Leave Dir, Tenure and Witness empty:
	// resources with a witness table act as the witnesses. If the Observer is a *metrics.Metrics,
	// its gauges show the coordinator while this replica is the owner. The Observer defaults to
	// metrics.New(), from which gavel status reads.
	Coordinator coordinator.Config
	// Listen is the TCP address, HOST:PORT, at which this replica accepts the others. Port 0 picks
	// a free one. Defaults to ":7440".
	Listen string
	// Advertise is the address, HOST or HOST:PORT, that other replicas dial. It must be unique to
	// this replica. Defaults to Listen. If Listen has no host, the default is the first IP address
	// of this machine or container that is neither loopback nor link-local.
	Advertise string
	// NoWitness lets the log go on without a witness outside its own server. A log that was
	// restored from a backup may then roll back branches of committed transactions. Defaults to
	// false.
	NoWitness bool
	// Drain is how long Close waits for running transactions if this replica is the owner. New
	// transactions of all replicas are delayed meanwhile. Defaults to 2 s.
	Drain time.Duration
	// Console serves the web console from this replica. Defaults to none.
	Console Console
}

// Console is implemented by Config of package github.com/gavel-tx/gavel/cmd/gavel/console. That
// package is separate because it links many more modules.
type Console interface {
	// Start is called by Open.
	Start(node.Replica) (node.Console, error)
}

// Validate returns all faults of the configuration at once.
func (c Config) Validate() error {
	var errs []error
	fault := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("replica: "+format, args...))
	}
	inner := c.Coordinator
	if inner.Dir != "" || inner.Tenure != nil {
		fault("Coordinator.Dir and Coordinator.Tenure must be empty; Log names the log")
	}
	if inner.Witness != nil || c.Log.AskWitnesses != nil {
		fault("Coordinator.Witness and Log.AskWitnesses must be empty; the resources are the " +
			"witnesses")
	}
	for _, r := range inner.Resources {
		if r.Kind == "kv" {
			fault("resource %s is a kv store on this machine alone, and another replica could not "+
				"finish its branches; run gavel participant --kv next to it", r.Name)
		}
	}
	if _, err := transport.ListenAddress(c.withDefaults().Listen); err != nil {
		fault("Listen: %v", err)
	}
	if c.Advertise != "" {
		if _, err := parseAdvertise(c.Advertise, transport.CoordinatorPort); err != nil {
			fault("Advertise: %v", err)
		}
	}
	if c.Drain < 0 {
		fault("Drain must not be negative (got %v)", c.Drain)
	}
	inner.Tenure = pglog.Tenure{}
	return errors.Join(append(errs, inner.Validate())...)
}

func (c Config) withDefaults() Config {
	c.Listen = cmp.Or(c.Listen, ":"+transport.CoordinatorPort)
	c.Drain = cmp.Or(c.Drain, 2*time.Second)
	c.Coordinator.Logger = cmp.Or(c.Coordinator.Logger, slog.Default())
	c.Log.Logger = cmp.Or(c.Log.Logger, c.Coordinator.Logger)
	if c.Coordinator.Observer == nil {
		c.Coordinator.Observer = metrics.New()
	}
	return c
}
