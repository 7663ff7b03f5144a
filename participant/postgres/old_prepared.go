package postgres

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
)

const (
	// maxOldReported limits the old prepared transactions that are reported individually.
	maxOldReported = 3
	// wraparoundAge is the XID age at which a server is halfway to rejecting all writes. VACUUM
	// cannot lower the age while the transaction is prepared.
	wraparoundAge = 1_000_000_000
)

// oldPrepared describes an overdue prepared transaction and its impact.
type oldPrepared struct {
	// gid is quoted as an SQL literal.
	gid, owner string
	isBranch   bool
	age        time.Duration
	// xidAge is the age of the XID. VACUUM must keep every row deleted since that XID.
	xidAge int
	// lockedTables counts locked tables. waiters counts directly and indirectly blocked sessions.
	lockedTables, waiters int
}

// oldPreparedSQL lists the database's oldest prepared transactions. The first column is the total.
const oldPreparedSQL = `WITH RECURSIVE prepared AS MATERIALIZED (
		SELECT gid, transaction AS xid, coalesce(owner, '') AS owner, prepared AS since,
			` + isBranchSQL + ` AS ours, count(*) OVER () AS total
		FROM pg_prepared_xacts WHERE database = current_database()
			AND gid NOT LIKE '` + probePrefix + `%%'
			AND prepared < clock_timestamp() - interval '%d milliseconds'
		ORDER BY prepared LIMIT %d),
	` + blockedSQL + `
	SELECT total::text, quote_literal(gid), owner, ours::text,
		(extract(epoch FROM clock_timestamp() - since) * 1000)::bigint::text, age(xid)::text,
		(SELECT count(DISTINCT relation) FROM held WHERE held.xid = prepared.xid)::text,
		(SELECT count(DISTINCT pid) FROM blocked WHERE blocked.xid = prepared.xid)::text
	FROM prepared ORDER BY since`

// checkOldPrepared describes prepared transactions of this database that are older than minAge.
func checkOldPrepared(
	ctx context.Context, conn *pgconn.PgConn, minAge time.Duration,
) ([]participant.Check, error) {
	rows, err := queryRows(ctx, conn,
		fmt.Sprintf(oldPreparedSQL, minAge.Milliseconds(), maxOldReported))
	if err != nil {
		return nil, err
	}
	if len(rows) == 0 {
		return []participant.Check{check.OK("no prepared transaction is older than %s",
			check.Span(minAge))}, nil
	}
	var found []participant.Check
	for _, row := range rows {
		o, err := readOldPrepared(row)
		if err != nil {
			return nil, err
		}
		found = append(found, o.toCheck())
	}
	if total, _ := strconv.Atoi(rows[0][0]); total > len(rows) {
		found = append(found, check.Warn("SELECT * FROM pg_prepared_xacts ORDER BY prepared;",
			"%d more prepared transactions are older than %s", total-len(rows), check.Span(minAge)))
	}
	return found, nil
}

func readOldPrepared(row []string) (oldPrepared, error) {
	o := oldPrepared{gid: row[1], owner: row[2], isBranch: row[3] == "true"}
	age, err1 := strconv.ParseInt(row[4], 10, 64)
	xids, err2 := strconv.Atoi(row[5])
	tables, err3 := strconv.Atoi(row[6])
	waiting, err4 := strconv.Atoi(row[7])
	o.age = time.Duration(age) * time.Millisecond
	o.xidAge, o.lockedTables, o.waiters = xids, tables, waiting
	return o, cmp.Or(err1, err2, err3, err4)
}

func (o oldPrepared) toCheck() participant.Check {
	what := fmt.Sprintf("prepared transaction %s of role %s is %s old: it has locks on %d tables, "+
		"%d sessions wait for it, and VACUUM keeps the rows that were deleted in the last %d "+
		"transactions", o.gid, cmp.Or(o.owner, "(dropped)"), check.Span(o.age), o.lockedTables,
		o.waiters, o.xidAge)
	fix := fmt.Sprintf("-- ask its owner how it ends, then run one of: COMMIT PREPARED %[1]s; "+
		"ROLLBACK PREPARED %[1]s;", o.gid)
	if o.isBranch {
		fix = "gavel recover  # shows how to end it; or start the coordinator that it belongs " +
			"to, which ends it"
	}
	if o.xidAge >= wraparoundAge {
		return check.Fail(fix, "%s; the server stops accepting writes at about 2 billion", what)
	}
	return check.Warn(fix, "%s", what)
}
