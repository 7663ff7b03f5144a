package logstore

import (
	"context"
	"errors"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/internal/logstore/etcdkv"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

const (
	// These limits apply with [Options.FailFast]. The hosts of PostgreSQL are tried in turn.
	etcdCommandTimeout     = 5 * time.Second
	postgresCommandTimeout = 10 * time.Second
	// maxReadAttempts bounds the attempts to read a log that is being compacted.
	maxReadAttempts = 5
)

// Shared is the [Store] of a log in PostgreSQL or etcd.
type Shared struct {
	etcdlog.Store
	// Postgres is nil for a log in etcd.
	Postgres *pglog.Client

	etcd etcdkv.KV
	// name is the value of gavel_log in the place.
	place, name string
	// formatSibling returns the place of another log at the same server, without secrets.
	formatSibling func(name string) string
	close         func() error
}

// Connect is [Open] for a shared log. It waits only for the login at etcd; the calls of the store
// report other faults of the server.
func Connect(ctx context.Context, place string, o Options) (s *Shared, err error) {
	if place, err = Parse(place); err != nil {
		return nil, err
	}
	timeout := postgresCommandTimeout
	if InEtcd(place) {
		timeout = etcdCommandTimeout
		s, err = connectEtcd(ctx, place, dsn.Source{Getenv: o.Getenv})
	} else {
		s, err = connectPostgres(place, o)
	}
	if err == nil && o.FailFast {
		s.Patience = timeout
	}
	return s, err
}

// Dump implements [Store].
func (s *Shared) Dump(ctx context.Context, v txlog.Visitor) error {
	_, err := s.Read(ctx, v.Entry)
	return err
}

// Stat implements [Store].
func (s *Shared) Stat(ctx context.Context) (info txlog.Info, owner string, err error) {
	var tip etcdlog.Tip
	err = retryIfMoved(func() (err error) {
		if tip, err = s.Tip(ctx); err == nil {
			info, err = readSharedInfo(ctx, s.Store)
		}
		return err
	})
	if tip.Working {
		owner = tip.Address
	}
	return info, owner, err
}

// readSharedInfo also counts the tables of idempotency keys that the log names.
func readSharedInfo(ctx context.Context, s etcdlog.Store) (txlog.Info, error) {
	tables, size := 0, int64(0)
	info, err := s.Read(ctx, func(e txlog.Entry) error {
		if !e.FromSnapshot {
			return nil
		}
		// A record of a newer version does not keep the log from being described.
		r, _ := record.Decode(e.Record)
		if table, ok := r.(protocol.TableRecord); ok {
			tables, size = tables+1, size+keytable.Size(table.Keys)
		}
		return nil
	})
	info.Tables, info.TableBytes = tables, size
	return info, err
}

// retryIfMoved reads a log again if its server no longer has what was being read.
func retryIfMoved(read func() error) (err error) {
	for try := 1; try == 1 || try <= maxReadAttempts && errors.Is(err, txlog.ErrMoved); try++ {
		err = read()
	}
	return err
}

// Verify implements [Store].
func (s *Shared) Verify(ctx context.Context, progress func(_, _ int64)) (txlog.Report, error) {
	var rep txlog.Report
	err := retryIfMoved(func() (err error) {
		rep, err = s.Store.Verify(ctx, progress)
		// The keys of a log that was set aside are deleted when the next log starts at its place.
		if err == nil && len(rep.Faults) == 0 && s.Postgres != nil && !s.isAside() {
			err = verifyKeys(ctx, s.Store, &rep, progress)
		}
		return err
	})
	return rep, err
}

// Sync implements [Store]. The server returns only durable records.
func (s *Shared) Sync(ctx context.Context, info txlog.Info) (bool, error) {
	tip, err := s.Tip(ctx)
	return tip.Working || tip.LSN != info.Tail, err
}

// Configure implements [Store].
func (s *Shared) Configure(ctx context.Context, cfg *coordinator.Config) error {
	free, err := s.Idle(ctx)
	cfg.Tenure = pglog.Tenure{Store: free} // It opens any etcdlog.Store.
	return err
}

// Site implements [Store].
func (s *Shared) Site(ctx context.Context, isLossless bool) (Site, error) {
	if s.Postgres == nil {
		return Site{etcdkv.Site{Store: s.Store}, s.Store}, nil
	}
	return s.openPostgresSite(ctx, isLossless)
}

// PrepareTarget implements [Store]. A reference has no meaning on another machine.
func (s *Shared) PrepareTarget() (string, error) {
	if dsn.IsReference(s.place) {
		return s.formatSibling(s.name), nil
	}
	return s.place, nil
}

// AsidePlace implements [Store].
func (s *Shared) AsidePlace(name string) string { return s.formatSibling(name) }

// Close implements [Store].
func (s *Shared) Close() error { return s.close() }

// ServerID returns the system identifier of the server of a log that was read, or 0 for etcd.
func (s *Shared) ServerID() uint64 {
	if s.Postgres == nil {
		return 0
	}
	return s.Postgres.System()
}

// ExplainCopy returns why a log that was read as a copy cannot be opened: a *pglog.StoppedError, or
// else a *txlog.CopyError.
func (s *Shared) ExplainCopy(ctx context.Context) error {
	_, err := s.Idle(ctx)
	if _, isStopped := errors.AsType[*pglog.StoppedError](err); isStopped {
		return err
	}
	return &txlog.CopyError{Dir: s.place}
}
