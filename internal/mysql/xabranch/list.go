package xabranch

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// Prepared is the result of XA RECOVER: the prepared transactions of all databases of the server.
type Prepared struct {
	Names map[txn.Name]struct{}
	// Unknown counts the XIDs that do not belong to gavel: other formats, or invalid names.
	Unknown int
}

// Recover lists the prepared branches. At MySQL it needs the privilege XA_RECOVER_ADMIN.
func Recover(ctx context.Context, conn *sql.Conn) (Prepared, error) {
	p := Prepared{Names: map[txn.Name]struct{}{}}
	rows, err := conn.QueryContext(ctx, "XA RECOVER")
	if err != nil {
		return p, fmt.Errorf("xabranch: XA RECOVER: %w", err)
	}
	defer rows.Close()
	for rows.Next() {
		var format int64
		var gtrid, bqual int
		var data []byte
		if err := rows.Scan(&format, &gtrid, &bqual, &data); err != nil {
			return p, fmt.Errorf("xabranch: XA RECOVER: %w", err)
		}
		if name, ours := ParseXID(format, gtrid, bqual, data); ours {
			p.Names[name] = struct{}{}
		} else {
			p.Unknown++
		}
	}
	return p, rows.Err()
}

// Row is the row that a branch has written to gavel.branch.
type Row struct {
	Number   uint64
	Database string
	// Connection is the session that may keep the prepared branch until the session terminates. It
	// is 0 if XA PREPARE is known to detach the branch.
	Connection uint64
	User       string
	Age        time.Duration
	// holder is the session that holds the branch's user lock, or 0. That session is running the
	// branch, or has prepared it and is still connected.
	holder uint64
	// synced reports whether the server syncs each commit.
	synced bool
}

// Rows reads the rows of the named branches in one query, and omits branches without a row. If
// uncommitted is true, it includes rows that have not committed.
func Rows(
	ctx context.Context, conn *sql.Conn, names []txn.Name, uncommitted bool,
) (map[txn.Name]Row, error) {
	found := make(map[txn.Name]Row, len(names))
	if len(names) == 0 {
		return found, nil
	}
	level := "READ COMMITTED"
	if uncommitted {
		level = "READ UNCOMMITTED"
	}
	// Without SESSION, the level applies only to the following query.
	if err := exec(ctx, conn, "SET TRANSACTION ISOLATION LEVEL "+level); err != nil {
		return nil, err
	}
	list := make([]string, len(names))
	for i, name := range names {
		list[i] = quoteName(name)
	}
	// The age is taken in UTC: local time jumps by an hour twice a year.
	rows, err := conn.QueryContext(ctx, `SELECT name, number, db, connection, user,
		GREATEST(TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))
			- CAST(UNIX_TIMESTAMP(made) * 1000000 AS SIGNED), 0), COALESCE(IS_USED_LOCK(name), 0),
		@@innodb_flush_log_at_trx_commit = 1
		FROM gavel.branch WHERE name IN (`+strings.Join(list, ", ")+`)`)
	if err != nil {
		return nil, setupError(err)
	}
	defer rows.Close()
	for rows.Next() {
		var text string
		var micros int64
		var r Row
		err := rows.Scan(&text, &r.Number, &r.Database, &r.Connection, &r.User, &micros, &r.holder,
			&r.synced)
		if err != nil {
			return nil, err
		}
		name, err := txn.ParseName(text)
		if err != nil {
			return nil, fmt.Errorf("%w: row %q: %w", ErrProtocol, text, err)
		}
		r.Age = time.Duration(micros) * time.Microsecond
		found[name] = r
	}
	return found, rows.Err()
}

// Holders returns, for each name, the ID of the session to which the branch is attached, or 0 if
// there is no such session.
func Holders(ctx context.Context, conn *sql.Conn, names []txn.Name) ([]uint64, error) {
	columns := make([]string, len(names))
	sessions, into := make([]uint64, len(names)), make([]any, len(names))
	for i, name := range names {
		columns[i], into[i] = "COALESCE(IS_USED_LOCK("+quoteName(name)+"), 0)", &sessions[i]
	}
	err := conn.QueryRowContext(ctx, "SELECT "+strings.Join(columns, ", ")).Scan(into...)
	return sessions, err
}

// AwaitRow waits for the lock of a branch's row, which a prepared branch holds until it has ended.
// A missing row is not an error.
func AwaitRow(ctx context.Context, conn *sql.Conn, name txn.Name) error {
	return exec(ctx, conn, "SELECT number FROM gavel.branch WHERE name = "+quoteName(name)+
		" FOR UPDATE")
}
