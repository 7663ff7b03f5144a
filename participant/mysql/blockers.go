package mysql

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
	"github.com/gavel-tx/gavel/txn"
)

var _ participant.Overseer = (*Resource)(nil)

// blockersSQL lists the blockers of the given waiting sessions: the blocking InnoDB transaction,
// its session (0 if disconnected), and the locked row.
//
// MariaDB gives ID 0 to every transaction that has not written. So waits are joined by lock ID, and
// a holder with ID 0 matches every such transaction that holds any lock.
const blockersSQL = `SELECT r.trx_mysql_thread_id, w.holder, b.trx_mysql_thread_id,
		COALESCE(l.place, ''), COALESCE(l.data, '')
	FROM information_schema.innodb_trx r
		JOIN (%s) w ON w.lock_id = r.trx_requested_lock_id
		JOIN information_schema.innodb_trx b ON b.trx_id = w.holder AND b.trx_lock_structs > 0
		LEFT JOIN (%s) l ON l.lock_id = r.trx_requested_lock_id
	WHERE b.trx_mysql_thread_id <> r.trx_mysql_thread_id AND r.trx_mysql_thread_id IN (0%s)
	LIMIT 4096`

// lockTables returns the server-specific subqueries for lock waits and for locks.
func lockTables(place xabranch.Place) (waits, locks string) {
	if place.MariaDB() {
		return "SELECT requested_lock_id AS lock_id, blocking_trx_id AS holder " +
				"FROM information_schema.innodb_lock_waits",
			"SELECT lock_id, lock_table AS place, lock_data AS data " +
				"FROM information_schema.innodb_locks"
	}
	return "SELECT requesting_engine_lock_id AS lock_id, " +
			"blocking_engine_transaction_id AS holder FROM performance_schema.data_lock_waits",
		"SELECT engine_lock_id AS lock_id, CONCAT(object_schema, '.', object_name) AS place, " +
			"lock_data AS data FROM performance_schema.data_locks"
}

// blockerRow is one result row of blockersSQL.
type blockerRow struct {
	waiter, trx, session uint64
	lock                 string
}

// Blockers implements participant.Overseer. It identifies a running branch by the user lock that
// its session holds, and a branch without a session by its row in gavel.branch.
func (r *Resource) Blockers(
	ctx context.Context, waits []txn.LockWait, others []txn.Name,
) (seen []txn.LockWait, err error) {
	if !r.lockCache.awaitRefresh(ctx) {
		return nil, context.Cause(ctx)
	}
	defer r.lockCache.markRead()
	err = r.shared.Use(ctx, func(s *session) error {
		place, err := r.connector.identifyServer(ctx, s)
		if err != nil {
			return err
		}
		all, err := queryBlockers(ctx, s, place, sessionsOf(waits))
		if err != nil {
			return err
		}
		holders, err := r.identifyHolders(ctx, s, place, all, others)
		if err != nil {
			return err
		}
		seen = addHoldersToWaits(waits, all, holders)
		return markBackupCycles(ctx, s, seen)
	})
	return seen, err
}

// sessionsOf returns the IDs of the waiting sessions.
func sessionsOf(waits []txn.LockWait) (all []uint64) {
	for _, w := range waits {
		if len(w.Sessions) > 0 {
			all = append(all, uint64(w.Sessions[0].Session))
		}
	}
	return all
}

func queryBlockers(
	ctx context.Context, s *session, place xabranch.Place, sessions []uint64,
) (all []blockerRow, err error) {
	var list strings.Builder
	for _, id := range sessions {
		fmt.Fprintf(&list, ", %d", id)
	}
	waits, locks := lockTables(place)
	rows, err := s.QueryContext(ctx, fmt.Sprintf(blockersSQL, waits, locks, list.String()))
	if xabranch.Number(err) == numDenied {
		return nil, fmt.Errorf("%w: the account may not read what sessions wait for; run: %s",
			errors.ErrUnsupported, place.Plain(strings.Join(xabranch.WaitsGrants(s.account), "; ")))
	}
	if err != nil {
		return nil, s.trackError(err)
	}
	defer rows.Close()
	readers := map[uint64]map[uint64]bool{}
	for rows.Next() {
		var b blockerRow
		var table, data string
		if err := rows.Scan(&b.waiter, &b.trx, &b.session, &table, &data); err != nil {
			return nil, err
		}
		b.lock = describeLock(table, data)
		if b.trx == 0 {
			if readers[b.waiter] == nil {
				readers[b.waiter] = map[uint64]bool{}
			}
			readers[b.waiter][b.session] = true
		}
		all = append(all, b)
	}
	return dropAmbiguous(all, readers), rows.Err()
}

// dropAmbiguous removes holders with transaction ID 0, unless the waiter has only one candidate.
func dropAmbiguous(all []blockerRow, readers map[uint64]map[uint64]bool) (rest []blockerRow) {
	for _, b := range all {
		if b.trx != 0 || len(readers[b.waiter]) == 1 {
			rest = append(rest, b)
		}
	}
	return rest
}

