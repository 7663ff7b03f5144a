package pgbranch

import (
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/txn"
)

// evidenceSQL has the parameters of backendColumn and that of guardedXIDColumn. Its columns are the
// transaction's number, that of backendColumn, and one that only keeps settings.
var evidenceSQL = `SELECT ` + guardedXIDColumn + `, ` + backendColumn + `, ` +
	fixSettingsColumn(true)

// markedEvidenceSQL is evidenceSQL for a branch that has a [Mark]. The backend was confirmed with
// the mark, and does not change within a transaction. The parameters are the finisher, as in
// guardedXIDColumn, and the value of privilegeColumn.
var markedEvidenceSQL = `SELECT pg_catalog.pg_current_xact_id(), CASE
		WHEN $1::name = '' OR pg_catalog.pg_has_role($1::name, current_user, $2::text)
			OR ` + newGrantsColumn + `
		THEN NULL ELSE ` + ownerErrorColumn + ` END, ` + fixSettingsColumn(true)

const (
	// briefEvidenceSQL is evidenceSQL for the usual case: the backend is the known one, no setting
	// has to be changed, and the finisher may take the current role. Otherwise it fails. The server
	// makes each expression of a statement ready, also those that are never needed, so the length
	// of evidenceSQL costs more than its answer. The third parameter is the finisher.
	//
	// It is only for a branch that begins in the same message, which can begin once more with
	// evidenceSQL, and whose BEGIN has just had the server look at new grants.
	briefEvidenceSQL = `SELECT CASE WHEN ` + sameBackendColumn + `
			AND NOT ` + badSettingsColumn + `
			AND pg_catalog.pg_has_role($3::name, current_user, ` + privilegeColumn + `)
		THEN pg_catalog.pg_current_xact_id()::text
		ELSE ('gavel asks again: session, settings or grants have changed for role ' ||
			current_user)::int::text END, NULL, NULL`

	// markSQL has the parameters of backendColumn, and an expected identity is none.
	markSQL = `SELECT pg_catalog.pg_current_xact_id()::text, ` + backendColumn

	positionSQL = "SELECT " + lsnColumn
)

// backendColumn is what there is to know of a backend, or NULL where it is known already. It has
// three parameters: number and start of the backend that is known, 0 for none, and the identity
// that is expected, the empty string for none.
//
// Reading the identity costs the server a look at a file, and it is that of a backend for as long
// as the backend lives; so it is read once for each of them. So are the life of the server's
// memory, which no backend survives, and the timeline, which is that of a primary from its start or
// promotion on: a session with the number of a transaction is on a primary. A pooler between may
// give every transaction another backend, which is why the answer is tied to the backend itself,
// and not to the connection.
//
// Another database than the expected one fails the statement, and with it the whole message, before
// PREPARE is reached. A check after PREPARE would come too late: a crash in between would leave a
// prepared transaction in a database without a coordinator. The failing cast depends on a column,
// since constants are evaluated before CASE is.
//
// It reads no table. The server would make that ready for each branch, which takes longer than all
// the rest, although it happens only for a new backend.
const (
	backendColumn = `CASE WHEN ` + sameBackendColumn + ` THEN NULL WHEN $3::text IN ('', ` +
		databaseIDColumn + `)
		THEN pg_catalog.pg_backend_pid() || ' ' || ` + incarnationColumn + ` || ' ' ||
			` + timelineColumn + ` || ' ' || ` + databaseIDColumn + `
		ELSE ('not the registered database: ' || ` + databaseIDColumn + `)::int::text END`

	// sameBackendColumn reports whether the backend is the one that the first two parameters name.
	sameBackendColumn = `pg_catalog.pg_backend_pid() = $1::int
		AND pg_catalog.pg_postmaster_start_time() = pg_catalog.to_timestamp($2::float8)`

	// databaseIDColumn is the identity of the database. Its oid is the name of the directory of its
	// files, in whatever tablespace. A function that returns the oid itself would lock the
	// database, and PREPARE would keep the lock.
	databaseIDColumn = `(pg_catalog.pg_control_system()).system_identifier || '/' ||
		pg_catalog.split_part(pg_catalog.pg_relation_filepath('pg_catalog.pg_class'), '/', -2)`

	// incarnationColumn names a life of the server's shared memory by two times, in seconds. The
	// postmaster's start alone is not enough: when a backend crashes, the postmaster lives on and
	// puts the server through crash recovery, which gives out numbers again. That recovery also
	// resets the statistics, so their reset time shows it. An operator may reset them too; then the
	// answer is unknown where it could have been known, which is safe.
	incarnationColumn = `extract(epoch FROM pg_catalog.pg_postmaster_start_time())::text ||
		' ' || coalesce(extract(
		epoch FROM pg_catalog.pg_stat_get_bgwriter_stat_reset_time())::text, '-')`
)

// backend is what backendColumn says. The zero value is none that is known.
type backend struct {
	// pid and start identify a backend, also among those of other servers.
	pid, start  string
	incarnation string
	timeline    string
	identity    txn.Identity
	// settingsOK: a branch found no setting there that it had to change.
	settingsOK bool
}

// backendKey is where a connection keeps its backend.
const backendKey = "github.com/gavel-tx/gavel/participant/postgres/pgbranch.backend"

func cachedBackend(conn *pgconn.PgConn) backend {
	b, _ := conn.CustomData()[backendKey].(backend)
	return b
}

// cacheBackend reads backendColumn, and keeps what it says.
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

// backendChangedKey is where a connection keeps that it has changed: a pooler has put another
// backend there, or the application has changed settings. From then on it is asked everything.
const backendChangedKey = "github.com/gavel-tx/gavel/participant/postgres/pgbranch.moved"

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
	if owner != "" {
		finisher = "" // owning looks at it.
	}
	if o.canUseMark(conn) {
		privilege := "MEMBER"
		if hasSetOption(conn) {
			privilege = "SET"
		}
		return statement{sql: markedEvidenceSQL, name: markedEvidenceName,
			parameters: []string{finisher, privilege}}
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
		// The server is to look, and to fail.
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
