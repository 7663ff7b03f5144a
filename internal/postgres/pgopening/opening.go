// Package pgopening keeps gavel's queries from taking the snapshot of a branch at PostgreSQL.
//
// A transaction gets its snapshot at its first query. SET TRANSACTION fails after that, and above
// READ COMMITTED a later LOCK TABLE protects rows that the transaction can no longer see. The tag
// and the check of the fence, together the guard, are queries. So they wait for the application:
//
//	its text                                 the guard
//	has no query                             waits; application_name stands in for the tag
//	has LOCK or SET TRANSACTION, and a query runs before the next text, or at the end
//	is any other                             runs before the text, if possible with BEGIN
//	rolls back to a savepoint before it      runs again
//
// There is one exception. An ACCESS EXCLUSIVE lock assigns the transaction's number. If that comes
// before the snapshot of a SERIALIZABLE transaction, PostgreSQL 15 and 18 never release its
// predicate locks after PREPARE. So the guard runs before such a lock. A branch without a guard
// keeps the order of the application, which is right for a plain COMMIT, and is not prepared.
package pgopening

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// Texts that stand for statements whose SQL is not at hand.
const (
	Query     = "SELECT"
	Savepoint = "SAVEPOINT"
	Rollback  = "ROLLBACK TO"
)

// Opening follows the first statements of a branch. It belongs to the goroutine that holds the
// connection. The zero value is for a branch that has its guard.
type Opening struct {
	// guard has only the ID and the Fence.
	guard pgbranch.BeginOptions
	// isOpen: no query has run. isFresh: nothing but BEGIN has.
	isOpen, isFresh bool
	// isDue: the branch lacks its guard. isNested: a savepoint came before the guard.
	isDue, isNested bool
	// avoidsEarlyNumber: the exception for SERIALIZABLE applies. hasEarlyNumber: an ACCESS
	// EXCLUSIVE lock was requested before the snapshot. The number outlasts a savepoint.
	avoidsEarlyNumber, hasEarlyNumber bool
	// application is the name that the tag has replaced, and role that of BEGIN, once it is needed.
	application, role string
}

// PrecedesSnapshot reports whether no query may be sent before the first texts of a branch.
func PrecedesSnapshot(texts ...string) bool { return readLead(texts).precedesSnapshot() }

// Begin returns the options with which the branch begins. Texts are its first ones, if they are
// known. They must be passed to [Opening.Before] too.
func (o *Opening) Begin(opts pgbranch.BeginOptions, texts ...string) pgbranch.BeginOptions {
	o.guard = pgbranch.BeginOptions{ID: opts.ID, Fence: opts.Fence}
	if !PrecedesSnapshot(texts...) || opts.Isolation == pgbranch.ReadCommitted && o.hasGuard() {
		return opts
	}
	o.isOpen, o.isFresh, o.isDue = true, true, o.hasGuard()
	o.avoidsEarlyNumber = o.avoidsEarlyNumber || o.isDue
	opts.ID, opts.Fence = txn.ID{}, nil
	return opts
}

func (o *Opening) hasGuard() bool { return o.guard != pgbranch.BeginOptions{} }

// AvoidEarlyNumber applies the exception for SERIALIZABLE to a branch without a guard.
func (o *Opening) AvoidEarlyNumber() { o.avoidsEarlyNumber = true }

// IsOver reports whether [Opening.Before] has nothing left to do.
func (o *Opening) IsOver() bool { return !o.isOpen && !o.isDue && !o.isNested }

// HasSnapshot reports whether a query has run, or need not wait for the application's.
func (o *Opening) HasSnapshot() bool { return !o.isOpen }

// LacksOnlyGuard reports whether the guard is due directly after BEGIN. The caller may then send
// the rest of pgbranch.BeginSteps itself, and reset the Opening.
func (o *Opening) LacksOnlyGuard() bool { return o.isFresh && o.isDue }

// Before runs what must precede the texts. After an error the branch must roll back.
func (o *Opening) Before(ctx context.Context, conn *pgconn.PgConn, texts ...string) error {
	statements, err := o.Plan(ctx, conn, texts...)
	if err != nil {
		return err
	}
	return run(ctx, conn, statements)
}

// Plan is Before for a caller that sends the statements together with the texts.
func (o *Opening) Plan(
	ctx context.Context, conn *pgconn.PgConn, texts ...string,
) (statements []string, err error) {
	if o.guard.Fence != nil && o.isNested && slices.ContainsFunc(texts, mayRollBack) &&
		slices.ContainsFunc(texts, endsTransaction) {
		return nil, errUnfencedEnd
	}
	l := lead{hasQuery: true}
	if o.isOpen {
		l = readLead(texts)
	}
	// A failed transaction runs nothing but a rollback to a savepoint.
	if conn.TxStatus() == 'T' {
		statements, err = o.planLead(ctx, conn, l)
	}
	if o.isOpen && (conn.TxStatus() == 'T' || slices.ContainsFunc(texts, mayRollBack)) {
		o.isNested = o.isNested || l.hasSavepoint
		o.hasEarlyNumber = o.hasEarlyNumber || l.assignsNumber
		o.isOpen = !l.hasQuery
	}
	// The rest of a text that runs without the guard may have a savepoint too.
	o.isNested = o.isNested || o.isDue && l.hasQuery
	o.isDue = o.isDue || o.isNested && o.hasGuard() && slices.ContainsFunc(texts, mayRollBack)
	o.isFresh = false
	return statements, err
}

