package logstore

import (
	"context"
	"log/slog"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// Store is the place of a log, of any kind. The place need not contain a log. The methods take no
// lock and change no record, so they work while a coordinator uses the log.
type Store interface {
	coordinator.Reader
	// Dump visits all records that are still stored. Only a directory has frames.
	Dump(ctx context.Context, v txlog.Visitor) error
	// Stat describes the log. owner is the address of a shared log's working owner, or empty.
	Stat(ctx context.Context) (info txlog.Info, owner string, err error)
	// Verify reads every byte of the log and of its idempotency keys.
	Verify(ctx context.Context, progress func(done, total int64)) (txlog.Report, error)
	// Sync makes the records that were read durable. It reports whether a coordinator uses the log,
	// or has used it since the read that returned info.
	Sync(ctx context.Context, info txlog.Info) (isInUse bool, err error)
	// Configure makes cfg open this log. It returns an error if a shared log has a working owner.
	Configure(ctx context.Context, cfg *coordinator.Config) error
	// Site checks that the place can be written, and returns the means to do so. isLossless is the
	// declaration about failovers for a log that is created in PostgreSQL.
	Site(ctx context.Context, isLossless bool) (Site, error)
	// PrepareTarget creates missing parent directories. It returns a name of the place that is
	// valid on other machines too.
	PrepareTarget() (string, error)
	// AsidePlace returns the place of a log that was set aside under this name.
	AsidePlace(name string) string
	Close() error
}

// Site creates, adopts and moves logs.
type Site struct {
	// Mover is not embedded, because the coordinator finds idempotency keys by its concrete type.
	Mover   coordinator.Site
	Creator coordinator.Creator
}

// Options configure the connection to a shared log.
type Options struct {
	// Getenv resolves references. It has no default.
	Getenv func(string) string
	// FailFast makes calls fail within seconds if the server is silent. Defaults to false.
	FailFast bool
	// AskWitnesses is passed to [pglog.Config].
	AskWitnesses func(context.Context, txn.Fence) error
	// Logger receives the lines about outages and failovers. Defaults to none.
	Logger *slog.Logger
}

// Open returns the store of a place that [Parse] has returned. Close the store after use.
func Open(ctx context.Context, place string, o Options) (Store, error) {
	if !IsShared(place) {
		return directory{coordinator.Directory{FS: vfs.OS(), Dir: place}}, nil
	}
	return Connect(ctx, place, o)
}

// verifyKeys adds the tables of idempotency keys to a report without faults.
func verifyKeys(
	ctx context.Context, at coordinator.Reader, rep *txlog.Report, progress func(done, total int64),
) (err error) {
	before := rep.Checked
	rep.Faults, err = coordinator.VerifyKeysIn(ctx, at, func(done, total int64) {
		progress(done, total)
		rep.Checked = before + done
	})
	return err
}
