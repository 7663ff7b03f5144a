package sqltx

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/txn"
)

// A MariaDB statement that waits for a lock does not notice that its connection was closed. It
// keeps waiting for up to innodb_lock_wait_timeout, and its branch keeps its locks. So the
// statement has to be killed from another connection.

// killTimeout limits the wait for a connection to send KILL on, and the wait for the response.
const killTimeout = time.Second

// cancelStatement kills the running statement. ctx is cancelled when the statement returns.
func (s *mariaSession) cancelStatement(ctx context.Context) {
	acquireCtx, cancelAcquire := context.WithTimeout(ctx, killTimeout)
	defer cancelAcquire()
	other, err := s.db.pool.Conn(acquireCtx)
	if err != nil {
		if ctx.Err() == nil {
			s.Cut() // Closing this connection frees a pool slot for endSession.
		}
		return
	}
	defer other.Close()
	killCtx, cancelKill := context.WithTimeout(context.WithoutCancel(ctx), killTimeout)
	defer cancelKill()
	if err = s.sendKill(killCtx, other, "QUERY"); err != nil {
		// The KILL may still arrive, and must not hit the session's next transaction.
		s.Cut()
		xabranch.Discard(s.conn)
	}
}

// endSession kills the server session of a closed connection. If the server does not respond, the
// session lasts until its statement finishes.
func (s *mariaSession) endSession() {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), killTimeout)
	defer cancel()
	if other, err := s.db.pool.Conn(ctx); err == nil {
		_ = s.sendKill(ctx, other, "CONNECTION")
		_ = other.Close()
	}
}

// sendKill kills the session or its statement, if the session still holds the branch's lock. The
// check is needed because a restarted server reuses session ids.
func (s *mariaSession) sendKill(ctx context.Context, other *sql.Conn, scope string) error {
	if s.delegate != nil && scope == "CONNECTION" {
		return s.delegate.Kill(ctx, other) // A lone delegate has no user lock.
	}
	sessions, err := xabranch.Holders(ctx, other, []txn.Name{s.xa.Name()})
	if err != nil || sessions[0] != uint64(s.seat.Session) {
		return err
	}
	_, err = other.ExecContext(ctx, fmt.Sprintf("KILL %s %d", scope, s.seat.Session))
	return err
}
