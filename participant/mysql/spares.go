package mysql

import (
	"cmp"
	"context"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
)

// The server's errors for max_connections, max_user_connections, and the limits of an account.
const (
	numTooManyConnections     = 1040
	numTooManyUserConnections = 1203
	numUserLimitReached       = 1226
)

// OpenSpares opens two idle connections, with which a standby coordinator can take over and finish
// branches while the server refuses new connections. Call it periodically to replace broken
// connections, but not after Close.
//
// It returns an error if it cannot connect, if 90 % of the server's connections are in use, or if
// the spare connections of this process would exceed 10 % of the account's limit at the server.
func (r *Resource) OpenSpares(ctx context.Context) error { return r.connector.spares.Open(ctx) }

// CloseSpares closes the unused connections of [Resource.OpenSpares].
func (r *Resource) CloseSpares() { r.connector.spares.Close() }

func (k *connector) spareDialect() sqlresource.SpareDialect[*session] {
	return sqlresource.SpareDialect[*session]{Dial: k.dial, Count: countConnections,
		Reset: resetSpare, IsFull: isServerFull}
}

func isServerFull(err error) bool {
	n := xabranch.Number(err)
	return n == numTooManyConnections || n == numTooManyUserConnections || n == numUserLimitReached
}

func countConnections(
	ctx context.Context, s *session,
) (c participant.Connections, accountLimit int, err error) {
	err = s.QueryRowContext(ctx, serverSQL+", @@max_user_connections").
		Scan(&c.Server, &c.Limit, &accountLimit)
	if err == nil {
		err = s.QueryRowContext(ctx, "SHOW GLOBAL STATUS LIKE 'Threads_connected'").
			Scan(new(string), &c.Used)
	}
	return c, min(cmp.Or(accountLimit, c.Limit), c.Limit), err
}

// resetSpare fails if the session's account was dropped, or if a probe of Describe is still open.
func resetSpare(ctx context.Context, s *session) error {
	_, err := s.ExecContext(ctx, "ROLLBACK")
	if err == nil {
		_, err = xabranch.Look(ctx, s.Conn)
	}
	return err
}
