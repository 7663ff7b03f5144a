package pgsession

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
)

// checkPrepare prepares a test transaction as the clients' role, and has the finisher roll it back.
// Only this test proves that both roles have the necessary privileges.
func (d *Database) checkPrepare(ctx context.Context) participant.Check {
	err := d.withConn(ctx, func(c *pgxpool.Conn) error { return d.runProbe(ctx, c.Conn()) })
	const codeNoSlots = "55000"
	if pgbranch.SQLState(err) == codeNoSlots {
		return participant.Check{Level: participant.LevelWarn,
			What: "max_prepared_transactions is 0: --execute and --sql prepare their branches, " +
				"also at a delegate",
			Fix: "set max_prepared_transactions to at least max_connections, at standbys first, " +
				"and restart the server"}
	}
	if err != nil {
		return participant.Check{Level: participant.LevelWarn,
			What: fmt.Sprintf("a transaction of role %s cannot be prepared and finished: %v",
				d.role, err),
			Fix: "apply the other fixes first; if there are none, point the URL of --execute or " +
				"--sql at the resource's database"}
	}
	return participant.Check{Level: participant.LevelOK, What: fmt.Sprintf("a transaction was "+
		"prepared as role %s, and rolled back by the role that finishes branches", d.role)}
}

// runProbe leaves the connection unchanged or closed. If the finisher cannot roll back the test
// transaction, runProbe rolls it back as its owner.
func (d *Database) runProbe(ctx context.Context, conn *pgx.Conn) error {
	// The probe does not need to wait for a standby.
	err := execCommand(ctx, conn, "BEGIN; SET LOCAL synchronous_commit = local")
	if err != nil {
		return err
	}
	name := ""
	err = conn.QueryRow(ctx, "SELECT pg_catalog.pg_current_xact_id()::text",
		pgx.QueryExecModeExec).Scan(&name)
	if err == nil {
		err = pgbranch.Own(ctx, conn.PgConn(), d.prepareOptions())
	}
	var owner string
	if err == nil {
		err = conn.QueryRow(ctx, "SELECT current_user::text", pgx.QueryExecModeExec).Scan(&owner)
	}
	if err != nil {
		return errors.Join(err, execCommand(ctx, conn, "ROLLBACK"))
	}
	name = postgres.ProbeName(conn.PgConn().PID(), name)
	if err := execCommand(ctx, conn, "PREPARE TRANSACTION '"+name+"'"); err != nil {
		return err
	}
	if err = d.cfg.Probes.EndProbe(ctx, name); err == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	for _, sql := range []string{"SET ROLE " + pgbranch.QuoteIdentifier(owner),
		"ROLLBACK PREPARED '" + name + "'", "RESET ROLE"} {
		_ = execCommand(ctx, conn, sql) // EndProbe's error is returned instead.
	}
	return err
}