// errUnfencedEnd is for a text that could undo the check of the fence and then commit.
var errUnfencedEnd = errors.New("SQL under a named lock must not end the transaction")

// writableSQL precedes a check of the fence that follows queries. In a read-only transaction the
// check locks nothing, so it would not protect earlier writes. The unknown setting is the error.
const writableSQL = `SELECT pg_catalog.current_setting('gavel.read_only_after_write_under_lock')
	WHERE pg_catalog.current_setting('transaction_read_only')::bool
		AND pg_catalog.pg_current_xact_id_if_assigned() IS NOT NULL`

func mayRollBack(text string) bool { return strings.Contains(strings.ToUpper(text), "ROLLBACK") }

func (o *Opening) planLead(
	ctx context.Context, conn *pgconn.PgConn, l lead,
) (statements []string, err error) {
	// Another user may lack the permission to check the fence.
	if !l.precedesSnapshot() || l.setsUser && o.guard.Fence != nil {
		return o.takeGuard(conn), nil
	}
	// Programs rely on PREPARE accepting a lock after their own BEGIN.
	o.avoidsEarlyNumber = o.avoidsEarlyNumber || l.begins
	if l.assignsNumber && o.avoidsEarlyNumber {
		level, err := show(ctx, conn, "transaction_isolation")
		if err != nil {
			return nil, err
		}
		if level == "serializable" {
			o.isOpen = false
			return append(o.takeGuard(conn), Query), nil
		}
	}
	if o.guard.Fence != nil && o.role == "" {
		o.role, err = show(ctx, conn, "role")
	}
	switch {
	case l.hasQuery || l.shows:
		statements = o.restoreName(conn)
	case l.locks:
		statements = o.replaceName(conn)
	}
	return statements, err
}

// takeGuard returns the statements of the guard, if it is due.
func (o *Opening) takeGuard(conn *pgconn.PgConn) []string {
	if !o.isDue {
		return nil
	}
	_, guard, _ := strings.Cut(pgbranch.BeginSQL(o.guard), "; ") // without BEGIN
	if o.guard.Fence != nil && !o.isOpen {
		guard = writableSQL + "; " + guard
	}
	o.isDue, o.isOpen = false, false
	if o.role == "" {
		return append(o.restoreName(conn), guard)
	}
	// The application may have taken a role that lacks the permission to check the fence.
	return append(o.restoreName(conn),
		"SELECT pg_catalog.set_config('gavel.role', pg_catalog.current_setting('role'), true)",
		setLocal("role", o.role), guard,
		"SELECT pg_catalog.set_config('role', pg_catalog.current_setting('gavel.role'), true)")
}

// CheckFence must succeed before the branch commits or is prepared. It sends nothing if the branch
// certainly holds its fence. A rollback to a savepoint may have bypassed [Opening.Before].
func (o *Opening) CheckFence(ctx context.Context, conn *pgconn.PgConn) error {
	if o.guard.Fence == nil || conn.TxStatus() != 'T' {
		return nil
	}
	o.isDue, o.isNested = o.isDue || o.isNested, false
	return run(ctx, conn, o.takeGuard(conn))
}

// Tag is pgbranch.Tag that takes no snapshot.
func (o *Opening) Tag(ctx context.Context, conn *pgconn.PgConn, id txn.ID) error {
	if !o.isOpen {
		return pgbranch.Tag(ctx, conn, id)
	}
	o.guard.ID, o.isDue, o.isFresh = id, true, false
	return run(ctx, conn, o.replaceName(conn))
}

// nameSetting is reported by the server whenever it changes.
const nameSetting = "application_name"

// tagName is the name that pgbranch.Named reads.
func (o *Opening) tagName() string { return "gavel " + o.guard.ID.String() }

// HideTag takes a setting's value at the server, and returns the application's value.
func (o *Opening) HideTag(setting, value string) string {
	if setting == nameSetting && value == o.tagName() {
		return o.application
	}
	return value
}

func (o *Opening) replaceName(conn *pgconn.PgConn) []string {
	name := conn.ParameterStatus(nameSetting)
	if o.guard.ID.IsZero() || name == o.tagName() {
		return nil
	}
	o.application = name
	return []string{setLocal(nameSetting, o.tagName())}
}

func (o *Opening) restoreName(conn *pgconn.PgConn) []string {
	if conn.ParameterStatus(nameSetting) != o.tagName() {
		return nil
	}
	return []string{setLocal(nameSetting, o.application)}
}

func setLocal(setting, value string) string {
	if value == "" {
		return "SET LOCAL " + setting + " = ''"
	}
	return "SET LOCAL " + setting + " = " + pgbranch.QuoteIdentifier(value)
}

// show reads a setting without a snapshot.
func show(ctx context.Context, conn *pgconn.PgConn, setting string) (string, error) {
	results, err := conn.Exec(ctx, "SHOW "+setting).ReadAll()
	if err != nil {
		return "", err
	}
	if len(results) != 1 || len(results[0].Rows) != 1 {
		return "", pgbranch.ErrProtocol
	}
	return string(results[0].Rows[0][0]), nil
}

func run(ctx context.Context, conn *pgconn.PgConn, statements []string) error {
	if len(statements) == 0 {
		return nil
	}
	return conn.Exec(ctx, strings.Join(statements, "; ")).Close()
}
