package pglog

import (
	"context"
	"errors"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// Site is the location of a log for coordinator.AdoptIn, Move and Replace. Call [Client.Setup]
// before moving a log to a new location.
type Site struct {
	etcdlog.Store
	c *Client
}

// Site returns the location of the log, and does not call the server.
func (c *Client) Site() Site { return Site{c.Store(), c} }

const replaceSecretSQL = `UPDATE gavel.log_head h SET secret = DEFAULT
	WHERE h.name = $1 AND ` + isCurrentSQL

// SetAside implements [coordinator.Site]. A log that has stopped can be replaced, but not moved.
func (s Site) SetAside(ctx context.Context, to string) (coordinator.Aside, error) {
	if to == "" {
		if err := s.c.markAsCopy(ctx); err != nil {
			return coordinator.Aside{}, err
		}
	}
	old, err := s.Store.SetAside(ctx, to)
	if err == nil && to == "" {
		// Replace the secret, because a copied secret would also authenticate to the replicas that
		// use the original log.
		_, err = s.c.execDurable(ctx, replaceSecretSQL)
	}
	if old.Prefix == s.Prefix {
		return coordinator.Aside{}, err
	}
	return coordinator.Aside{Reader: old, Name: old.Prefix, Done: s.Done}, err
}

// markAsCopy makes the location of a stopped log writable. The log can never be opened afterwards,
// so markAsCopy fails if its owner is still running.
func (c *Client) markAsCopy(ctx context.Context) error {
	h, err := c.readHead(ctx)
	if err != nil || h.isCurrent {
		return err
	}
	tip, err := c.uncheckedStore().Tip(ctx)
	if err != nil && !errors.Is(err, txlog.ErrNotALog) {
		return err
	}
	if tip.Working {
		return &txlog.LockedError{Dir: c.cfg.Name, Host: tip.Address}
	}
	_, err = c.bindServer(ctx, h, newClusterID())
	return err
}
