package postgres

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Extra opens connections beyond a pool's limit. Deadlocked transactions may hold all pool
// connections, and detecting the deadlock needs one more. The channel's capacity limits the number
// of extra connections.
type Extra chan struct{}

const closeTimeout = time.Second

// Lend calls f with a new connection and then closes the connection. It waits for a free slot until
// ctx ends. It calls configure each time, because an earlier password may have expired.
func (e Extra) Lend(
	ctx context.Context, configure func(context.Context) (*pgx.ConnConfig, error),
	f func(*pgconn.PgConn) error,
) error {
	select {
	case e <- struct{}{}:
		defer func() { <-e }()
	case <-ctx.Done():
		return ctx.Err()
	}
	config, err := configure(ctx)
	if err != nil {
		return err
	}
	config.Tracer = nil
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return err
	}
	defer func() {
		closeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
		// The server ends the session even if Close fails.
		_ = conn.Close(closeCtx)
	}()
	return f(conn.PgConn())
}
