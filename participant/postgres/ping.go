package postgres

import (
	"context"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// Ping implements participant.Pinger. A server without a free connection has responded too.
func (r *Resource) Ping(ctx context.Context, _ txn.Fence) error {
	return r.shared.Ping(ctx, func() error {
		conn, err := r.connector.dial(ctx, "gavel ping")
		if err == nil {
			closeConn(conn)
		} else if pgbranch.SQLState(err) != codeTooManyConnections {
			return err
		}
		return nil
	})
}

// Ping implements participant.Pinger.
func (o *ReadOnly) Ping(ctx context.Context, f txn.Fence) error { return o.r.Ping(ctx, f) }
