// Package branchsql is the one definition of the SQL that opens, checks and prepares a branch at
// PostgreSQL. docs/internals/clients.md gives the order of the statements.
//
// Package pgbranch builds its statements from the expressions in this file. The clients for Python,
// TypeScript and Java get generated copies of [Statements], which use the same expressions. After a
// change, run "make generate".
package branchsql

import "fmt"

// LosslessRole is the role whose existence declares a server's failovers lossless.
const LosslessRole = "gavel_lossless"

// The expressions that read evidence. None reads a table or takes a lock.
const (
	// IsLossless reports whether [LosslessRole] exists. Such a server may refuse the WAL functions.
	IsLossless = `pg_catalog.to_regrole('` + LosslessRole + `') IS NOT NULL`

	// WALFile is the name of the current WAL file.
	WALFile = `pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_flush_lsn())`

	// Timeline is hexadecimal. It comes from the name of the WAL file, because
	// pg_control_checkpoint() still returns the old timeline after a promotion (PostgreSQL 15).
	Timeline = `CASE WHEN ` + IsLossless + ` THEN '00000000'
		ELSE pg_catalog.substr(` + WALFile + `, 1, 8) END`

	// LSN is the flushed WAL position, such as 16/B374D848.
	LSN = `CASE WHEN ` + IsLossless + ` THEN '0/0'
		ELSE pg_catalog.pg_current_wal_flush_lsn()::text END`

	// Identity is the signed system identifier, a slash, and the database OID. The OID comes from
	// the name of the database's directory, in any tablespace. A function that returns the OID
	// directly would lock the database, and PREPARE would keep that lock.
	Identity = `pg_catalog.concat((pg_catalog.pg_control_system()).system_identifier, '/',
		pg_catalog.split_part(pg_catalog.pg_relation_filepath('pg_catalog.pg_class'), '/', -2))`
)

// SetRolePrivilege is the pg_has_role privilege that SET ROLE requires.
const SetRolePrivilege = `CASE WHEN pg_catalog.current_setting('server_version_num')::int >= 160000
	THEN 'SET' ELSE 'MEMBER' END`

// Statements that every language sends unchanged.
const (
	// RunTriggers runs the deferred triggers.
	RunTriggers = "SET CONSTRAINTS ALL IMMEDIATE"
	// Position reads the WAL position.
	Position = "SELECT " + LSN
	// Tag takes the advisory lock that maps a session to its global transaction.
	Tag = "SELECT pg_catalog.pg_advisory_xact_lock_shared($1, $2)"
	// CheckFence fails if a named lock has a newer holder.
	CheckFence = "SELECT gavel.check_fence($1, $2)"
	// RaiseFence raises the token of a named lock.
	RaiseFence = "SELECT gavel.raise_fence($1, $2)"
	// CallsOut reports whether SQL in this database can write remotely.
	CallsOut = `SELECT (EXISTS (SELECT FROM pg_catalog.pg_foreign_data_wrapper)
		OR EXISTS (SELECT FROM pg_catalog.pg_extension WHERE extname IN ('dblink', 'plproxy',
			'pg_net', 'http', 'citus', 'pg_cron', 'pg_background', 'timescaledb'))
		OR EXISTS (SELECT FROM pg_catalog.pg_language
			WHERE NOT lanpltrusted AND lanname NOT IN ('internal', 'c')))::text`
)

// OnlyRead detects a reader in a database that can write remotely. Normally only PREPARE shows
// whether such a branch can commit atomically, but a standby or a server without slots rejects
// PREPARE. In a READ ONLY transaction, the only remote work that belongs to the branch goes through
// foreign tables. The branch's locks show whether it used any.
const OnlyRead = `(pg_catalog.current_setting('transaction_read_only') = 'on'
	AND pg_catalog.pg_current_xact_id_if_assigned() IS NULL AND NOT EXISTS (
	SELECT FROM pg_catalog.pg_locks l JOIN pg_catalog.pg_class c ON c.oid = l.relation
	WHERE l.pid = pg_catalog.pg_backend_pid() AND c.relkind = 'f'))`

// EnforceSettings returns an expression that enables warnings and synchronous commit, for the
// transaction if local is true. It keeps synchronous_commit = remote_apply.
func EnforceSettings(local bool) string {
	return fmt.Sprintf(`pg_catalog.set_config('client_min_messages', 'warning', %[1]v)
		|| pg_catalog.set_config('synchronous_commit',
			CASE pg_catalog.current_setting('synchronous_commit')
			WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END, %[1]v)`, local)
}

const (
	// housekeepingPrefix is the first 16 bits of the lock key, and the XID is the rest. The key is
	// passed as two integers. The first is negative, so it cannot collide with a branch tag.
	housekeepingPrefix = "38805" // 0x9795

	// HousekeepingLocks lists the locks of [Housekeeping] with their XIDs.
	HousekeepingLocks = `SELECT pid, classid, objid,
		(classid::int8 & 65535) << 32 | objid::int8 AS number
		FROM pg_catalog.pg_locks WHERE locktype = 'advisory' AND objsubid = 2
		AND classid::int8 >> 16 = ` + housekeepingPrefix

	// ApplicationLocks is how many of these locks an application's session keeps. All sessions of a
	// server share one table for locks, and an application may have many sessions.
	ApplicationLocks = 2
)

// Housekeeping returns a statement that makes strict reads ignore the current transaction. It does
// nothing in a transaction without an XID. Reading pg_locks briefly blocks the lock manager, so a
// session that keeps many locks releases old locks only occasionally.
func Housekeeping(kept int) string {
	return fmt.Sprintf(`SELECT CASE WHEN pg_catalog.random() * %[1]d < 2 THEN (
			SELECT count(pg_catalog.pg_advisory_unlock_shared(classid::int, objid::int)) FROM (
				%[2]s AND pid = pg_catalog.pg_backend_pid()
				ORDER BY number DESC OFFSET %[1]d - 1) AS old) END,
		pg_catalog.pg_try_advisory_lock_shared((%[3]s << 16) | (own >> 32)::int, own::bit(32)::int)
		FROM (SELECT pg_catalog.pg_current_xact_id_if_assigned()::text::int8) AS this (own)
		WHERE own IS NOT NULL`, kept, HousekeepingLocks, housekeepingPrefix)
}
