package pgbranch

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/branchsql"
)

// Only the owner of a prepared transaction or a superuser can finish it. The finisher is the role
// that runs COMMIT PREPARED. A branch is prepared only as a role that the finisher can assume with
// SET ROLE. Otherwise the branch could never commit, and would keep its locks.

// ErrOwner is in the verdict of a Prepare if no role can own the branch in a way that lets the
// coordinator finish it. Nothing was prepared.
var ErrOwner = errors.New("pgbranch: no process could finish the branch once it is prepared")

const (
	// setOptionVersion is the first major version in which a role member may lack the SET option.
	setOptionVersion = 16

	// guardedXIDColumn returns the XID of a branch that keeps its current role. $4 is the finisher,
	// or empty. If the finisher cannot assume the role, the statement fails with codeInvalidDate,
	// which has no other cause here.
	guardedXIDColumn = `CASE WHEN $4::text = '' OR pg_catalog.pg_has_role(
			pg_catalog.to_regrole(pg_catalog.quote_ident($4::text))::oid, current_user,
			` + branchsql.SetRolePrivilege + `)
			OR ` + newGrantsColumn + `
		THEN pg_catalog.pg_current_xact_id()::text ELSE ` + ownerErrorColumn + `::text END`

	ownerErrorColumn = `('no process could finish a branch of role ' || current_user)::date`

	// newGrantsColumn is always false, and exists only to lock a table. A backend sees grants made
	// since BEGIN only after it locks a table that it has not locked before.
	newGrantsColumn = `EXISTS (SELECT FROM pg_catalog.pg_database WHERE false)`

	// rolesTable resolves the owner role ($1) and the finisher ($2), which may be empty. An unknown
	// role is NULL, and fails every membership test. SET ROLE checks session_user.
	rolesTable = `(SELECT
		pg_catalog.to_regrole(pg_catalog.quote_ident($1::text))::oid AS owner,
		pg_catalog.to_regrole(pg_catalog.quote_ident($2::text))::oid AS finisher,
		` + branchsql.SetRolePrivilege + ` AS kind) AS roles`

	// rolesSQL returns the facts that setOwnerColumn checks.
	rolesSQL = `SELECT session_user::text, current_user::text, (owner IS NOT NULL)::text,
		coalesce(pg_catalog.pg_has_role(session_user, owner, kind), false)::text,
		coalesce(pg_catalog.pg_has_role(finisher, owner, kind), false)::text,
		coalesce(pg_catalog.pg_has_role(finisher, current_user, kind), false)::text
		FROM ` + rolesTable
	rolesColumns = 6
)

// setOwnerColumn acts like SET LOCAL ROLE if both the session and the finisher can assume the owner
// role. Otherwise the branch keeps its current role, if that is allowed and the finisher can assume
// the current role. In all other cases the statement fails with codeInvalidDate, which aborts the
// message before PREPARE. The value is empty or NULL. The parameters are setOwnerArgs, numbered
// from first.
func setOwnerColumn(first int) string {
	const (
		owner    = `pg_catalog.to_regrole(pg_catalog.quote_ident($%[1]d::text))::oid`
		finisher = `pg_catalog.to_regrole(pg_catalog.quote_ident($%[2]d::text))::oid`
	)
	return fmt.Sprintf(`CASE WHEN pg_catalog.pg_has_role(session_user, `+owner+`, $%[4]d::text)
			AND ($%[2]d::text = '' OR pg_catalog.pg_has_role(`+finisher+`, `+owner+`, $%[4]d::text))
		THEN pg_catalog.left(pg_catalog.set_config('role', $%[1]d::text, true), 0)
		WHEN $%[3]d::bool AND pg_catalog.pg_has_role(`+finisher+`, current_user, $%[4]d::text)
			OR `+newGrantsColumn+`
		THEN NULL ELSE `+ownerErrorColumn+`::text END`, first, first+1, first+2, first+3)
}

// setOwnerArgs returns the parameters of setOwnerColumn.
func (o PrepareOptions) setOwnerArgs(conn *pgconn.PgConn) []string {
	owner, finisher, keep := o.resolveRoles()
	return []string{owner, finisher, strconv.FormatBool(keep), setRolePrivilege(conn)}
}

// setRolePrivilege returns the value of branchsql.SetRolePrivilege at conn's server.
func setRolePrivilege(conn *pgconn.PgConn) string {
	if hasSetOption(conn) {
		return "SET"
	}
	return "MEMBER"
}

// resolveRoles returns the owner role, the finisher, and whether the branch may keep the session's
// role instead. The owner role is mandatory if the application chose it, or if the coordinator
// named no finisher.
func (o PrepareOptions) resolveRoles() (owner, finisher string, keep bool) {
	if o.OwnerRole != "" {
		return o.OwnerRole, o.Owner.Finisher, false
	}
	return o.Owner.Role, o.Owner.Finisher, o.Owner.Finisher != ""
}

// Ownable checks that the finisher could finish a branch prepared on conn with these options. If
// not, the error wraps [ErrOwner] and includes the SQL that fixes the problem. The connection must
// be idle and outside a transaction.
func Ownable(ctx context.Context, conn *pgconn.PgConn, o PrepareOptions) error {
	r, err := o.queryRoles(ctx, conn)
	if err != nil {
		return fmt.Errorf("pgbranch: ask which role could finish a branch: %w", err)
	}
	if !r.canFinish() {
		return fmt.Errorf("%w: %s", ErrOwner, r.grantAdvice())
	}
	return nil
}

