package pgbranch

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/txn"
)

// blockersSQL finds the sessions that block a waiter. waiterSQL selects the waiter by PID.
// taggedSQL selects it by the transaction's tag, which also finds sessions of other processes.
//
// Sessions that wait for the same row form a queue. The query follows the queue to its head, so the
// last row is the holder. A prepared transaction has PID 0, and is found through its lock. The
// query needs no privileges. The NULL test on $1 only declares its type; taggedSQL does not use $1.
const (
	waiterSQL = `$1::int`
	taggedSQL = `(SELECT t.pid FROM pg_catalog.pg_locks t
		JOIN pg_catalog.pg_locks w ON w.pid = t.pid AND NOT w.granted
		WHERE ` + isTagSQL + ` AND t.objid = $3::oid LIMIT 1)`

	isTagSQL = `t.locktype = 'advisory' AND t.classid = $2::oid AND t.objsubid = 2 AND t.granted`

	blockersSQL = `WITH RECURSIVE first AS MATERIALIZED (SELECT %s AS pid),
		queue (place, waiter, pid) AS (
			SELECT 1, pid, (pg_catalog.pg_blocking_pids(pid))[1] FROM first
			UNION ALL
			SELECT place + 1, pid, (pg_catalog.pg_blocking_pids(pid))[1]
				FROM queue WHERE pid <> 0 AND place < 10)
		SELECT q.pid::text,
			(SELECT l.locktype FROM pg_catalog.pg_locks l
				WHERE l.pid = q.waiter AND NOT l.granted LIMIT 1),
			(SELECT a.application_name FROM pg_catalog.pg_stat_activity a WHERE a.pid = q.pid),
			(SELECT p.gid FROM pg_catalog.pg_locks l
				JOIN pg_catalog.pg_prepared_xacts p ON p.transaction = l.transactionid
				WHERE q.pid = 0 AND l.pid = q.waiter AND NOT l.granted LIMIT 1),
			(SELECT t.objid FROM pg_catalog.pg_locks t WHERE t.pid = q.pid AND ` + isTagSQL + `
				ORDER BY t.objid <> $3::oid, t.objid DESC LIMIT 1)::text,
			(SELECT CASE l.locktype WHEN 'tuple' THEN format('row (%%s,%%s) of ', l.page, l.tuple)
					ELSE 'table ' END || l.relation::regclass
				FROM pg_catalog.pg_locks l WHERE l.pid = q.waiter
				AND (l.locktype = 'tuple' OR l.locktype = 'relation' AND NOT l.granted) LIMIT 1)
		FROM queue q WHERE q.pid IS NOT NULL AND $1::int IS NOT NULL ORDER BY q.place`
)

// Blocker is a session that holds a lock, or is ahead of another session in the lock's queue. A
// prepared transaction has no PID.
type Blocker struct {
	PID uint32
	// Lock is the type of the contested lock. Application is the blocker's application_name.
	Lock, Application string
	// Prepared is the name of a prepared transaction.
	Prepared string
	// ID is the blocker's global transaction, if its tag or name identifies one.
	ID txn.ID
	// Object is the row or table that the blocked session waits for, if known.
	Object string
}

// Blockers returns the sessions that block the session pid, from the nearest waiter to the holder.
// If pid is 0, it starts from any waiting session that is tagged with id. Only tags from the same
// log as id are recognized.
func Blockers(
	ctx context.Context, conn *pgconn.PgConn, pid uint32, id txn.ID,
) ([]Blocker, error) {
	first := waiterSQL
	if pid == 0 {
		first = taggedSQL
	}
	var parameters [][]byte
	for _, n := range []uint32{pid, uint32(TagKey(id.Log())), uint32(tagLowBits(id))} {
		parameters = append(parameters, strconv.AppendUint(nil, uint64(n), 10))
	}
	r := conn.ExecParams(ctx, fmt.Sprintf(blockersSQL, first), parameters, nil, nil, nil).Read()
	all := make([]Blocker, len(r.Rows))
	for i, row := range r.Rows {
		n, _ := strconv.ParseUint(string(row[0]), 10, 32)
		all[i] = Blocker{PID: uint32(n), Lock: string(row[1]), Application: string(row[2]),
			Prepared: string(row[3]), Object: string(row[5])}
		if name, err := txn.ParseName(all[i].Prepared); err == nil {
			all[i].ID = name.ID()
		} else {
			all[i].ID = cmp.Or(Tagged(id, string(row[4])), Named(id, all[i].Application))
		}
	}
	return all, r.Err
}

// Tagged returns the transaction of a tag. A tag holds only the low 32 bits of the sequence number,
// so Tagged picks the match closest to near, a transaction of the same log. The result is zero if
// low is not a number.
func Tagged(near txn.ID, low string) txn.ID {
	n, err := strconv.ParseUint(low, 10, 32)
	if err != nil || near.IsZero() {
		return txn.ID{}
	}
	seq := int64(near.Seq()) + int64(int32(uint32(n)-uint32(near.Seq())))
	if seq <= 0 || seq > int64(txn.MaxSeq) {
		return txn.ID{}
	}
	return txn.NewID(near.Log(), txn.Seq(seq))
}

// Named parses an application_name of the form "gavel ID". The result is zero for other names, and
// if ID and near belong to different logs. Clients use this name for a branch that has run no query
// yet, because the tagging statement would establish the branch's snapshot.
func Named(near txn.ID, application string) txn.ID {
	text, found := strings.CutPrefix(application, "gavel ")
	id, err := txn.ParseID(text)
	if !found || err != nil || id.Log() != near.Log() {
		return txn.ID{}
	}
	return id
}
