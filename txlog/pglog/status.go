package pglog

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/postgres/pgstandby"
)

// Status describes the server and the tables of a log.
type Status struct {
	// Version is the server's version, such as 17.2.
	Version string
	// System is the server's system identifier, and Database the oid of the log's database.
	System   uint64
	Database uint32
	// Timeline is the server's timeline, or 0 if the server hides it.
	Timeline uint32
	// IsLossless is the declaration that no failover loses an acknowledged commit.
	IsLossless bool
	// Change describes how the server differs from the log's last known server, or is empty.
	Change string

	// WaitsForStandby is set if the server has synchronous_standby_names.
	WaitsForStandby bool
	// Standbys counts the connected physical standbys. SynchronousStandbys counts the WAL receivers
	// that commits can wait for, or is -1 if the role would need pg_read_all_stats to know.
	Standbys, SynchronousStandbys int

	// Tables are shared by all logs of the database, and ordered by name.
	Tables []TableStatus
	// OldestPrepared is the oldest prepared transaction in any database of the server, or nil. Rows
	// that were deleted since it began may stay in the tables until it ends.
	OldestPrepared *Prepared
	// OtherRoles can log in, and read or write the tables. Superusers and the client's role are
	// left out.
	OtherRoles []string
}

// TableStatus is the size of a table.
type TableStatus struct {
	// Name is the table's name in the schema gavel.
	Name string
	// LiveRows and DeadRows are the server's estimates, which can be some seconds old.
	LiveRows, DeadRows int64
	// Bytes include indexes and large values.
	Bytes int64
}

// Prepared is a prepared transaction.
type Prepared struct {
	Name, Database string
	// Age is the time since PREPARE, by the server's clock.
	Age time.Duration
}

// ownTablesSQL is a FROM clause for this package's tables, with the alias c.
const ownTablesSQL = `pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
	AND n.nspname = 'gavel' AND c.relname LIKE 'log\_%' AND c.relkind = 'r'`

const (
	tableSizesSQL = `SELECT c.relname::text, pg_stat_get_live_tuples(c.oid),
			pg_stat_get_dead_tuples(c.oid), pg_total_relation_size(c.oid)
		FROM ` + ownTablesSQL + ` ORDER BY c.relname`
	oldestPreparedSQL = `SELECT gid, database::text, clock_timestamp() - prepared
		FROM pg_prepared_xacts ORDER BY age(transaction) DESC LIMIT 1`
	otherRolesSQL = `SELECT ARRAY(SELECT r.rolname::text FROM pg_roles r
		WHERE r.rolcanlogin AND NOT r.rolsuper AND r.rolname <> session_user AND EXISTS (
			SELECT FROM ` + ownTablesSQL + ` WHERE pg_has_role(r.oid, c.relowner, 'MEMBER')
				OR has_table_privilege(r.oid, c.oid, 'DELETE, TRUNCATE')
				OR has_any_column_privilege(r.oid, c.oid, 'SELECT, INSERT, UPDATE'))
		ORDER BY r.rolname)`
)

// Status reads the state of the server, and changes nothing. It does not wait for a standby, and
// works on a log that has stopped. It makes one attempt. The error wraps txlog.ErrNotALog before
// [Client.Setup], and a reason such as [ErrStandby] if the server cannot keep a log.
func (c *Client) Status(ctx context.Context) (Status, error) {
	return withSession(ctx, c.hints, func(ctx context.Context, s *session) (Status, error) {
		st := Status{Version: s.PgConn().ParameterStatus("server_version"),
			System: uint64(s.server.system), Database: s.server.database,
			Timeline: uint32(s.server.timeline)}
		var b pgx.Batch
		h := c.queueReadHead(&b, s)
		b.Queue(pgstandby.CountSQL).QueryRow(func(row pgx.Row) error {
			return row.Scan(&st.WaitsForStandby, &st.Standbys, &st.SynchronousStandbys)
		})
		b.Queue(tableSizesSQL).Query(func(rows pgx.Rows) (err error) {
			st.Tables, err = pgx.CollectRows(rows, pgx.RowToStructByPos[TableStatus])
			return err
		})
		var oldest Prepared
		var hasPrepared bool
		b.Queue(oldestPreparedSQL).
			QueryRow(scanOptional(&hasPrepared, &oldest.Name, &oldest.Database, &oldest.Age))
		b.Queue(otherRolesSQL).QueryRow(func(row pgx.Row) error { return row.Scan(&st.OtherRoles) })
		if err := s.commitBatch(ctx, &b); err != nil {
			return st, err
		}
		if st.IsLossless = h.isLossless; !h.isCurrent {
			st.Change, _ = h.describeChange()
		}
		if hasPrepared {
			st.OldestPrepared = &oldest
		}
		return st, c.checkHead(*h)
	})
}
