package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
)

// probePrefix starts the names of probes, the test transactions that Describe prepares. Branches
// have a different prefix, so a sweep never mistakes a probe for a branch.
const probePrefix = "gavelprobe."

// isOldProbeSQL selects abandoned probes that this role can roll back. A probe is abandoned if its
// session has ended, for example because its process was killed.
const isOldProbeSQL = `database = current_database() AND gid ~ '^gavelprobe[.][0-9]+[.][0-9]+$'
	AND split_part(gid, '.', 2) NOT IN (SELECT pid::text FROM pg_stat_activity)
	AND pg_has_role(session_user, owner, ` + pgserver.SetRolePrivilege + `)`

// probePrepare prepares a test transaction as the owner role, and rolls it back. The backend PID
// and the XID make its name unique. The probe does not wait for a standby: if the standby were
// down, the transaction would stay prepared until the next Describe.
func (r *Resource) probePrepare(ctx context.Context, conn *pgconn.PgConn) error {
	removeProbes(ctx, conn)
	setRole := "SELECT 1"
	if r.config.OwnerRole != "" {
		setRole = "SET ROLE " + pgbranch.QuoteIdentifier(r.config.OwnerRole)
	}
	xid, err := queryValue(ctx, conn, "BEGIN; SELECT pg_current_xact_id()::text")
	if err != nil {
		return fmt.Errorf("BEGIN failed: %w", err)
	}
	name := ProbeName(conn.PID(), xid)
	if _, err := queryAll(ctx, conn, setRole+"; PREPARE TRANSACTION '"+name+"'"); err != nil {
		return fmt.Errorf("PREPARE TRANSACTION failed: %w", err)
	}
	if _, err := queryAll(ctx, conn, "ROLLBACK PREPARED '"+name+"'"); err != nil {
		return fmt.Errorf("ROLLBACK PREPARED failed: %w", err)
	}
	return nil
}

// ProbeName returns the prepared name for a test transaction with this backend PID and XID. The
// adapter rolls back a leftover test transaction once its session has ended.
func ProbeName(pid uint32, xid string) string {
	return fmt.Sprintf("%s%d.%s", probePrefix, pid, xid)
}

// EndProbe rolls back a transaction named by [ProbeName], as the role that finishes branches.
func (r *Resource) EndProbe(ctx context.Context, name string) error {
	conn, err := r.connector.dial(ctx, "gavel")
	if err != nil {
		return err
	}
	defer closeConn(conn)
	owner, err := queryValue(ctx, conn, "SET synchronous_commit = local; SELECT owner::text "+
		"FROM pg_prepared_xacts WHERE gid = "+quoteLiteral(name))
	if err != nil {
		return err
	}
	if _, err := queryAll(ctx, conn, "SET ROLE "+pgbranch.QuoteIdentifier(owner)); err != nil {
		return err
	}
	_, err = queryAll(ctx, conn, "ROLLBACK PREPARED "+quoteLiteral(name))
	return err
}

func failedProbe(act string, err error) participant.Check {
	return check.Fail(check.AfterOthersFix, "%s failed: %v", act, err)
}

// addProbe adds the result of a probe to d. A lost connection is returned as an error, because a
// failed check would block new branches. If the server is out of slots, d.Used is set to d.Limit.
func (r *Resource) addProbe(
	ctx context.Context, conn *pgconn.PgConn, d participant.Description,
) (participant.Description, error) {
	const codeOutOfSlots = "53200"
	result := check.OK("a transaction was prepared and rolled back")
	if err := r.probePrepare(ctx, conn); err != nil {
		if conn.IsClosed() || ctx.Err() != nil {
			return participant.Description{},
				fmt.Errorf("postgres: describe %s: %w", r.config.Name, err)
		}
		if pgbranch.SQLState(err) == codeOutOfSlots {
			d.Used = d.Limit
		}
		result = check.Fail(check.AfterOthersFix, "%v", err)
	}
	d.Checks = append(d.Checks, result)
	return d, nil
}

// removeProbes rolls back abandoned probes, which occupy slots and hold back VACUUM. If a rollback
// fails, the probe counts as another program's transaction, and the next listing retries. The
// session keeps synchronous_commit = local afterwards.
func removeProbes(ctx context.Context, conn *pgconn.PgConn) {
	rows, err := queryRows(ctx, conn, `SET synchronous_commit = local;
		SELECT gid, owner FROM pg_prepared_xacts WHERE `+isOldProbeSQL)
	if err != nil {
		return
	}
	for _, row := range rows {
		for _, sql := range []string{"SET ROLE " + pgbranch.QuoteIdentifier(row[1]),
			"ROLLBACK PREPARED '" + row[0] + "'", "RESET ROLE"} {
			_, _ = queryAll(ctx, conn, sql)
		}
	}
}

// sweepProbes removes old probes over a separate connection.
func (r *Resource) sweepProbes(ctx context.Context) {
	conn, err := r.connector.dial(ctx, "gavel")
	if err != nil {
		return
	}
	defer closeConn(conn)
	removeProbes(ctx, conn)
}
