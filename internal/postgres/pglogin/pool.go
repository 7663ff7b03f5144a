package pglogin

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/participant/login"
)

const (
	// loginCheckInterval is the minimum time between two checks of a pooled connection's login.
	loginCheckInterval = time.Second
	// checkedAtKey is the CustomData key of the time of the last check.
	checkedAtKey = "gavel.login_checked_at"
)

// ReplaceDroppedLogins makes a pool replace the connections of a dropped login, if the credentials
// can change. Such a connection still answers pings, but has no privileges.
func ReplaceDroppedLogins(cfg *pgxpool.Config, credentials login.Source) {
	if login.FuncOf(credentials) == nil {
		return
	}
	cfg.PrepareConn = func(ctx context.Context, conn *pgx.Conn) (isUsable bool, _ error) {
		data := conn.PgConn().CustomData()
		if at, _ := data[checkedAtKey].(time.Time); time.Since(at) < loginCheckInterval {
			return true, nil
		}
		data[checkedAtKey] = time.Now()
		// After any error the pool connects again, and reports the error of that attempt.
		return conn.PgConn().Exec(ctx, "SELECT session_user").Close() == nil, nil
	}
}
