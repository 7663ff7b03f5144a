package pgxtx

import (
	"context"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// ErrNoOutbox is wrapped by the error of Notify, Publish and Once at a database that is not set up
// for them.
var ErrNoOutbox = errors.New("pgxtx: the application's role cannot write into the tables of the " +
	"outbox")

// Notify sends a notification to all sessions that LISTEN on a channel, once the transaction of ctx
// has committed. If it rolls back, nothing is sent. PostgreSQL refuses to prepare a transaction
// that has run NOTIFY or pg_notify itself, so the notification is written into the table
// gavel.outbox, and the coordinator or the sidecar of the database sends it, usually within
// milliseconds. If that process is down, the notification is sent when it is back.
//
// Equal notifications that are sent at the same time may arrive as one. The channel takes 1 to 63
// bytes, and the payload up to 7,999. Like a statement of [DB.Queue], Notify needs no round trip.
func (db *DB) Notify(ctx context.Context, channel, payload string) error {
	var err error
	switch {
	case channel == "" || len(channel) > pgbranch.MaxChannel:
		err = fmt.Errorf("pgxtx: %s: a channel must have 1 to %d bytes (got %d)", db.resource,
			pgbranch.MaxChannel, len(channel))
	case len(payload) > pgbranch.MaxPayload:
		err = fmt.Errorf("pgxtx: %s: a notification must have at most %d bytes (got %d)",
			db.resource, pgbranch.MaxPayload, len(payload))
	}
	return db.queueOutboxWrite(ctx, err, pgbranch.PutNotification, channel, payload)
}

// queueOutboxWrite queues a statement for the outbox, unless argErr is set.
func (db *DB) queueOutboxWrite(ctx context.Context, argErr error, sql string, args ...any) error {
	if argErr != nil {
		client.Fail(ctx, argErr)
		return argErr
	}
	b, err := db.joinBranch(ctx)
	if err != nil {
		return err
	}
	if err = db.queueOrExec(ctx, anyRows, sql, args); err != nil {
		return db.wrapOutboxError(err)
	}
	b.wroteOutbox.Store(true)
	return nil
}

func (db *DB) wrapOutboxError(err error) error {
	if pgbranch.NoTable(err) {
		return fmt.Errorf("%w: %w; run: %s", ErrNoOutbox, err, shell.SetUp{Part: "outbox",
			Resource: db.resource, Application: db.pool.Config().ConnConfig.User})
	}
	return err
}
