package mysql

import (
	"context"
	"fmt"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/txn"
)

// Ping implements participant.Pinger. A server that rejects the connection, for example because it
// is full, has responded too.
func (r *Resource) Ping(ctx context.Context, _ txn.Fence) error {
	return r.shared.Ping(ctx, func() error {
		conn, err := r.connector.db.Conn(ctx)
		if err == nil {
			err = conn.PingContext(ctx)
			xabranch.Discard(conn)
		}
		if err != nil && xabranch.Number(err) == 0 {
			return fmt.Errorf("mysql: ping: %w", err)
		}
		return nil
	})
}
