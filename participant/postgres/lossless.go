package postgres

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
)

// losslessCaveat describes the checks that are disabled if failovers are declared lossless.
const losslessCaveat = "failovers are declared lossless, by role " + pgbranch.LosslessRole +
	": gavel reads no WAL positions, and cannot notice lost commits, an old primary or a " +
	"restored backup"

// checkLossless checks a primary whose failovers are declared lossless. It warns if the server can
// report WAL positions, because the declaration then disables checks needlessly.
func checkLossless(ctx context.Context, conn *pgconn.PgConn) participant.Check {
	shows, err := pgbranch.ShowsPositions(ctx, conn)
	switch {
	case err != nil:
		return failedProbe("look for WAL positions", err)
	case shows:
		return check.Warn("DROP ROLE "+pgbranch.LosslessRole+"; -- while no transaction runs",
			"%s, although this server shows its positions", losslessCaveat)
	}
	return check.OK("%s", losslessCaveat)
}
