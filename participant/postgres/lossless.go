package postgres

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
)

// losslessCaveat describes the checks that are disabled if failovers are declared lossless.
const losslessCaveat = "failovers are declared lossless, by role " + pgbranch.LosslessRole +
	": gavel reads no WAL positions, and cannot notice lost commits, an old primary or a " +
	"restored backup"

// checkLossless checks a primary whose failovers are declared lossless. It warns if the server can
// report WAL positions and has no synchronous standby. The declaration is then needless or false.
// With such a standby, the declaration lets recovery trust the absence of a delegate's marker.
func checkLossless(ctx context.Context, conn *pgconn.PgConn) participant.Check {
	shows, err := pgbranch.ShowsPositions(ctx, conn)
	var standbys string
	if err == nil {
		standbys, err = queryValue(ctx, conn, "SHOW synchronous_standby_names")
	}
	switch {
	case err != nil:
		return failedProbe("look for WAL positions", err)
	case shows && standbys == "":
		return check.Warn("DROP ROLE "+pgbranch.LosslessRole+"; -- while no transaction runs",
			"%s, although this server shows its positions and has no synchronous standby",
			losslessCaveat)
	}
	return check.OK("%s", losslessCaveat)
}
