package recover

import (
	"context"
	"errors"
	"log/slog"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/witnesses"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// logSource is the log, where it is.
type logSource struct {
	at    string
	store logstore.Store
	// witnesses are those of a shared log that is to be owned, or nil.
	witnesses *witness.Group
}

func (o options) openSource(
	ctx context.Context, io ui.IO, log *slog.Logger, opened []resource.Opened,
) (s logSource, err error) {
	if s.at, err = logstore.Parse(o.place); err != nil {
		return s, err
	}
	if !o.apply || !logstore.IsShared(s.at) {
		s.store, err = place.Open(ctx, io, s.at)
		return s, err
	}
	s.witnesses, s.store, err = witnesses.Connect(ctx, witnesses.Config{Dir: o.witness,
		IsOptional: o.acceptNoWitness, Resources: opened, Logger: log}, s.at,
		logstore.Options{Getenv: io.Getenv, FailFast: true})
	return s, exit.WrapLogError(s.at, err)
}

func (s logSource) close() error {
	err := s.store.Close()
	if s.witnesses != nil {
		err = errors.Join(err, s.witnesses.Close())
	}
	return err
}

// logState is what was read of the log without owning it.
type logState struct {
	state *protocol.State
	txlog.Info
	// running says that a coordinator uses the log, or did while it was read.
	running bool
}

// identityOf returns the registered identity of a resource, or zero.
func (l logState) identityOf(name string) txn.Identity {
	for _, r := range l.state.Resources() {
		if r.Name == name {
			return r.Identity
		}
	}
	return txn.Identity{}
}

// read reads the log. All of it is durable then.
func (s logSource) read(ctx context.Context) (l logState, err error) {
	if l.state, l.Info, err = coordinator.ReadStateFrom(ctx, s.store); err == nil {
		l.running, err = s.store.Sync(ctx, l.Info)
	}
	return l, exit.WrapLogError(s.at, err)
}

// prepareOwnership puts the log into the configuration of its next owner. It refuses while another
// one works.
func (s logSource) prepareOwnership(ctx context.Context, cfg *coordinator.Config) error {
	if s.witnesses != nil {
		cfg.Witness = s.witnesses
	}
	return exit.WrapLogError(s.at, s.store.Configure(ctx, cfg))
}
