package mysql

import (
	"context"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
	"github.com/gavel-tx/gavel/internal/mysql/mybinlog"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
	"github.com/gavel-tx/gavel/txn"
)

// formatOptIn returns the command that makes a database a delegate. It names no resource, so
// doctor can merge the advice for all databases of a server.
func formatOptIn() string {
	return "-- Add --config with the settings file, so the command can check for a PostgreSQL " +
		"delegate.\n-- Add --application for the account of each application:\n" +
		shell.SetUp{Part: "markers"}.String()
}

// recentXASQL returns the accounts that have committed XA branches in this database within the last
// hour, and at least a minute after the opt-in. It reads only the server's newest rows.
const recentXASQL = `SELECT COALESCE(GROUP_CONCAT(DISTINCT user ORDER BY user SEPARATOR ', '), '')
	FROM (SELECT db, connection, user, made FROM gavel.branch ORDER BY number DESC LIMIT 10000) AS r
	WHERE CAST(db AS BINARY) = ` + branchsql.Database + `
	AND connection <> ` + branchsql.NoSession + `
	AND made > NOW() - INTERVAL 1 HOUR
	AND made > (SELECT made + INTERVAL 1 MINUTE FROM gavel.branch WHERE name = ` +
	branchsql.OptInName + `)`

// checkDelegate checks a database that has opted in. It reports whether the adapter can use the
// markers, and whether the database may still get XA branches.
func checkDelegate(
	ctx context.Context, s *session, place xabranch.Place,
) (c participant.Check, isUsable, usesXA bool) {
	_, err := readMarkers(ctx, s, readCommitted, []txn.ID{{}})
	if errors.Is(err, participant.ErrNoMarkers) {
		return check.Warn(grantTablesSQL(s)+";\n"+formatOptIn(),
			"the database has opted in as a delegate, but clients use XA, because gavel.marker "+
				"cannot be used: %v", err), false, true
	}
	var accounts string
	if err == nil {
		err = s.QueryRowContext(ctx, recentXASQL).Scan(&accounts)
	}
	switch {
	case err != nil:
		return check.Fail(check.RetryFix, "look at the markers: %v", err), false, true
	case accounts != "":
		return check.Warn(fmt.Sprintf("-- See \"When a delegate still gets XA\" in %s", guide),
			"database %s is a delegate, but these accounts have used XA there within the last "+
				"hour: %s", place.Database, accounts), true, true
	}
	return check.OK("the database is a delegate, and has no recent XA branches"), true, false
}

// checkMarkerSafety warns of the settings of a delegate's binary log that can split a transaction.
func checkMarkerSafety(
	ctx context.Context, s *session, place xabranch.Place,
) (checks []participant.Check) {
	if !place.IsDelegate || !place.BinaryLog {
		return nil
	}
	risks, err := mybinlog.FindRisks(ctx, s.Conn, place.Version, place.Database)
	for _, r := range risks {
		checks = append(checks, check.Warn(r.Fix, "%s", r.What))
	}
	switch {
	case errors.Is(err, mybinlog.ErrFiltersHidden):
		return append(checks, check.Skip("the binary log's filters were not checked: %v. To "+
			"check them, run %s;", err, mybinlog.FormatFilterGrant(s.account)))
	case err != nil:
		return append(checks, check.Warn(check.RetryFix, "look at the binary log: %v", err))
	case len(checks) == 0:
		return append(checks, check.OK("the binary log keeps the markers with their rows"))
	}
	return checks
}
