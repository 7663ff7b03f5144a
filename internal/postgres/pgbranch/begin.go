package pgbranch

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/branchsql"
	"github.com/gavel-tx/gavel/txn"
)

// Isolation is a transaction's isolation level. The empty value selects the session's default.
type Isolation string

// The isolation levels of PostgreSQL.
const (
	ReadCommitted  Isolation = "READ COMMITTED"
	RepeatableRead Isolation = "REPEATABLE READ"
	Serializable   Isolation = "SERIALIZABLE"
)

// BeginOptions configures [Begin]. The zero value is a plain BEGIN.
type BeginOptions struct {
	Isolation Isolation
	// ReadOnly makes the database refuse writes.
	ReadOnly bool
	// IdleTimeout, if not zero, makes the server terminate a session that is idle in the branch for
	// this long. It does not apply after PREPARE. The resolution is one millisecond.
	IdleTimeout time.Duration
	// ID, if not zero, tags the branch at BEGIN: see [TagSQL]. Otherwise call [Tag] later.
	ID txn.ID
	// Fence, if not nil, lists the named locks that protect the branch. The branch fails if a lock
	// has a newer holder. Call [Raise] first.
	Fence *Fence
	// Snapshot, if not nil, is imported. Only [BeginSQL] and [Begin] support it.
	Snapshot *txn.ExportedSnapshot
}

// Step is one of the statements that begin a branch.
type Step struct {
	SQL  string
	Args []any
}

// BeginSteps returns the statements that begin a branch: BEGIN, and at most one more. They may be
// pipelined with the branch's first statement. Their text varies little, so drivers can cache them
// as prepared statements.
//
// If mark is true, pass the first row of the second step to [ReadMark]. This saves a one-phase
// commit the round trip of [MarkTransaction]. Set mark only if the first statement writes, because
// it assigns an XID, which a read-only transaction does not need.
func BeginSteps(conn *pgconn.PgConn, o BeginOptions, mark bool) []Step {
	var columns []string
	var args []any
	add := func(column string, more ...any) {
		for _, a := range more {
			args = append(args, a)
			column = strings.Replace(column, "?", fmt.Sprintf("$%d", len(args)), 1)
		}
		columns = append(columns, column)
	}
	if mark {
		backendInfo := cachedBackend(conn).argsExpecting("")
		markCols := markColumns
		if cachedBackend(conn).pid != "" && conn.CustomData()[backendChangedKey] == nil {
			backendInfo, markCols = backendInfo[:2], briefMarkColumns
		}
		for _, p := range backendInfo {
			args = append(args, p)
		}
		add(markCols)
	}
	if o.IdleTimeout > 0 {
		add("pg_catalog.set_config('idle_in_transaction_session_timeout', ?, true)", o.idleMillis())
	}
	if !o.ID.IsZero() {
		add("pg_catalog.pg_advisory_xact_lock_shared(?, ?)", TagKey(o.ID.Log()), tagLowBits(o.ID))
	}
	for _, l := range o.Fence.locks() {
		add("gavel.check_fence(?, ?)", l.Name, int64(l.Token))
	}
	steps := []Step{{SQL: beginText(o)}}
	if len(columns) > 0 {
		steps = append(steps, Step{"SELECT " + strings.Join(columns, ", "), args})
	}
	return steps
}

// markColumns are the columns of markSQL. They are NULL on a standby, so the application's first
// statement fails there with a meaningful error.
const markColumns = `CASE WHEN NOT pg_catalog.pg_is_in_recovery()
		THEN pg_catalog.pg_current_xact_id()::text END,
	CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN ` + backendColumn + ` END`

// briefMarkColumns is markColumns for the cached backend, and NULL for any other backend. It needs
// no standby check: the cached backend has written, and a running primary stays a primary.
const briefMarkColumns = `CASE WHEN ` + sameBackendColumn + `
		THEN pg_catalog.pg_current_xact_id()::text END, NULL`

const idleSQL = "SELECT pg_catalog.set_config('idle_in_transaction_session_timeout', $1, true)"

