package postgres

import (
	"context"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
)

// slotsAfterRestart is what is known about max_prepared_transactions after the next restart.
//
// Every role sees pg_settings.pending_restart, but the server sets that only at a reload, and does
// not show the new value there. pg_file_settings has the value even without a reload, but only for
// superusers and roles with two separate grants.
type slotsAfterRestart struct {
	// isPending is set if a restart would change the setting.
	isPending bool
	// isKnown is set if the role can read pg_file_settings. value then applies after a restart.
	isKnown bool
	value   int
	// isOnCommandLine is set if the command line overrides the files. A reload then sets
	// pending_restart, although a restart changes nothing.
	isOnCommandLine bool
}

const (
	pendingSlotsSQL = `SELECT pending_restart::text, source,
		(has_table_privilege('pg_catalog.pg_file_settings', 'SELECT') AND
			has_function_privilege('pg_catalog.pg_show_all_file_settings()', 'EXECUTE'))::text
		FROM pg_settings WHERE name = 'max_prepared_transactions'`
	// The last entry wins. Without an entry, the default applies.
	fileSlotsSQL = `SELECT coalesce((SELECT setting FROM pg_file_settings
		WHERE lower(name) = 'max_prepared_transactions' ORDER BY seqno DESC LIMIT 1), '0')`
)

// readSlotsAfterRestart only refines the advice, so an error leaves the result unknown.
func readSlotsAfterRestart(
	ctx context.Context, conn *pgconn.PgConn, running int,
) (r slotsAfterRestart) {
	rows, err := queryRows(ctx, conn, pendingSlotsSQL)
	if err != nil || len(rows) == 0 {
		return r
	}
	if rows[0][1] == "command line" {
		return slotsAfterRestart{isOnCommandLine: true}
	}
	r.isPending = rows[0][0] == "true"
	if rows[0][2] != "true" {
		return r
	}
	text, err := queryValue(ctx, conn, fileSlotsSQL)
	if err != nil {
		return r
	}
	// PostgreSQL also reads octal and hexadecimal numbers.
	value, err := strconv.ParseInt(text, 0, 32)
	if err != nil {
		return r
	}
	return slotsAfterRestart{isPending: int(value) != running, isKnown: true, value: int(value)}
}

// isLowOnSlots reports whether the server is close to max_prepared_transactions.
func (f serverFacts) isLowOnSlots() bool {
	return f.maxSlots > 0 && f.usedSlots*100 >= f.maxSlots*slotsWarnPercent
}

func (f serverFacts) checkSlots() participant.Check {
	next, pending := f.restart, ""
	switch {
	case next.isPending && next.isKnown:
		pending = fmt.Sprintf("; restart pending: max_prepared_transactions becomes %d", next.value)
	case next.isPending:
		pending = "; restart pending: max_prepared_transactions has a new value, which this role " +
			"may not see"
	case f.maxSlots == 0 && !next.isKnown && !next.isOnCommandLine && f.provider == "":
		pending = "; a restart may be pending: this role sees that only after a reload"
	}
	fix := f.slotsAdvice()
	switch {
	case f.maxSlots == 0:
		return check.Fail(fix, "max_prepared_transactions is 0: nothing can be prepared%s", pending)
	case f.isLowOnSlots(), next.isKnown && next.value < min(f.maxSlots, f.maxConns):
		return check.Warn(fix, "%d of %d prepared slots are in use%s", f.usedSlots, f.maxSlots,
			pending)
	case f.maxSlots < f.maxConns:
		return check.Warn(fix, "max_prepared_transactions (%d) is lower than max_connections "+
			"(%d): PREPARE fails when all slots are in use%s", f.maxSlots, f.maxConns, pending)
	}
	return check.OK("%d of %d prepared slots are in use%s", f.usedSlots, f.maxSlots, pending)
}

// slotsAdvice never suggests overwriting a sufficient value that only needs a restart.
func (f serverFacts) slotsAdvice() string {
	const name, restart = "max_prepared_transactions",
		"restart, standbys first: they must not have less"
	next, enough := f.restart, max(f.maxConns, 2*f.maxSlots)
	if next.isKnown && next.value < f.maxSlots && !f.isLowOnSlots() {
		enough = max(f.maxConns, f.maxSlots)
	}
	set := f.provider.settingAdvice(name, strconv.Itoa(enough))
	switch {
	case next.isOnCommandLine:
		return fmt.Sprintf("set %s=%d on the command line of the server, which overrides its "+
			"files; then %s", name, enough, restart)
	case next.isPending && (!next.isKnown || next.value > f.maxSlots && next.value >= f.maxConns):
		return restart + "; then check again"
	case f.provider != "":
		return set + " -- unless it is set already; then " + restart
	case next.isKnown:
		return set + " SELECT pg_reload_conf(); -- then " + restart
	}
	// This role cannot see a value that was set without a reload.
	return set + " SELECT pg_reload_conf(); -- then " + restart + ". If a value is set already, " +
		"keep it, and only reload and restart"
}
