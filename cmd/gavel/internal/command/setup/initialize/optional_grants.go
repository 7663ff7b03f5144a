package initialize

import (
	"context"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// Transactions commit without REPLICATION in PostgreSQL, and without CONNECTION ADMIN in MariaDB
// and MySQL. Both privileges are powerful, so an administrator may revoke them. Init grants each
// only once. Servers keep no history of grants, so this file looks for traces of the first grant.

// canGrantReplicationSQL returns a condition on a row of pg_roles. Since version 16, a role may
// pass on its own attribute. Providers make an exception for their administrators.
func (d *database) canGrantReplicationSQL() string {
	if d.pg.slots.Provider != "" {
		return "(rolsuper OR rolcreaterole)"
	}
	return `(rolsuper OR rolcreaterole AND rolreplication
        AND current_setting('server_version_num')::int >= 160000)`
}

// replicationTraceSQL returns a condition: the set-up of the current database has granted
// REPLICATION to the coordinator's role. The grant and the table gavel.watched came with the same
// release, and the grant runs first. The table's owner is the administrator of that run.
func (d *database) replicationTraceSQL() string {
	return `EXISTS (SELECT FROM pg_namespace n, aclexplode(nspacl), pg_class, pg_roles r
      WHERE nspname = 'gavel' AND pg_get_userbyid(grantee) = ` + dbsetup.QuoteLiteral(d.role) + `
      AND relnamespace = n.oid AND relname = 'watched' AND r.oid = relowner
      AND ` + d.canGrantReplicationSQL() + ")"
}

// roleDatabasesSQL lists the accessible databases in which a role has privileges on a schema.
const roleDatabasesSQL = `SELECT DISTINCT datname
	FROM pg_shdepend JOIN pg_database db ON db.oid = dbid
	WHERE classid = 'pg_namespace'::regclass AND refobjid = to_regrole(quote_ident($1))
		AND datallowconn AND has_database_privilege(db.oid, 'CONNECT')`

// findReplicationTrace reports whether any database of the server shows the grant. If none does,
// unchecked describes a database that could not be checked, or is empty.
func (d *database) findReplicationTrace(
	ctx context.Context, session *dbsetup.Session,
) (isFound bool, unchecked string, _ error) {
	names, err := session.Query(ctx, roleDatabasesSQL, d.role)
	for _, name := range names {
		err := withSession(ctx, d.name, d.admin, name[0], func(other *dbsetup.Session) error {
			row, err := other.QueryRow(ctx, "SELECT "+d.replicationTraceSQL())
			isFound = slices.Contains(row, "t")
			return err
		})
		if isFound {
			return true, "", nil
		}
		if err != nil {
			unchecked = "database " + name[0] + " cannot be checked: " + describeServerError(err)
		}
	}
	return false, unchecked, err
}

// replicationRecord is the entry of [additionsFile] for a grant that has left no other trace. It is
// a comment, so a removal has nothing to undo.
func (d *database) replicationRecord() addition {
	return addition{undo: "-- role " + d.role + " has had REPLICATION"}
}

// needsReplicationRecord reports whether the role has REPLICATION now, but the server would not
// show that after a revocation.
func (s *setup) needsReplicationRecord(ctx context.Context, d *database) (is bool, err error) {
	if d.pg == nil {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	err = withSession(ctx, d.name, d.admin, "", func(session *dbsetup.Session) error {
		now, err := surveyPrivileges(ctx, session, d)
		if err != nil || !now.canReplicate {
			return err
		}
		isFound, _, err := d.findReplicationTrace(ctx, session)
		is = !isFound
		return err
	})
	return is, err
}

// isReplicationRecorded reports whether [additionsFile] shows that the role has had REPLICATION.
func (s *setup) isReplicationRecorded(d *database) (bool, error) {
	lines, err := s.readAdditions()
	isRecorded := func(a addition) bool { return slices.Contains(lines, d.formatAddition(a)) }
	// The server has quoted the name only where necessary.
	return slices.ContainsFunc([]addition{d.replicationRecord(),
		{undo: "ALTER ROLE " + d.role + " NOREPLICATION"},
		{undo: "ALTER ROLE " + pgbranch.QuoteIdentifier(d.role) + " NOREPLICATION"}},
		isRecorded), err
}

// findRevocation returns why the role must stay without REPLICATION, or "".
func (s *setup) findRevocation(ctx context.Context, d *database) (reason string, _ error) {
	if !d.hasRole || d.pg.privileges.canReplicate {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	isRevoked, err := s.isReplicationRecorded(d)
	if err == nil && !isRevoked {
		err = withSession(ctx, d.name, d.admin, "", func(session *dbsetup.Session) (err error) {
			isRevoked, reason, err = d.findReplicationTrace(ctx, session)
			return err
		})
	}
	if isRevoked {
		reason = "init grants it only once"
	}
	return reason, err
}

// planReplication lets the coordinator read timeline histories. A refused grant does not stop the
// set-up.
func (s *setup) planReplication(ctx context.Context, sec *section, d *database) error {
	revocation, err := s.findRevocation(ctx, d)
	if err != nil {
		return err
	}
	f, grant := d.pg.privileges, d.pg.slots.Provider.ReplicationGrant(d.role)
	advice := "role " + d.role + " lacks REPLICATION, so each switchover raises an alarm. " +
		"As a superuser, run:"
	if revocation == "" {
		// Saved SQL may run again after a revocation.
		sec.addSQL(dbsetup.BlockSQL("BEGIN\n  IF NOT " + d.replicationTraceSQL() + " THEN\n    " +
			grant + "\n  END IF;\nEXCEPTION WHEN insufficient_privilege THEN\n" +
			"  RAISE WARNING '%', " + dbsetup.QuoteLiteral(advice+" "+grant) + ";\nEND"))
	}
	switch {
	case f.canReplicate || !s.isFirst("replication", d.accountKey()):
	case revocation != "":
		sec.keep("role " + d.role + " without REPLICATION: " + revocation + ". Each switchover " +
			"raises an alarm. To grant it:\n" + grant)
	case f.canGrantReplication:
		sec.add("grant", "REPLICATION to "+d.role+", to verify switchovers; it also permits "+
			"copying the server's data", func(ctx context.Context) error {
			err := d.execStep(grant)(ctx)
			if pgbranch.SQLState(err) != codeNoPrivilege {
				return err
			}
			fmt.Fprintf(s.io.Out, "\n%s: %s\n", d.name, indentLines(advice+"\n"+grant, 4))
			return nil
		})
	default:
		sec.note(advice + "\n" + grant)
	}
	return nil
}

// keepEndGrantRevoked omits the grant of CONNECTION ADMIN for each account that has received it
// from an earlier run, and no longer has it.
func (s *setup) keepEndGrantRevoked(sec *section, d *database, server *dbsetup.MySQL) error {
	lines, err := s.readAdditions()
	if err != nil || !d.hasRole {
		return err
	}
	for _, account := range d.my.finishers {
		quoted, err := dbsetup.QuoteAccount(account)
		if err != nil {
			return err
		}
		for _, privilege := range []string{"CONNECTION ADMIN", "CONNECTION_ADMIN"} {
			a := addition{undo: "REVOKE " + privilege + " ON *.* FROM " + quoted, grantee: account}
			if slices.Contains(lines, d.formatAddition(a)) && !slices.Contains(d.additions, a) {
				server.OmitGrant(xabranch.EndGrant(quoted))
				sec.keep("account " + account + " without " + privilege + ": init grants it only " +
					"once. To grant it:\nGRANT " + privilege + " ON *.* TO " + quoted + ";")
			}
		}
	}
	return nil
}