// Own switches the open transaction on conn to the branch's owner role, as [Prepare] does.
func Own(ctx context.Context, conn *pgconn.PgConn, o PrepareOptions) error {
	replies, err := sendMessages(ctx, conn, buildMessage(false, o.evidenceStatement(conn)))
	if err != nil {
		return err
	}
	return replies[0].asError()
}

// isOwnerError reports whether a role check in the evidence statement failed. It excludes unrelated
// errors of that statement, such as a missing prepared statement or lack of memory.
func (o PrepareOptions) isOwnerError(r reply) bool {
	return len(r.results) == o.workEnd()+1 &&
		(r.err.Code == codeInvalidDate || r.err.Code == codeUndefinedObject)
}

// ownerErrorVerdict adds advice to the verdict for a branch without a suitable owner role. The
// connection is idle or closed. If it is closed, the advice is generic.
func ownerErrorVerdict(
	ctx context.Context, conn *pgconn.PgConn, o PrepareOptions, v Verdict,
) Verdict {
	r, err := o.queryRoles(ctx, conn)
	var advice string
	switch {
	case err != nil:
		advice = "the application's role and the one that finishes branches must both be members " +
			"of the owner role"
	case r.canFinish():
		advice = "it was of a role that the transaction had taken; leave SET ROLE out and try again"
	default:
		advice = r.grantAdvice()
	}
	// Drop the server's error, which comes from the deliberately failing cast and would mislead.
	v.Err, v.SQLState = fmt.Errorf("%w: %s", ErrOwner, advice), codeNoPrivilege
	v.Reason = strings.TrimPrefix(v.Err.Error(), "pgbranch: ")
	if err == nil && r.owner != "" && !r.ownerExists {
		v.SQLState = codeInvalidParameter // the code that SET ROLE returns
	}
	return v
}

// roleFacts are the facts that decide which role can own a branch.
type roleFacts struct {
	// owner and finisher are configured. session and current are session_user and current_user.
	owner, finisher, session, current string
	// sessionCanSet and finisherCanSet report which roles can assume the owner role.
	ownerExists, sessionCanSet, finisherCanSet bool
	canKeepRole                                bool
	// grant is [Grant] at this server.
	grant func(role string, members ...string) string
}

// queryRoles reads the roleFacts. It skips the query if neither owner nor finisher is configured.
func (o PrepareOptions) queryRoles(ctx context.Context, conn *pgconn.PgConn) (roleFacts, error) {
	owner, finisher, keep := o.resolveRoles()
	if owner == "" && finisher == "" {
		return roleFacts{canKeepRole: true}, nil
	}
	replies, err := sendMessages(ctx, conn, buildMessage(false, statement{sql: rolesSQL,
		parameters: []string{owner, finisher}}))
	if err != nil {
		return roleFacts{}, err
	}
	row, err := replies[0].singleRow(rolesColumns)
	if err != nil {
		return roleFacts{}, err
	}
	return roleFacts{owner: owner, finisher: finisher, session: row[0], current: row[1],
		ownerExists: row[2] == "true", sessionCanSet: row[3] == "true",
		finisherCanSet: row[4] == "true", canKeepRole: keep && row[5] == "true",
		grant: func(role string, members ...string) string {
			return Grant(conn, role, members...)
		}}, nil
}

// canFinish reports whether a branch could be prepared and finished.
func (r roleFacts) canFinish() bool {
	return r.canKeepRole || r.sessionCanSet && (r.finisherCanSet || r.finisher == "")
}

// grantAdvice describes the missing role membership, and the SQL that grants it.
func (r roleFacts) grantAdvice() string {
	if r.owner == "" {
		return fmt.Sprintf("it would belong to role %s, and role %s, which finishes branches, may "+
			"not take that role; run: %s or give the resource an owner role",
			r.current, r.finisher, r.grant(r.current, r.finisher))
	}
	var members []string
	if !r.sessionCanSet {
		members = append(members, r.session)
	}
	if !r.finisherCanSet && r.finisher != "" && r.finisher != r.session {
		members = append(members, r.finisher)
	}
	if !r.ownerExists {
		return fmt.Sprintf("the owner role %s does not exist; run: CREATE ROLE %s NOLOGIN; %s",
			r.owner, QuoteIdentifier(r.owner), r.grant(r.owner, members...))
	}
	return fmt.Sprintf("role %s may not take the owner role %s; run: %s",
		strings.Join(members, " and role "), r.owner, r.grant(r.owner, members...))
}

// Grant returns the GRANT statement that lets members use SET ROLE role on conn's server. Since
// PostgreSQL 16 it needs WITH SET TRUE: a plain GRANT does not change an existing membership.
func Grant(conn *pgconn.PgConn, role string, members ...string) string {
	quoted := make([]string, len(members))
	for i, m := range members {
		quoted[i] = QuoteIdentifier(m)
	}
	option := ""
	if hasSetOption(conn) {
		option = " WITH SET TRUE"
	}
	return fmt.Sprintf("GRANT %s TO %s%s;", QuoteIdentifier(role), strings.Join(quoted, ", "),
		option)
}

// hasSetOption reports whether the server's version is at least setOptionVersion.
func hasSetOption(conn *pgconn.PgConn) bool {
	version := conn.ParameterStatus("server_version")
	major, err := strconv.Atoi(strings.TrimSuffix(version, strings.TrimLeft(version, "0123456789")))
	return err == nil && major >= setOptionVersion
}
