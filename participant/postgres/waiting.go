package postgres

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// blockedSQL finds the sessions that prepared transactions block, directly or indirectly. It must
// follow a common table expression named prepared with a column xid.
//
// The locks of a prepared transaction have no PID, so they are joined on virtualtransaction. A wait
// for a row lock appears as a wait for the XID. pg_blocking_pids returns 0 for a prepared blocker.
// The column object identifies the locked XID, table, advisory key or other object.
const blockedSQL = `locks AS MATERIALIZED (
		SELECT *, (locktype, database, relation, page, tuple, virtualxid, transactionid, classid,
			objid, objsubid)::text AS object
		FROM pg_locks WHERE EXISTS (SELECT FROM prepared)),
	owned AS MATERIALIZED (SELECT p.xid, l.relation, l.object FROM prepared p
		JOIN locks h ON h.transactionid = p.xid AND h.granted AND h.pid IS NULL
		JOIN locks l ON l.virtualtransaction = h.virtualtransaction AND l.pid IS NULL),
	held AS MATERIALIZED (SELECT xid, relation FROM owned
		WHERE relation IN (SELECT oid FROM pg_class WHERE relkind IN ('r', 'p', 'm'))),
	waits AS MATERIALIZED (SELECT *, pg_blocking_pids(pid) AS blockers
		FROM locks WHERE NOT granted LIMIT 1000),
	blocked AS (
		SELECT h.xid, w.pid FROM owned h JOIN waits w USING (object) WHERE 0 = ANY (w.blockers)
		UNION
		SELECT b.xid, w.pid FROM blocked b JOIN waits w ON b.pid = ANY (w.blockers))`

// waitingSQL lists the sessions that the given branches have blocked longest. The first column is
// the total. Without pg_read_all_stats, a role sees only the statements of roles it is a member of.
const waitingSQL = `WITH RECURSIVE prepared AS MATERIALIZED (
		SELECT transaction AS xid FROM pg_prepared_xacts WHERE gid IN (%s)),
	` + blockedSQL + `
	SELECT (count(*) OVER ())::text, w.pid::text, coalesce(a.usename, ''),
		coalesce(a.application_name, ''), coalesce(left(a.query, %d), ''),
		coalesce((extract(epoch FROM clock_timestamp() - w.waitstart) * 1000)::bigint, 0)::text
	FROM (SELECT pid, min(waitstart) AS waitstart FROM waits
		WHERE pid IN (SELECT pid FROM blocked) GROUP BY pid) w
		LEFT JOIN pg_stat_activity a ON a.pid = w.pid
	ORDER BY w.waitstart LIMIT %d`

// Waiting implements participant.Queue.
func (r *Resource) Waiting(ctx context.Context, names []txn.Name) (txn.Waiting, error) {
	gids := make([]string, len(names))
	for i, name := range names {
		gids[i] = "'" + name.String() + "'"
	}
	sql := fmt.Sprintf(waitingSQL, strings.Join(gids, ", "), txn.MaxStatementLen,
		txn.MaxWaitingSessions)
	var w txn.Waiting
	err := r.shared.Use(ctx, func(s *session) error {
		rows, err := queryRows(ctx, s.PgConn, sql)
		if err != nil {
			return err
		}
		w.Sessions = make([]txn.WaitingSession, len(rows))
		for i, row := range rows {
			total, err1 := strconv.Atoi(row[0])
			ms, err2 := strconv.ParseInt(row[5], 10, 64)
			if err := cmp.Or(err1, err2); err != nil {
				return err
			}
			w.Total = total
			w.Sessions[i] = txn.WaitingSession{Session: "pid " + row[1], User: row[2],
				Application: row[3], Statement: row[4], Since: time.Duration(ms) * time.Millisecond}
		}
		return nil
	})
	return w, err
}

var _ participant.Queue = (*Resource)(nil)
