package pgbranch

import (
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/branchsql"
	"github.com/gavel-tx/gavel/txn"
)

// evidenceSQL takes the parameters of backendColumn and guardedXIDColumn. It returns the XID, the
// backend description, and a column whose only purpose is to correct the session's settings.
var evidenceSQL = `SELECT ` + guardedXIDColumn + `, ` + backendColumn + `, ` +
	fixSettingsColumn(true)

// markedEvidenceSQL is evidenceSQL for a branch that has a [Mark]. The backend was confirmed with
// the mark, and does not change within a transaction. The parameters are the finisher, as in
// guardedXIDColumn, and the value of branchsql.SetRolePrivilege.
var markedEvidenceSQL = `SELECT pg_catalog.pg_current_xact_id(), CASE
		WHEN $1::name = '' OR pg_catalog.pg_has_role($1::name, current_user, $2::text)
			OR ` + newGrantsColumn + `
		THEN NULL ELSE ` + ownerErrorColumn + ` END, ` + fixSettingsColumn(true)

// ownedEvidenceSQL and ownedMarkedSQL are the same for a branch with an owner role. The parameters
// of setOwnerColumn replace the finisher.
var (
	ownedEvidenceSQL = `SELECT pg_catalog.pg_current_xact_id(), ` + backendColumn + `,
		pg_catalog.concat(` + fixSettingsColumn(true) + `, ` + setOwnerColumn(4) + `)`
	ownedMarkedSQL = `SELECT pg_catalog.pg_current_xact_id(), ` + setOwnerColumn(1) + `, ` +
		fixSettingsColumn(true)
)

const (
	// briefEvidenceSQL is the fast path of evidenceSQL. It fails unless the backend is the cached
	// backend, the settings are correct, and the finisher ($3) can assume the current role. The
	// server initializes every expression of a statement, even in unused CASE arms, and for
	// evidenceSQL that costs more than the evaluation.
	//
	// Use it only for a branch that begins in the same message. That branch can be retried with
	// evidenceSQL, and its BEGIN has just made new grants visible.
	briefEvidenceSQL = `SELECT CASE WHEN ` + sameBackendColumn + `
			AND NOT ` + badSettingsColumn + `
			AND pg_catalog.pg_has_role($3::name, current_user, ` + branchsql.SetRolePrivilege + `)
		THEN pg_catalog.pg_current_xact_id()::text
		ELSE ('gavel asks again: session, settings or grants have changed for role ' ||
			current_user)::int::text END, NULL, NULL`

	// markSQL takes the parameters of backendColumn, with an empty expected identity.
	markSQL = `SELECT pg_catalog.pg_current_xact_id()::text, ` + backendColumn
)

// backendColumn describes the backend, or is NULL if the backend is already cached. $1 and $2 are
// the cached backend's PID and server start time, or 0. $3 is the expected identity, or empty.
//
// Reading the identity costs a file access, so it is read once per backend. The incarnation and the
// timeline are also constant for a backend: a session with an XID is on a primary, whose timeline
// is fixed from its start or promotion. The cache is tied to the backend, not to the connection,
// because a pooler may assign a different backend to each transaction.
//
// An unexpected database fails the statement, which aborts the message before PREPARE. A check
// after PREPARE would be too late: a crash in between would leave a prepared transaction in a
// database without a coordinator. The failing cast depends on a column, because the server
// evaluates constants before CASE.
//
// The expression reads no table. The server would initialize the scan for every branch, even for a
// cached backend, and that takes longer than the rest of the statement.
const (
	backendColumn = `CASE WHEN ` + sameBackendColumn + ` THEN NULL WHEN $3::text IN ('', ` +
		branchsql.Identity + `)
		THEN pg_catalog.pg_backend_pid() || ' ' || ` + incarnationColumn + ` || ' ' ||
			` + branchsql.Timeline + ` || ' ' || ` + branchsql.Identity + `
		ELSE ('not the registered database: ' || ` + branchsql.Identity + `)::int::text END`

	// sameBackendColumn reports whether the backend matches $1 and $2.
	sameBackendColumn = `pg_catalog.pg_backend_pid() = $1::int
		AND pg_catalog.pg_postmaster_start_time() = pg_catalog.to_timestamp($2::float8)`

	// incarnationColumn identifies one lifetime of the server's shared memory by two timestamps, in
	// seconds. The postmaster's start time is not enough: after a backend crash, the same
	// postmaster runs crash recovery, and XIDs may be reused. Recovery also resets the statistics,
	// so their reset time reveals it. A manual reset only makes an outcome unknown, which is safe.
	incarnationColumn = `extract(epoch FROM pg_catalog.pg_postmaster_start_time())::text ||
		' ' || coalesce(extract(
		epoch FROM pg_catalog.pg_stat_get_bgwriter_stat_reset_time())::text, '-')`
)

