package diagnosis

import (
	"fmt"
	"math"

	"github.com/gavel-tx/gavel/txn"
)

// searchFor says how to find the changes of a branch that is committed, or may be. Only numbers and
// the prepared name go into a query, never a text of a client.
func searchFor(b txn.BranchStatus, f txn.BranchFacts) (query string, notes []string) {
	switch {
	case f.Kind == "postgres" && f.Evidence.XID != 0:
		return postgresQuery(f.Evidence), postgresNotes(b, f.Evidence)
	case f.Kind == "postgres":
		return "", []string{"Without the transaction number, no query finds the rows. Use the " +
			"application's own records."}
	case f.Kind == "mysql":
		return fmt.Sprintf(mysqlSQL, b.Name), []string{
			"MariaDB and MySQL do not show which transaction wrote a row. The query returns " +
				"only the database, user, session and time of a committed branch, until gavel " +
				"removes that record. The transaction number is that of this record.",
			"If the server keeps a binary log, mariadb-binlog -v or mysqlbinlog -v prints the " +
				"changed rows. A delegate's rows are in the transaction that inserts this " +
				"record. Those of an XA branch come after: XA START " + b.Name.XID()}
	case f.Kind == "kv":
		return "", []string{"The store cannot list the keys that a transaction has changed. Use " +
			"the application's own records."}
	}
	return "", []string{"gavel cannot search this resource. Look in its own records for the " +
		"branch " + b.Name.String() + "."}
}

const mysqlSQL = `SELECT db, user, connection, made FROM gavel.branch
WHERE name = '%s';`

// postgresSQL finds rows by xmin in all tables. Its parameters are the low 32 bits of the
// transaction number, the system identifier, and the oid of the database.
//
//   - query_to_xml runs a statement for each table within one SELECT, so any client can run it.
//   - A subtransaction has its own, higher number, and SQL cannot ask for its parent. But it shares
//     the commit timestamp, if the server keeps those.
//   - Partitions are read through their root, because rights are usually granted only there. A
//     parent of plain inheritance is read with ONLY, or the rows of its children would come twice.
//   - Another database has other rows of the same number, and row security hides rows. Both are
//     reported, so an empty result means that there is no such row.
//   - A superuser may run it, so no function of a user must be on the search path.
const postgresSQL = `BEGIN READ ONLY; SET LOCAL search_path = pg_catalog;
WITH tx AS (SELECT '{%[1]d}'::xid[] AS numbers,
  CASE WHEN current_setting('track_commit_timestamp')::bool
    THEN pg_xact_commit_timestamp('%[1]d') END AS committed,
  (SELECT system_identifier FROM pg_control_system()) = %[2]d
    AND (SELECT datname FROM pg_database WHERE oid = %[3]d)
      = current_database() AS here)
SELECT c.oid::regclass AS "table", r.data, tx.committed
FROM tx, pg_class c, xmltable('/table/row' PASSING query_to_xml(CASE
  WHEN here IS NOT TRUE THEN $$SELECT 'not searched: wrong database' data$$
  WHEN NOT has_schema_privilege(c.relnamespace, 'USAGE')
    OR NOT has_table_privilege(c.oid, 'SELECT') OR row_security_active(c.oid)
    THEN $$SELECT 'not searched: no right to read all rows' data$$
  ELSE format($$SELECT row_to_json(t.*) data FROM %%s %%s t
    WHERE t.xmin = ANY (%%L) OR CASE WHEN %%4$L IS NOT NULL
      AND age(t.xmin) < age('%[1]d'::xid)
      THEN pg_xact_commit_timestamp(t.xmin) = %%4$L END$$,
    CASE c.relkind WHEN 'r' THEN 'ONLY' END, c.oid::regclass, numbers,
    to_json(committed) #>> '{}')
  END, false, false, '') COLUMNS data text) r
WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition
  AND c.relnamespace::regnamespace::text !~ '^(pg_|information_schema$|gavel$)';
ROLLBACK;`

func postgresQuery(e txn.Evidence) string {
	return fmt.Sprintf(postgresSQL, uint32(e.XID), int64(e.System), e.Database)
}

func postgresNotes(b txn.BranchStatus, e txn.Evidence) []string {
	xmin := uint32(e.XID)
	notes := []string{
		"The query returns the rows that the transaction inserted or updated. It scans every " +
			"table, and names those that your role may not read in full.",
		"It cannot find deleted rows, old values, or rows that were updated, deleted or " +
			"rewritten since. Run it soon, and keep its result.",
		fmt.Sprintf("Rows written within a savepoint or an EXCEPTION block have other numbers. "+
			"The query finds them by their commit time if the column committed shows one, which "+
			"needs track_commit_timestamp. Otherwise add their numbers to '{%d}'. While the "+
			"server has the WAL, they are the subxacts of COMMIT_PREPARED %[1]d in the output "+
			"of: pg_waldump --path=DATA_DIRECTORY --rmgr=Transaction%s", xmin,
			walStart(e.Position)),
	}
	if e.XID > math.MaxUint32 {
		notes = append(notes, fmt.Sprintf("A row holds only the low 32 bits of the number (%d), "+
			"and they have wrapped around at this server: much older rows can match too.", xmin))
	}
	if b.State == txn.BranchHeuristicHazard {
		notes = append(notes, "If a failover or a restore lost the branch, another transaction "+
			"may have its number now. Check that the rows belong to this one.")
	}
	return notes
}

// walStart returns the options with which pg_waldump starts at the vote.
func walStart(p txn.Position) string {
	if p.LSN == 0 {
		return ""
	}
	return fmt.Sprintf(" --timeline=%d --start=%X/%X", p.Timeline, p.LSN>>32, uint32(p.LSN))
}

// FindRows returns a read-only query for the changes of a committed branch, and notes about its
// limits. The query is empty if the kind of resource or the evidence allows none.
func FindRows(name txn.Name, kind string, vote txn.Evidence) (query string, notes []string) {
	return searchFor(txn.BranchStatus{Name: name, State: txn.BranchCommitted},
		txn.BranchFacts{Kind: kind, Evidence: vote})
}