// describeLock returns a description such as "row 'alice' of bank.acct".
func describeLock(table, data string) string {
	table = strings.ReplaceAll(table, "`", "")
	switch {
	case table == "":
		return ""
	case data == "":
		return txn.CutLock("a row of " + table)
	}
	return txn.CutLock("row " + data + " of " + table)
}

// holder identifies a lock holder by its session or, without a session, by its InnoDB transaction.
type holder struct{ trx, session uint64 }

func (b blockerRow) holder() holder {
	if b.session != 0 {
		return holder{session: b.session}
	}
	return holder{trx: b.trx}
}

// identifyHolders maps lock holders to global transactions. names lists the candidate branches.
func (r *Resource) identifyHolders(
	ctx context.Context, s *session, place xabranch.Place, all []blockerRow, names []txn.Name,
) (map[holder]txn.ID, error) {
	owners := map[holder]txn.ID{}
	if len(all) == 0 || len(names) == 0 {
		return owners, nil
	}
	sessions, err := xabranch.Holders(ctx, s.Conn, names)
	if err != nil {
		return nil, s.trackError(err)
	}
	orphans := map[uint64]bool{}
	for _, b := range all {
		if b.session == 0 {
			orphans[b.trx] = true
		}
	}
	asked := 0
	for i, name := range names {
		if sessions[i] != 0 {
			owners[holder{session: sessions[i]}] = name.ID()
			continue
		}
		if len(orphans) == 0 || asked == maxProbes {
			continue
		}
		asked++
		trx, err := r.findInnoDBTrx(ctx, s, place, name)
		if err != nil {
			return nil, err
		}
		if orphans[trx] {
			owners[holder{trx: trx}] = name.ID()
			delete(orphans, trx)
		}
	}
	return owners, nil
}

// maxProbes bounds the findInnoDBTrx calls of one Blockers call.
const maxProbes = 8

// findInnoDBTrx returns the InnoDB transaction ID of a prepared branch, or 0 if it is not prepared.
// The server does not expose this mapping, but the transaction locks the branch's row in
// gavel.branch. So a second session waits for that row, and s queries which transaction blocks it.
func (r *Resource) findInnoDBTrx(
	ctx context.Context, s *session, place xabranch.Place, name txn.Name,
) (trx uint64, err error) {
	// Do not use a pooled session: a late KILL QUERY could cancel an unrelated statement.
	p, err := r.connector.dial(ctx)
	if err != nil {
		return 0, err
	}
	defer xabranch.Discard(p.Conn)
	var waitErr error
	done := make(chan struct{})
	go func() {
		defer close(done)
		waitErr = xabranch.AwaitRow(ctx, p.Conn, name)
	}()
	for {
		select {
		case <-done:
			return 0, waitErr // The row is unlocked or does not exist.
		case <-time.After(lockCacheIdle):
		}
		found, err := queryBlockers(ctx, s, place, []uint64{p.id})
		for _, b := range found {
			if b.session == 0 {
				trx = b.trx
			}
		}
		if err != nil || trx != 0 {
			_, killed := s.ExecContext(ctx, fmt.Sprintf("KILL QUERY %d", p.id))
			<-done
			return trx, errors.Join(err, s.trackError(killed))
		}
	}
}

// addHoldersToWaits returns waits with Lock and Holders filled in. Clients report the waiting
// session, so a wait gets no details unless that session really belongs to its transaction.
func addHoldersToWaits(
	waits []txn.LockWait, all []blockerRow, owners map[holder]txn.ID,
) []txn.LockWait {
	by := map[uint64][]blockerRow{}
	for _, b := range all {
		by[b.waiter] = append(by[b.waiter], b)
	}
	seen := make([]txn.LockWait, len(waits))
	for i, w := range waits {
		w.Lock, w.Holders = "", nil
		if len(w.Sessions) > 0 {
			waiter := uint64(w.Sessions[0].Session)
			if owners[holder{session: waiter}] == w.ID {
				w = addHolders(w, by[waiter], owners)
			}
		}
		seen[i] = w
	}
	return seen
}

func addHolders(w txn.LockWait, all []blockerRow, owners map[holder]txn.ID) txn.LockWait {
	for _, b := range all {
		w.Lock = b.lock
		id := owners[b.holder()]
		if !id.IsZero() && id != w.ID && len(w.Holders) < txn.MaxLockHolders {
			w.Holders = append(w.Holders, txn.LockHolder{Session: uint32(b.session), ID: id})
		}
	}
	return w
}

// checkWaits checks the permission to read lock waits. MariaDB requires PROCESS, which
// checkPrivileges reports.
func checkWaits(ctx context.Context, s *session, place xabranch.Place) participant.Check {
	_, err := queryBlockers(ctx, s, place, nil)
	if errors.Is(err, errors.ErrUnsupported) {
		return check.Warn(strings.Join(xabranch.WaitsGrants(s.account), ";\n")+";",
			"%s cannot see what sessions wait for, so a deadlock with another database lasts "+
				"until a timeout", s.account)
	}
	if err != nil {
		return check.Skip("the view of what sessions wait for was not checked: %v", err)
	}
	return check.OK("deadlocks with other databases are found")
}
