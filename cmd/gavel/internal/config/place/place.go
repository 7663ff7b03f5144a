// Package place opens logs for commands: calls fail fast, and errors have exit codes.
package place

import (
	"context"
	"errors"

	"github.com/spf13/pflag"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/txn"
)

// Var adds a flag whose value is a place.
func Var(flags *pflag.FlagSet, p *string, name, usage string) {
	input.ParsedVar(flags, p, name, usage, logstore.Parse)
}

// Connect connects to a shared log. The caller closes the result.
func Connect(ctx context.Context, getenv func(string) string, at string) (*logstore.Shared, error) {
	s, err := logstore.Connect(ctx, at, logstore.Options{Getenv: getenv, FailFast: true})
	return s, exit.WrapLogError(at, err)
}

// Open opens a place of any kind. The caller closes the result.
func Open(ctx context.Context, io ui.IO, at string) (logstore.Store, error) {
	s, err := logstore.Open(ctx, at, logstore.Options{Getenv: io.Getenv, FailFast: true})
	return s, exit.WrapLogError(at, err)
}

// Read calls read with the store of a place.
func Read(ctx context.Context, io ui.IO, at string, read func(logstore.Store) error) error {
	s, err := Open(ctx, io, at)
	if err != nil {
		return err
	}
	defer s.Close()
	return exit.WrapLogError(at, read(s))
}

// OpenSite is [Open] for a command that creates, adopts or moves a log. It changes nothing.
func OpenSite(
	ctx context.Context, io ui.IO, at string, isLossless bool,
) (logstore.Store, logstore.Site, error) {
	s, err := Open(ctx, io, at)
	if err != nil {
		return nil, logstore.Site{}, err
	}
	site, err := s.Site(ctx, isLossless)
	if err != nil {
		return nil, logstore.Site{}, errors.Join(exit.WrapLogError(at, err), s.Close())
	}
	return s, site, nil
}

// Create creates a log, which replaces the lost logs if there are any.
func Create(
	ctx context.Context, io ui.IO, at string, lost []txn.LogID, isLossless bool,
) (txn.LogID, error) {
	s, site, err := OpenSite(ctx, io, at, isLossless)
	if err != nil {
		return 0, err
	}
	defer s.Close()
	if _, err := s.PrepareTarget(); err != nil {
		return 0, &exit.Error{Code: exit.Refused, What: err.Error(), Err: err}
	}
	if len(lost) > 0 {
		return coordinator.Replace(input.WithOperator(ctx, ""), site.Mover, lost...)
	}
	return coordinator.InitIn(ctx, site.Creator)
}
