package postgres

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

var _ participant.Overseer = (*Resource)(nil)

// waitsSQL lists the sessions that wait for locks. Each row has the waiter, its first blocker,
// their tags and application names, and the locked object. A prepared blocker has PID 0 and a gid.
// pg_blocking_pids is called only once per session, because it blocks the lock manager.
// A session that has resumed under a new id has several tags, and the newest tag counts.
const waitsSQL = `WITH locks AS MATERIALIZED (SELECT * FROM pg_locks),
	tags AS (SELECT pid, max(objid::bigint) AS low FROM locks WHERE locktype = 'advisory'
		AND classid = %d::oid AND objsubid = 2 AND granted AND pid IS NOT NULL GROUP BY pid),
	waits AS MATERIALIZED (SELECT pid, transactionid, relation,
		(pg_blocking_pids(pid))[1] AS blocker FROM locks WHERE NOT granted LIMIT 1000)
	SELECT w.pid::text, w.blocker::text, coalesce(own.low::text, ''), coalesce(his.low::text, ''),
		coalesce(p.gid, ''), coalesce((SELECT format('row (%%s,%%s) of ', l.page, l.tuple) ||
			l.relation::regclass FROM locks l WHERE l.pid = w.pid AND l.locktype = 'tuple' LIMIT 1),
			'table ' || w.relation::regclass, ''),
		coalesce(waiter.application_name, ''), coalesce(blocker.application_name, '')
	FROM waits w LEFT JOIN tags own ON own.pid = w.pid LEFT JOIN tags his ON his.pid = w.blocker
		LEFT JOIN pg_stat_activity waiter ON waiter.pid = w.pid
		LEFT JOIN pg_stat_activity blocker ON blocker.pid = w.blocker
		LEFT JOIN pg_prepared_xacts p ON w.blocker = 0 AND p.transaction = w.transactionid
	WHERE w.blocker IS NOT NULL`

// lockWaiter is a row of waitsSQL.
type lockWaiter struct {
	blocker uint32
	// id is the waiter's transaction, and holder is the blocker's transaction, if known.
	id, holder txn.ID
	lock       string
}

// Blockers implements participant.Overseer. It maps sessions to transactions by their tag or
// application_name, and prepared transactions by their gid. The locked object is reported only for
// a session found this way, because a PID from a client could refer to any session.
func (r *Resource) Blockers(
	ctx context.Context, waits []txn.LockWait, _ []txn.Name,
) (resolved []txn.LockWait, err error) {
	if len(waits) == 0 {
		return nil, nil
	}
	near := waits[0].ID
	sql := fmt.Sprintf(waitsSQL, pgbranch.TagKey(near.Log()))
	err = r.shared.Use(ctx, func(s *session) error {
		rows, err := queryRows(ctx, s.PgConn, sql)
		if err != nil {
			return err
		}
		waiters, pidByID := map[uint32]lockWaiter{}, map[txn.ID]uint32{}
		for _, row := range rows {
			w := lockWaiter{blocker: parsePID(row[1]), lock: row[5],
				id:     cmp.Or(pgbranch.Tagged(near, row[2]), pgbranch.Named(near, row[6])),
				holder: cmp.Or(pgbranch.Tagged(near, row[3]), pgbranch.Named(near, row[7]))}
			if name, err := txn.ParseName(row[4]); err == nil {
				w.holder = name.ID()
			}
			waiters[parsePID(row[0])], pidByID[w.id] = w, parsePID(row[0])
		}
		resolved = make([]txn.LockWait, len(waits))
		for i, w := range waits {
			resolved[i] = resolveHolders(w, waiters, pidByID)
		}
		return nil
	})
	return resolved, err
}

func parsePID(text string) uint32 {
	n, _ := strconv.ParseUint(text, 10, 32)
	return uint32(n)
}

// resolveHolders returns w with its blockers. Sessions that wait for the same row form a queue,
// which resolveHolders follows to the holder.
func resolveHolders(
	w txn.LockWait, waiters map[uint32]lockWaiter, pidByID map[txn.ID]uint32,
) txn.LockWait {
	w.Lock, w.Holders = "", nil
	pid := pidByID[w.ID]
	if len(w.Sessions) > 0 {
		pid = w.Sessions[0].Session
	} else {
		w.Lock = txn.CutLock(waiters[pid].lock)
	}
	for range txn.MaxLockHolders {
		waiter, isWaiting := waiters[pid]
		if !isWaiting {
			break
		}
		if !waiter.holder.IsZero() && waiter.holder != w.ID {
			w.Holders = append(w.Holders,
				txn.LockHolder{Session: waiter.blocker, ID: waiter.holder})
		}
		pid = waiter.blocker
	}
	return w
}
