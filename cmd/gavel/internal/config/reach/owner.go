package reach

import (
	"context"
	"errors"
	"time"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/logstore"
)

// HasSharedLog reports whether the settings file names a log in PostgreSQL or etcd.
func (t *Target) HasSharedLog() bool {
	set, err := t.File.Load()
	return err == nil && logstore.IsShared(set.Data)
}

// ReadOwner returns the gRPC address of the coordinator that works on the shared log of the
// settings file, or "" if none does.
func (t *Target) ReadOwner(ctx context.Context) (string, error) {
	set, err := t.File.Load()
	if err != nil {
		return "", err
	}
	store, err := place.Connect(ctx, t.getenv, set.Data)
	if err != nil {
		return "", err
	}
	defer store.Close()
	tip, err := store.Tip(ctx)
	var address string
	if err == nil && tip.Working {
		address, _, err = store.Owner(ctx)
	}
	if address == "" {
		return "", exit.WrapLogError(set.Data, err)
	}
	return parseAddrs(address)
}

// probeTimeout bounds the question whether the coordinator of a settings file serves.
const probeTimeout = time.Second

// chooseOwner returns the address of the shared log's owner, if the coordinator at addr is down or
// a standby. The log is not asked first: its secrets are often for the coordinator's user only. If
// it cannot be read, addr stays, and the error says why.
func (c *Coordinator) chooseOwner(
	ctx context.Context, addr string, opts []remote.Option,
) (string, error) {
	probeCtx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	err := dialAndCall(probeCtx, addr, opts, func(ctx context.Context, c *remote.Client) error {
		_, err := c.Notices(ctx)
		return err
	})
	isLate := probeCtx.Err() != nil
	if err == nil || !isLate && exit.Classify(err).Code != exit.Unreachable {
		return addr, nil
	}
	owner, logErr := c.ReadOwner(ctx)
	if owner == "" {
		return addr, logErr
	}
	if _, isDown := errors.AsType[*remote.ConnectError](err); isDown && owner != addr && !isLate {
		c.skipped = err
	}
	return owner, nil
}

// Skipped returns why the last call had no connection to the coordinator of the settings file, and
// went to the owner of its log. It is nil otherwise.
func (c *Coordinator) Skipped() error { return c.skipped }
