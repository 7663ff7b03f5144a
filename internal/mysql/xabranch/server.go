package xabranch

import (
	"context"
	"database/sql"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
	"github.com/gavel-tx/gavel/txn"
)

// Place is the server and database to which a connection leads.
type Place struct {
	// Identity identifies the server's data and the current database; see the package comment.
	Identity txn.Identity
	// Position has the highest branch number ever listed. The timeline is always 1.
	Position txn.Position
	// Version is the server's own text, such as "10.11.19-MariaDB-0+deb12u1".
	Version string
	// Database is the name of the current database, or empty.
	Database string
	// ReadOnly reports whether the server rejects writes, as a replica or during maintenance.
	ReadOnly bool
	// Flush is innodb_flush_log_at_trx_commit. Prepared branches are durable only if it is 1.
	Flush int
	// BinaryLog reports whether the binary log is on. BinaryLogSynced reports whether sync_binlog
	// is 1.
	BinaryLog, BinaryLogSynced bool
	// LogsStatements and SessionLogsStatements report whether the global and the session's
	// binlog_format are STATEMENT. Both are false without a binary log.
	LogsStatements, SessionLogsStatements bool
	// IsDelegate reports whether an operator has opted the database in with [MarkerSchema].
	IsDelegate bool
	// serverID is the server_id. system is the random number in gavel.identity.
	serverID, system uint64
	// session is the CONNECTION_ID().
	session uint64
	// detaches is true if XA PREPARE detaches a branch from this session.
	detaches, autocommit bool
	// waitTimeout is in seconds. fingerprint covers the session and the settings that can change.
	waitTimeout, fingerprint uint64
	// runMark identifies the server's current run; see branchsql.KillSession.
	runMark uint64
}

// MariaDB reports whether the version string identifies the server as MariaDB.
func (p Place) MariaDB() bool { return strings.Contains(p.Version, "MariaDB") }

// The first versions whose prepared branches outlive their session and a crash.
var (
	firstMariaDB = []int{10, 5, 2}
	firstMySQL   = []int{8, 0, 30}
)

// TooOld reports whether the server's version may lose prepared branches; see [ErrTooOld] and
// [ErrMySQL]. An unparsable version is accepted for MariaDB. For any other server it counts as too
// old, because the server's guarantees are unknown.
func (p Place) TooOld() bool {
	// Servers and proxies may add this prefix for clients that know only MySQL.
	text := strings.TrimPrefix(p.Version, "5.5.5-")
	var v [3]int
	n, _ := fmt.Sscanf(text, "%d.%d.%d", &v[0], &v[1], &v[2])
	if p.MariaDB() {
		return n == len(v) && slices.Compare(v[:], firstMariaDB) < 0
	}
	return n < len(v) || slices.Compare(v[:], firstMySQL) < 0
}

// Outdated returns [ErrTooOld] or [ErrMySQL] for a server that is too old. An old MySQL is accepted
// if experimental is true.
func (p Place) Outdated(experimental bool) error {
	switch {
	case !p.TooOld():
		return nil
	case p.MariaDB():
		return ErrTooOld
	case experimental:
		return nil
	}
	return ErrMySQL
}

// timeline is used in every position, because the server has no timelines.
const timeline = 1

// Look identifies a server, and returns the position of its history. It changes nothing. Without
// the tables of [Schema] the error is [ErrNoSetup].
func Look(ctx context.Context, conn *sql.Conn) (Place, error) {
	var p Place
	identify := func(query string) error {
		return p.scan(conn.QueryRowContext(ctx, query), &p.system, &p.Position.LSN, &p.IsDelegate)
	}
	err := identify(branchsql.Identify)
	if slices.Contains(branchsql.NoAccess, Number(err)) {
		err = identify(branchsql.IdentifyWithoutOptIn)
	}
	if err != nil {
		return Place{}, setupError(err)
	}
	p.Position.Timeline = timeline
	p.Identity = identityOf(p.system, p.serverID, p.Database)
	return p, nil
}

// About is like [Look] but does not need the tables of [Schema]. Identity and Position stay zero.
func About(ctx context.Context, conn *sql.Conn) (Place, error) {
	var p Place
	err := p.scan(conn.QueryRowContext(ctx, branchsql.ReadServer))
	return p, err
}

// scan reads the server's columns into p, and any further columns into more.
func (p *Place) scan(row *sql.Row, more ...any) error {
	var readOnly string
	var unused any
	err := row.Scan(append([]any{&p.Version, &p.Database, &readOnly, &p.Flush, &p.BinaryLog,
		&p.BinaryLogSynced, &p.LogsStatements, &p.SessionLogsStatements, &p.serverID, &p.session,
		&p.detaches, &p.waitTimeout, &p.autocommit, &p.fingerprint, &unused, &p.runMark},
		more...)...)
	p.ReadOnly = isOn(readOnly)
	return err
}

// checkBinlogFormat returns an error if the server or the session uses statement-based logging.
func (p Place) checkBinlogFormat() error {
	switch {
	case p.LogsStatements:
		return ErrStatementLog
	case p.SessionLogsStatements:
		return ErrSessionStatementLog
	}
	return nil
}

// isOn reports whether a setting has any value other than off. Depending on the server version, the
// value is a number or a word. In MariaDB 12, read_only has more than two values.
func isOn(text string) bool {
	switch strings.ToUpper(text) {
	case "", "0", "OFF":
		return false
	}
	return true
}

// identityOf combines the random system number with the server_id. The multiplier is odd, so
// different IDs give different results. Databases have no stable ID, so the name is hashed.
func identityOf(system, server uint64, database string) txn.Identity {
	return txn.Identity{System: system ^ server*0x9E37_79B9_7F4A_7C15,
		Database: databaseID(database)}
}

// databaseID returns a non-zero hash of the database name.
func databaseID(database string) uint32 { return max(crc32.ChecksumIEEE([]byte(database)), 1) }

// NotThatOf returns "" if this server matches the evidence. Otherwise it describes the mismatch:
// another identity or an earlier position.
func (p Place) NotThatOf(ev txn.Evidence) string {
	switch {
	case p.Identity != ev.Identity:
		return fmt.Sprintf("this is database %s, and the branch is of %s", p.Identity, ev.Identity)
	case p.Position.Before(ev.Position):
		return fmt.Sprintf("the history went backwards, from %d to %d: a restored backup",
			ev.LSN, p.Position.LSN)
	}
	return ""
}

// Vouch raises the stored position to at least number, and returns the new position. The write
// forces a sync, so everything that was visible before the call is durable on return. A position
// that was only read may be lost in a crash, because InnoDB shows commits before it syncs them.
func Vouch(ctx context.Context, conn *sql.Conn, number uint64) (txn.Position, error) {
	r, err := conn.ExecContext(ctx, fmt.Sprintf("UPDATE gavel.identity SET "+
		"high = LAST_INSERT_ID(GREATEST(high, %d)), writes = writes + 1 WHERE one = 1", number))
	if Number(err) == numOption {
		return txn.Position{}, fmt.Errorf("%w (%w)", ErrReadOnly, err)
	}
	if err != nil {
		return txn.Position{}, setupError(err)
	}
	// A separate query could read a higher position from a write that is not durable yet.
	high, err := r.LastInsertId()
	return txn.Position{Timeline: timeline, LSN: uint64(high)}, err
}