// backend is the parsed value of backendColumn. The zero value means unknown.
type backend struct {
	// pid and start identify a backend, even across servers.
	pid, start  string
	incarnation string
	timeline    string
	identity    txn.Identity
	// settingsOK is set if this backend's settings were already correct for its last branch.
	settingsOK bool
}

// backendKey is the CustomData key of a connection's cached backend.
const backendKey = "github.com/gavel-tx/gavel/internal/postgres/pgbranch.backend"

func cachedBackend(conn *pgconn.PgConn) backend {
	b, _ := conn.CustomData()[backendKey].(backend)
	return b
}

// cacheBackend parses the value of backendColumn, and caches it on the connection.
func cacheBackend(conn *pgconn.PgConn, backendInfo string) (backend, error) {
	if b := cachedBackend(conn); backendInfo == "" && b.pid != "" {
		return b, nil
	}
	f := strings.Fields(backendInfo)
	if len(f) != 5 || strings.Trim(f[0]+f[1], "0123456789.") != "" {
		return backend{}, fmt.Errorf("%w: backend %q", ErrProtocol, backendInfo)
	}
	system, database, _ := strings.Cut(f[4], "/")
	id, err := parseIdentity(system, database)
	if err != nil {
		return backend{}, err
	}
	b := backend{pid: f[0], start: f[1], incarnation: f[1] + " " + f[2], timeline: f[3],
		identity: id}
	conn.CustomData()[backendKey] = b
	return b, nil
}

// backendChangedKey is the CustomData key that disables the fast paths for a connection. It is set
// when a pooler has switched the backend, or the application has changed settings.
const backendChangedKey = "github.com/gavel-tx/gavel/internal/postgres/pgbranch.moved"

// canUseBriefEvidence reports whether briefEvidenceSQL may read the evidence of a branch.
func (o PrepareOptions) canUseBriefEvidence(conn *pgconn.PgConn) bool {
	owner, finisher, _ := o.resolveRoles()
	b := cachedBackend(conn)
	return o.Begin != nil && owner == "" && finisher != "" && b.settingsOK &&
		conn.CustomData()[backendChangedKey] == nil && (o.Expect.IsZero() || o.Expect == b.identity)
}

// canUseMark reports whether markedEvidenceSQL may read the evidence of a branch.
func (o PrepareOptions) canUseMark(conn *pgconn.PgConn) bool {
	b := cachedBackend(conn)
	return o.Mark.XID != 0 && b.pid != "" && (o.Expect.IsZero() || o.Expect == b.identity)
}

// evidenceStatement is the statement before PREPARE.
func (o PrepareOptions) evidenceStatement(conn *pgconn.PgConn) statement {
	b := cachedBackend(conn)
	owner, finisher, _ := o.resolveRoles()
	if o.canUseBriefEvidence(conn) {
		return statement{sql: briefEvidenceSQL, name: briefEvidenceName,
			parameters: []string{b.pid, b.start, finisher}}
	}
	switch isMarked := o.canUseMark(conn); {
	case owner != "" && isMarked:
		return statement{sql: ownedMarkedSQL, name: ownedMarkedName,
			parameters: o.setOwnerArgs(conn)}
	case owner != "":
		return statement{sql: ownedEvidenceSQL, name: ownedEvidenceName,
			parameters: append(o.backendColumnArgs(b), o.setOwnerArgs(conn)...)}
	case isMarked:
		return statement{sql: markedEvidenceSQL, name: markedEvidenceName,
			parameters: []string{finisher, setRolePrivilege(conn)}}
	}
	return statement{sql: evidenceSQL, name: evidenceName,
		parameters: append(o.backendColumnArgs(b), finisher)}
}

// backendColumnArgs are the parameters of backendColumn.
func (o PrepareOptions) backendColumnArgs(b backend) []string {
	if o.Expect.IsZero() {
		return b.argsExpecting("")
	}
	if b.identity != o.Expect {
		// Bypass the cache, so the server checks the identity and fails.
		b = backend{}
	}
	return b.argsExpecting(fmt.Sprintf("%d/%d", o.Expect.System, o.Expect.Database))
}

func (b backend) argsExpecting(identity string) []string {
	if b.pid == "" {
		return []string{"0", "0", identity}
	}
	return []string{b.pid, b.start, identity}
}