// beginStatements begins a branch that ends in the same message, and so needs no idle timeout.
func beginStatements(o BeginOptions) []statement {
	all := []statement{{sql: beginText(o)}}
	if o.Isolation == "" && !o.ReadOnly {
		all[0].name = beginName
	}
	if !o.ID.IsZero() {
		all = append(all, statement{sql: branchsql.Tag, name: tagName,
			parameters: []string{fmt.Sprint(TagKey(o.ID.Log())), fmt.Sprint(tagLowBits(o.ID))}})
	}
	return append(all, o.Fence.checkStatements()...)
}

// idleStatements limit how long a branch may be idle.
func idleStatements(o BeginOptions) []statement {
	if o.IdleTimeout == 0 {
		return nil
	}
	return []statement{{sql: idleSQL, name: idleName, parameters: []string{o.idleMillis()}}}
}

// BeginSQL is the text of the message that begins a branch: one simple Query message, one round
// trip.
func BeginSQL(o BeginOptions) string {
	sql := beginText(o)
	if s := o.Snapshot; s != nil {
		sql += "; " + statement{sql: branchsql.ImportSnapshot,
			parameters: []string{s.Name}}.inlineSQL()
		sql += "; " + statement{sql: branchsql.CheckSnapshot,
			parameters: []string{s.Text}}.inlineSQL()
	}
	if o.IdleTimeout > 0 {
		sql += "; SET LOCAL idle_in_transaction_session_timeout = " + o.idleMillis()
	}
	if !o.ID.IsZero() {
		sql += "; " + TagSQL(o.ID)
	}
	for _, check := range o.Fence.checkStatements() {
		sql += "; " + check.inlineSQL()
	}
	return sql
}

// idleMillis returns the timeout in milliseconds. The minimum is 1, because 0 disables the timeout.
// The maximum is PostgreSQL's limit of about 24 days.
func (o BeginOptions) idleMillis() string {
	return strconv.FormatInt(min(max(o.IdleTimeout.Milliseconds(), 1), math.MaxInt32), 10)
}

func beginText(o BeginOptions) string {
	var b strings.Builder
	b.WriteString("BEGIN")
	switch o.Isolation {
	case ReadCommitted, RepeatableRead, Serializable:
		b.WriteString(" ISOLATION LEVEL " + string(o.Isolation))
	case "":
	default:
		panic(fmt.Sprintf("pgbranch: isolation level %q", string(o.Isolation)))
	}
	if o.ReadOnly {
		b.WriteString(" READ ONLY")
	}
	return b.String()
}

// Begin begins a branch on an idle connection. After an error, no transaction is open or the
// connection is closed. Cancellation of ctx follows the connection's pgconn configuration.
func Begin(ctx context.Context, conn *pgconn.PgConn, o BeginOptions) error {
	_, err := conn.Exec(ctx, BeginSQL(o)).ReadAll()
	if err == nil {
		return nil
	}
	rollBack(ctx, conn)
	return fmt.Errorf("pgbranch: begin a branch: %w", err)
}

// rollBack rolls back the connection's open transaction, if there is one.
func rollBack(ctx context.Context, conn *pgconn.PgConn) {
	if conn.IsClosed() || conn.TxStatus() == 'I' {
		return
	}
	if _, err := sendQueries(ctx, conn, "ROLLBACK"); err != nil {
		// Closing the connection is the only other way to guarantee the rollback.
		_ = conn.Close(context.Background())
	}
}

// TagSQL returns the statement that tags the session's transaction as a branch of id. The tag is a
// shared advisory lock that is held until the branch ends, and survives PREPARE and server crashes.
func TagSQL(id txn.ID) string {
	return fmt.Sprintf("SELECT pg_catalog.pg_advisory_xact_lock_shared(%d, %d)", TagKey(id.Log()),
		tagLowBits(id))
}

// TagKey returns the first key of the advisory locks that tag a log's branches. The second key is
// the low 32 bits of the sequence number, as a signed integer.
func TagKey(log txn.LogID) int32 { return int32(log & (1<<31 - 1)) }

func tagLowBits(id txn.ID) int32 { return int32(uint32(id.Seq())) }

// Tag tags a branch that began before its transaction was known. An error leaves the branch failed.
func Tag(ctx context.Context, conn *pgconn.PgConn, id txn.ID) error {
	if _, err := conn.Exec(ctx, TagSQL(id)).ReadAll(); err != nil {
		return fmt.Errorf("pgbranch: tag a branch: %w", err)
	}
	return nil
}
