// Package outbox sends the messages of committed transactions to Kafka, NATS or HTTP servers. It
// does the work of `gavel outbox relay` inside a program that has no gavel server.
//
//	relay, err := outbox.Start(outbox.Config{
//		Resources: map[string]string{"bank_a": "env:COORD_A"},
//		Publish:   map[string]string{"*": "env:KAFKA"},
//	})
//	…
//	defer relay.Close()
//
// Every replica of an application may start a relay. One relay sends for each database, and another
// relay takes over if that relay stops. A relay needs no coordinator.
package outbox

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/relay"
	"github.com/gavel-tx/gavel/participant/login"
	"github.com/gavel-tx/gavel/txn"
)

// Config has the values of the flags --resource and --publish: URLs, env:NAME or file:PATH.
type Config struct {
	// Resources are the PostgreSQL databases that gavel init outbox has set up, by name, with the
	// coordinator's role. It has no default.
	Resources map[string]string
	// Credentials has, by the name of a resource, the function that is called before each new
	// connection. Defaults to those of the URL, whose files are read again each time.
	Credentials map[string]login.Func
	// Publish has the broker of each topic; "*" stands for all others. It has no default.
	Publish map[string]string
	// Logger receives lines about messages that wait. Defaults to slog.Default.
	Logger *slog.Logger
}

// Relay sends the committed messages of databases, each at least once. It is safe for concurrent
// use.
type Relay struct {
	attempts prometheus.Collector
	close    func() error
}

// Start begins to send. It does not connect, and its error is about the configuration. The relay
// waits for databases and brokers for as long as it takes.
func Start(cfg Config) (*Relay, error) {
	src := dsn.Source{Getenv: os.Getenv, Logger: cfg.Logger}
	targets, err := resolveTargets(src, cfg)
	if err != nil {
		return nil, fmt.Errorf("outbox: %w", err)
	}
	set, err := relay.Open(src, cfg.Publish, cmp.Or(cfg.Logger, slog.Default()))
	if err != nil {
		return nil, fmt.Errorf("outbox: %w", err)
	}
	var parts []io.Closer
	for name, target := range targets {
		credentials, isSet := cfg.Credentials[name]
		if !isSet {
			credentials = target.Credentials()
		}
		parts = append(parts, set.Start(name, target.DSN, credentials))
	}
	return &Relay{attempts: set.Attempts, close: sync.OnceValue(func() (err error) {
		for _, part := range append(parts, set) {
			err = errors.Join(err, part.Close())
		}
		for _, target := range targets {
			target.Password.Stop()
		}
		return err
	})}, nil
}

func resolveTargets(src dsn.Source, cfg Config) (map[string]dsn.Database, error) {
	if len(cfg.Resources) == 0 || len(cfg.Publish) == 0 {
		return nil, errors.New("both Resources and Publish must have an entry")
	}
	targets := map[string]dsn.Database{}
	for name, ref := range cfg.Resources {
		if name == "" || len(name) > txn.MaxResourceNameLen {
			return nil, fmt.Errorf("a resource name must be 1 to %d bytes", txn.MaxResourceNameLen)
		}
		var err error
		if targets[name], err = src.Resolve(ref, parseWritable); err != nil {
			return nil, fmt.Errorf("resource %s: %w", name, err)
		}
	}
	for name := range cfg.Credentials {
		if _, ok := targets[name]; !ok {
			return nil, fmt.Errorf("resource %s has Credentials, and is not among Resources", name)
		}
	}
	return targets, nil
}

func parseWritable(text string) (dsn.Database, error) {
	d, err := dsn.ParsePostgres(text)
	if !dsn.HasPostgresScheme(text) || d.ReadOnly {
		return d, errors.New("the resource must be a PostgreSQL database that can be written")
	}
	return d, err
}

// Metrics returns the counter gavel_message_attempts_total, for a registry of Prometheus.
func (r *Relay) Metrics() prometheus.Collector { return r.attempts }

// Close returns when nothing is being sent. A message that was sent and not yet removed is sent
// again by the next relay. Close may be called again.
func (r *Relay) Close() error { return r.close() }
