package mysql

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

var _ participant.Queue = (*Resource)(nil)

// awaitsMetadataLock is a condition on the process list.
const awaitsMetadataLock = `state = 'Waiting for table metadata lock'`

// waitsSQL lists the sessions that are blocked by one of the given sessions, or by a transaction
// without a session, such as a detached prepared branch. InnoDB does not expose a transaction's XA
// name.
//
// The second part lists all sessions that wait for a table's metadata lock, such as ALTER TABLE and
// the statements queued after it. The process list does not show the holder of that lock. The last
// column marks these sessions.
//
// MySQL keeps the table of waits in performance_schema.
const waitsSQL = `SELECT DISTINCT r.trx_mysql_thread_id, COALESCE(p.user, ''),
		COALESCE(LEFT(COALESCE(r.trx_query, p.info), %d), ''),
		GREATEST(COALESCE(TIMESTAMPDIFF(SECOND, r.trx_wait_started, NOW()), 0), 0), FALSE
	FROM (SELECT %s AS waits, %s AS blocks FROM %s) w
		JOIN information_schema.innodb_trx r ON r.trx_id = w.waits
		JOIN information_schema.innodb_trx b ON b.trx_id = w.blocks
		LEFT JOIN information_schema.processlist p ON p.id = r.trx_mysql_thread_id
	WHERE b.trx_mysql_thread_id IN (0%s)
	UNION ALL SELECT id, user, COALESCE(LEFT(info, %[1]d), ''), GREATEST(time, 0), TRUE
	FROM information_schema.processlist WHERE ` + awaitsMetadataLock + `
	ORDER BY 4 DESC, 1`

// Waiting implements participant.Queue. The result may include the waiters of other prepared
// transactions and of other sessions' metadata locks. Its field Unknown then explains that. MariaDB
// returns cached data to calls that are less than 100 ms apart.
func (r *Resource) Waiting(ctx context.Context, names []txn.Name) (w txn.Waiting, err error) {
	err = r.shared.Use(ctx, func(s *session) error {
		seen, err := xabranch.Sight(ctx, s.Conn, names)
		if err != nil {
			return err
		}
		var holders strings.Builder
		prepared := 0
		for _, at := range seen {
			if at.State == xabranch.StateAbsent || at.State == xabranch.StateHidden {
				continue
			}
			prepared++
			if at.Session != 0 {
				fmt.Fprintf(&holders, ", %d", at.Session)
			}
		}
		if prepared == 0 {
			return nil
		}
		place, err := r.connector.identifyServer(ctx, s)
		if err != nil {
			return err
		}
		if w, err = queryWaiting(ctx, s, place, holders.String()); err != nil || w.Total == 0 {
			return err
		}
		all, err := xabranch.Recover(ctx, s.Conn)
		if others := len(all.Names) + all.Unknown - prepared; err == nil && others > 0 {
			w.Unknown = fmt.Sprintf("the server has %d other prepared transactions, and does not "+
				"tell for which of them a session waits", others)
		}
		return err
	})
	return w, err
}

func queryWaiting(
	ctx context.Context, s *session, place xabranch.Place, holders string,
) (w txn.Waiting, err error) {
	from := []any{"requesting_trx_id", "blocking_trx_id", "information_schema.innodb_lock_waits"}
	if !place.MariaDB() {
		from = []any{"requesting_engine_transaction_id", "blocking_engine_transaction_id",
			"performance_schema.data_lock_waits"}
	}
	rows, err := s.QueryContext(ctx, fmt.Sprintf(waitsSQL,
		append(append([]any{txn.MaxStatementLen}, from...), holders)...))
	if xabranch.Number(err) == numDenied {
		return w, fmt.Errorf("the account may not read it; run: GRANT SELECT ON %s TO %s", from[2],
			s.account)
	}
	if err != nil {
		return w, err
	}
	defer rows.Close()
	for rows.Next() {
		var id uint64
		var seconds int64
		var isMetadata bool
		one := txn.WaitingSession{}
		if err := rows.Scan(&id, &one.User, &one.Statement, &seconds, &isMetadata); err != nil {
			return w, err
		}
		if isMetadata {
			w.Unknown = "sessions wait for a metadata lock, and its holder may be another session"
		}
		one.Session = fmt.Sprintf("connection %d", id)
		one.Since = time.Duration(seconds) * time.Second
		if w.Total++; len(w.Sessions) < txn.MaxWaitingSessions {
			w.Sessions = append(w.Sessions, one)
		}
	}
	return w, rows.Err()
}

// numDenied is the server's error for a table that an account may not read.
const numDenied = 1142
