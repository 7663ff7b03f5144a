// Package witnesses finds the witnesses of a shared log in a configuration: its PostgreSQL
// resources, and the directory of --witness.
package witnesses

import (
	"context"
	"log/slog"
	"maps"
	"os"
	"slices"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/witness"
)

// Config is what a command knows of the witnesses.
type Config struct {
	// Dir is --witness, and IsOptional is --accept-no-witness.
	Dir        string
	IsOptional bool
	// Resources stay open for as long as the group does.
	Resources []resource.Opened
	// LogServer is that of [witness.Config]. A log in PostgreSQL needs it.
	LogServer func() uint64
	Logger    *slog.Logger
}

// Open returns the witnesses, and calls none of them. It refuses a directory that is missing, and a
// configuration that cannot have a witness. The caller closes the group.
func Open(c Config) (*witness.Group, error) {
	cfg := witness.Config{Resources: map[string]participant.Resource{}, LogServer: c.LogServer,
		IsOptional: c.IsOptional, Logger: c.Logger}
	for _, o := range c.Resources {
		cfg.Resources[o.Name] = o.Manager
	}
	if c.Dir != "" {
		if _, err := os.Stat(c.Dir); err != nil {
			return nil, &exit.Error{Code: exit.Refused, What: "--witness: " + err.Error(), Err: err,
				Data: "Nothing was started.", Do: "Mount its disk, or create the directory."}
		}
		cfg.File = witness.In(c.Dir)
	} else if !c.IsOptional && !slices.ContainsFunc(c.Resources, canBeWitness) {
		return nil, &exit.Error{Code: exit.Usage, Err: witness.ErrNoWitness, Do: exit.NoWitnessFix,
			What: "a shared log needs --witness, or a postgres:// resource that is a witness: " +
				"with one, gavel notices that the log was set back"}
	}
	return witness.NewGroup(cfg), nil
}

// Connect is [Open] for a process that may own the log. It also connects to the log, and lets a log
// in PostgreSQL ask the witnesses after a failover. The caller closes both results.
func Connect(
	ctx context.Context, c Config, log string, o logstore.Options,
) (group *witness.Group, store *logstore.Shared, err error) {
	c.LogServer = func() uint64 { return store.ServerID() }
	if group, err = Open(c); err != nil {
		return nil, nil, err
	}
	o.AskWitnesses, o.Logger = group.AskAll, c.Logger
	store, err = logstore.Connect(ctx, log, o)
	if err != nil {
		_ = group.Close() // It has called nothing.
		return nil, nil, err
	}
	return group, store, nil
}

func canBeWitness(o resource.Opened) bool {
	return o.Kind == resource.KindPostgres && !o.Target.ReadOnly
}

// HaveSeenLog reports whether the witness of a PostgreSQL resource has seen any log.
func HaveSeenLog(ctx context.Context, src dsn.Source, refs map[string]string) (bool, error) {
	group := witness.NewGroup(witness.Config{Logger: slog.New(slog.DiscardHandler)})
	defer group.Close()
	for _, name := range slices.Sorted(maps.Keys(refs)) {
		target, err := resource.ResolveTarget(src, name, refs[name])
		if err != nil {
			return false, err
		}
		if target.Kind != resource.KindPostgres {
			continue
		}
		o, err := resource.Open(ctx, name, target, resource.Options{})
		if err != nil {
			return false, err
		}
		defer o.Close()
		group.Add(name, o.Manager)
	}
	return group.Used(ctx)
}
