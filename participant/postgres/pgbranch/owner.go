package pgbranch

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// PostgreSQL lets only the owner of a prepared transaction finish it, or a superuser. So a branch
// is prepared only as a role that the finisher of branches can take: a Yes for any other would be a
// commit that never happens, and whose locks stay.

// ErrOwner is in the verdict of a Prepare that found no role as which the branch could be prepared
// and finished. Nothing was prepared.
var ErrOwner = errors.New("pgbranch: no process could finish the branch once it is prepared")

const (
	setOwnerName = "gavel_own"

	// setOptionVersion is the first version in which a membership may come without the right to SET
	// ROLE.
	setOptionVersion = 16

	// guardedXIDColumn is the transaction's number, for a branch that stays with its current role.
	// It has one parameter, the finisher, the empty string for none. If that one may not take the
	// role, the statement fails, with an error that nothing else in it can have.
	guardedXIDColumn = `CASE WHEN $4::text = '' OR pg_catalog.pg_has_role(
			pg_catalog.to_regrole(pg_catalog.quote_ident($4::text))::oid, current_user,
			` + privilegeColumn + `)
			OR ` + newGrantsColumn + `
		THEN pg_catalog.pg_current_xact_id()::text ELSE ` + ownerErrorColumn + `::text END`

	ownerErrorColumn = `('no process could finish a branch of role ' || current_user)::date`

	// newGrantsColumn is false. The server looks at grants made since the transaction began only
	// when it locks a table that it has not locked before. That is all that the subquery, which
	// never runs, is for. It also serves setOwnerSQL, which follows in the same message.
	newGrantsColumn = `EXISTS (SELECT FROM pg_catalog.pg_database WHERE false)`

	// privilegeColumn is what a member of a role must be allowed to.
	privilegeColumn = `CASE WHEN pg_catalog.current_setting('server_version_num')::int >= 160000
			THEN 'SET' ELSE 'MEMBER' END`

	// rolesTable has the roles that a statement is about. Its parameters are the owner role and the
	// finisher, the empty string for none. A role that does not exist is NULL, and no role may take
	// it. SET ROLE goes by the session's user.
	rolesTable = `(SELECT
		pg_catalog.to_regrole(pg_catalog.quote_ident($1::text))::oid AS owner,
		pg_catalog.to_regrole(pg_catalog.quote_ident($2::text))::oid AS finisher,
		` + privilegeColumn + ` AS kind) AS roles`

	// setOwnerSQL takes the owner role until the end of the transaction, as SET LOCAL ROLE does, if
	// the session may take it and the finisher too. Otherwise the branch stays with its current
	// role, where the third parameter allows that and the finisher may take that one. If neither
	// fits, the statement fails, and with it the whole message, before PREPARE is reached. The
	// failing cast depends on a column, as in backendColumn.
	setOwnerSQL = `SELECT CASE
		WHEN pg_catalog.pg_has_role(session_user, owner, kind)
			AND ($2::text = '' OR pg_catalog.pg_has_role(finisher, owner, kind))
		THEN pg_catalog.set_config('role', $1::text, true)
		WHEN $3::text = 'keep' AND pg_catalog.pg_has_role(finisher, current_user, kind)
		THEN current_user::text
		ELSE ('no process could finish a branch of role ' || current_user)::int::text END
		FROM ` + rolesTable

	// rolesSQL returns the facts that setOwnerSQL uses, without its third parameter.
	rolesSQL = `SELECT session_user::text, current_user::text, (owner IS NOT NULL)::text,
		coalesce(pg_catalog.pg_has_role(session_user, owner, kind), false)::text,
		coalesce(pg_catalog.pg_has_role(finisher, owner, kind), false)::text,
		coalesce(pg_catalog.pg_has_role(finisher, current_user, kind), false)::text
		FROM ` + rolesTable
	rolesColumns = 6
)

// ownerStatements gives the branch to the role that must own it. It is empty where none is named.
func (o PrepareOptions) ownerStatements() []statement {
	owner, finisher, keep := o.resolveRoles()
	if owner == "" {
		return nil
	}
	keepParam := ""
	if keep {
		keepParam = "keep"
	}
	return []statement{{sql: setOwnerSQL, name: setOwnerName,
		parameters: []string{owner, finisher, keepParam}}}
}

// resolveRoles returns the role that is to own the branch, the one that finishes it, and whether
// the branch may also stay with the session's own role. A role that the application has chosen is
// an order; so is one that the coordinator names without a finisher.
func (o PrepareOptions) resolveRoles() (owner, finisher string, keep bool) {
	if o.OwnerRole != "" {
		return o.OwnerRole, o.Owner.Finisher, false
	}
	return o.Owner.Role, o.Owner.Finisher, o.Owner.Finisher != ""
}

// Ownable checks that a branch that is prepared on conn with these options could be finished. If
// not, the error wraps [ErrOwner], and names what to run at the server. The connection must be
// idle, outside of a transaction.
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

// Own gives the transaction that is open on conn to the role that would own a branch, as [Prepare]
// does before it prepares.
func Own(ctx context.Context, conn *pgconn.PgConn, o PrepareOptions) error {
	steps := append([]statement{o.evidenceStatement(conn)}, o.ownerStatements()...)
	replies, err := sendMessages(ctx, conn, buildMessage(false, steps...))
	if err != nil {
		return err
	}
	return replies[0].asError()
}

// isOwnerError reports whether guardedXIDColumn or setOwnerSQL failed, or SET ROLE within it. The
// server may also have forgotten the statement, or be short of memory, which says nothing about
// roles.
func (o PrepareOptions) isOwnerError(r reply) bool {
	if len(r.results) == o.workEnd()+1 {
		return r.err.Code == codeInvalidDate || r.err.Code == codeUndefinedObject
	}
	if len(o.ownerStatements()) == 0 || len(r.results) != o.workEnd()+2 {
		return false
	}
	switch r.err.Code {
	case codeInvalidText, codeNoPrivilege, codeInvalidParameter:
		return true
	}
	return false
}

// ownerErrorVerdict completes the verdict about a branch that no role fits. The connection is idle,
// or closed; then the advice is general.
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
	// The error of the server is that of our own cast, and would only mislead.
	v.Err, v.SQLState = fmt.Errorf("%w: %s", ErrOwner, advice), codeNoPrivilege
	v.Reason = strings.TrimPrefix(v.Err.Error(), "pgbranch: ")
	if err == nil && r.owner != "" && !r.ownerExists {
		v.SQLState = codeInvalidParameter // as SET ROLE has it
	}
	return v
}

// roleFacts are the facts that decide which role can own a branch.
type roleFacts struct {
	// owner and finisher are the roles that were named, session and current those of the session.
	owner, finisher, session, current string
	// sessionCanSet and finisherCanSet report which roles may take the owner role.
	ownerExists, sessionCanSet, finisherCanSet bool
	canKeepRole                                bool
	// grant is [Grant] at this server.
	grant func(role string, members ...string) string
}

// queryRoles reads the roleFacts. Where nothing is known of an owner nothing is asked.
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

// grantAdvice names the role that may not take another, and the SQL that allows it.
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

// Grant is the statement that lets others take a role at the server of conn. From version 16 on a
// member need not be allowed to, and a GRANT that does not say so changes nothing for it.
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

// hasSetOption reports whether the server has setOptionVersion, or a later one.
func hasSetOption(conn *pgconn.PgConn) bool {
	var major int
	_, err := fmt.Sscanf(conn.ParameterStatus("server_version"), "%d", &major)
	return err == nil && major >= setOptionVersion
}
