package postgres

import (
	"cmp"
	"context"
	"strconv"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgsettings"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
)

// OpenSpares opens two idle connections, with which a standby coordinator can take over and finish
// branches while the server refuses new connections. Call it periodically to replace broken
// connections, but not after Close.
//
// It returns an error if it cannot connect, if 90 % of the server's connections are in use, or if
// the spare connections of this process would exceed 10 % of the login's limit at the server.
func (r *Resource) OpenSpares(ctx context.Context) error { return r.connector.spares.Open(ctx) }

// CloseSpares closes the unused connections of [Resource.OpenSpares].
func (r *Resource) CloseSpares() { r.connector.spares.Close() }

func (k *connector) spareDialect() sqlresource.SpareDialect[*session] {
	return sqlresource.SpareDialect[*session]{Count: countConnections, Reset: k.resetSpare,
		Dial: func(ctx context.Context) (*session, error) {
			conn, err := k.dial(ctx, "gavel spare")
			return &session{PgConn: conn}, err
		},
		IsFull: func(err error) bool { return pgbranch.SQLState(err) == codeTooManyConnections }}
}

// spareRoomSQL adds the used connections, and the lowest limit of server, role and database.
const spareRoomSQL = `SELECT started, allowed, (` + connectionsSQL + `), least(allowed,
		(SELECT nullif(rolconnlimit, -1) FROM pg_roles WHERE rolname = session_user),
		(SELECT nullif(datconnlimit, -1) FROM pg_database WHERE datname = current_database()))
	FROM (` + serverSQL + `) AS server (started, allowed)`

func countConnections(ctx context.Context, s *session) (participant.Connections, int, error) {
	rows, err := queryRows(ctx, s.PgConn, spareRoomSQL)
	if err != nil {
		return participant.Connections{}, 0, err
	}
	limit, limitErr := strconv.Atoi(rows[0][1])
	used, usedErr := strconv.Atoi(rows[0][2])
	loginLimit, loginErr := strconv.Atoi(rows[0][3])
	return participant.Connections{Server: "postgres " + rows[0][0], Used: used, Limit: limit},
		loginLimit, cmp.Or(limitErr, usedErr, loginErr)
}

// resetSpare undoes the effects of Describe. Its probe changes the role, and turns off the wait for
// synchronous standbys.
func (k *connector) resetSpare(ctx context.Context, s *session) error {
	if err := k.checkLogin(ctx, s); err != nil {
		return err
	}
	sql := "RESET ROLE; RESET ALL"
	if !s.Idle() {
		sql = "ROLLBACK; " + sql
	}
	if _, err := queryRows(ctx, s.PgConn, sql); err != nil {
		return err
	}
	return pgsettings.Set(ctx, s.PgConn)
}

// connectOrTakeSpare is connect for the sessions that recovery needs.
func (k *connector) connectOrTakeSpare(
	ctx context.Context, application string, purpose sqlresource.Purpose,
) (*session, error) {
	s, err := k.connect(ctx, application)
	if err == nil {
		return s, nil
	}
	if s, err = k.spares.Take(ctx, purpose, err); err != nil {
		return nil, err
	}
	// Other processes read the epoch of a resolver lock from this name.
	_, err = queryRows(ctx, s.PgConn, "SET application_name = "+quoteLiteral(application))
	if err != nil {
		<-s.Discard()
		return nil, err
	}
	return k.verifyConn(ctx, s.PgConn)
}
