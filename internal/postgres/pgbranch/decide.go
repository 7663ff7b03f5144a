package pgbranch

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/internal/postgres/branchsql"
	"github.com/gavel-tx/gavel/txn"
)

const tagCommit = "COMMIT"

const reasonLostAtCommit = "the connection was lost at COMMIT; whether the branch is " +
	"committed is unknown, and the marker shows it"

// Decide commits the delegate's branch, which is open on conn, together with the marker of id. This
// commit decides the global transaction. decision holds the votes of all other branches, encoded by
// [txn.AppendDecision]. Decide takes one round trip:
//
//	BEGIN; statements;              if [PrepareOptions] has Begin or Work
//	SET CONSTRAINTS ALL IMMEDIATE;  runs deferred triggers, unless [CheckDelegate] has run them
//	INSERT marker RETURNING XID, identity, settings;
//	                                stores the decision, reads evidence, checks the identity,
//	                                and enables warnings and synchronous commit
//	COMMIT;
//	SELECT position                 reads evidence, and wakes the outbox
//
// Row counts must be checked before COMMIT. So if any statement has an expected row count, the
// statements are sent in a separate round trip. Call [WorkFirst] to make that round trip earlier.
//
// The response determines the vote:
//
//	(committed) tag COMMIT, no warning, evidence complete: Committed
//	(warned)    tag COMMIT with a WARNING: Unknown. The synchronous standby may lack the commit
//	(cut)       tag COMMIT, but the evidence did not arrive: Unknown
//	(swallowed) another tag: COMMIT found a failed transaction and rolled it back: No
//	(decided)   a marker exists: No. The transaction was already decided ([ErrDecided])
//	(elsewhere) the server is on an unexpected timeline: No ([ErrTimeline])
//	(unmarked)  the marker table or the INSERT privilege is missing: No ([ErrNoMarkers])
//	(refused)   another ERROR before or at COMMIT: No. After writing the commit record,
//	            PostgreSQL raises only PANIC, never ERROR
//	(regretted) a statement affected an unexpected number of rows: No. The branch is rolled back
//	(unsent)    the connection was lost, or in no transaction, before COMMIT was sent: No
//	(lost)      anything else, such as a lost connection: Unknown
//
// Call Decide only once per transaction: a second call would find the first call's marker and vote
// No. After Unknown, only the coordinator may read the marker.
//
// The session's current role inserts the marker, and OwnerRole is ignored. Decide undoes the change
// of role of [CheckDelegate] before COMMIT. For the state of the connection and the cancellation of
// ctx, see [Prepare].
func Decide(
	ctx context.Context, conn *pgconn.PgConn, id txn.ID, decision []byte, o PrepareOptions,
) Verdict {
	o.assertValid()
	if len(decision) == 0 {
		panic("pgbranch: a commit without a decision")
	}
	if o.isTxMissing(conn) {
		return noTxVerdict() // (unsent)
	}
	if o.hasRowChecks() {
		if v := WorkFirst(ctx, conn, o); v != nil {
			return *v
		}
		o.Begin, o.Work = nil, nil
	}
	return commitWithMarker(ctx, conn, o, markerStatement(conn, id, decision, o))
}

func commitWithMarker(
	ctx context.Context, conn *pgconn.PgConn, o PrepareOptions, marker statement,
) Verdict {
	all := slices.Concat(o.beginStatements(), workStatements(o.Work))
	if !o.IsChecked {
		all = append(all, constraintsStatement)
	}
	all = append(all, marker, statement{sql: tagCommit},
		statement{sql: branchsql.AfterDelegate, name: afterDelegateName})
	replies, err := sendMessages(ctx, conn, buildMessage(o.Ready, all...))
	if len(replies) == 0 {
		return noReplyVerdict(err, reasonLostAtCommit)
	}
	r := replies[0]
	at := o.markerIndex() + 1
	trackMarkerPrepared(conn, o, r)
	switch {
	case len(r.results) <= at && err != nil:
		return lostVerdict(err, reasonLostAtCommit) // (lost)
	case len(r.results) <= at:
		return handleDecideError(ctx, conn, o, r)
	case r.results[at].tag != tagCommit:
		return Verdict{Vote: txn.VoteNo, Reason: reasonTxFailed} // (swallowed)
	}
	var ev txn.Evidence
	if err == nil {
		ev, _, err = readEvidence(conn, r, at, 2)
	}
	switch {
	case r.results[at].warning != "":
		return Verdict{Err: fmt.Errorf("%w: %s", ErrNotReplicated, r.results[at].warning),
			Reason: "PostgreSQL committed the branch with a warning, so a failover may lose it: " +
				r.results[at].warning} // (warned)
	case err != nil:
		return lostVerdict(err, reasonLostAtCommit) // (cut)
	}
	return Verdict{Vote: txn.VoteCommitted, Evidence: ev} // (committed)
}

// markerIndex is the index of the marker's INSERT in the message of [Decide].
func (o PrepareOptions) markerIndex() int {
	if o.IsChecked {
		return o.workEnd()
	}
	return o.workEnd() + 1
}

// WorkFirst begins the branch, runs o.Work and checks the row counts. It never commits, and
// requires [PrepareOptions.Ready]. If the result is nil, call [Decide] without Begin and Work.
// Otherwise the branch has ended, and the result is the verdict that Decide would have returned.
func WorkFirst(ctx context.Context, conn *pgconn.PgConn, o PrepareOptions) *Verdict {
	_, failure := runWork(ctx, conn, o)
	return failure
}

// runWork is WorkFirst with further statements after the work. It returns all results.
func runWork(
	ctx context.Context, conn *pgconn.PgConn, o PrepareOptions, after ...statement,
) ([]result, *Verdict) {
	if o.isTxMissing(conn) {
		return nil, new(noTxVerdict()) // (unsent)
	}
	begin := o.beginStatements()
	if o.Begin != nil {
		begin = append(begin, idleStatements(*o.Begin)...)
	}
	all := slices.Concat(begin, workStatements(o.Work), after)
	replies, err := sendMessages(ctx, conn, buildMessage(o.Ready, all...))
	transport, ok := errors.AsType[*TransportError](err)
	switch {
	case ok && transport.Sent:
		return nil, &Verdict{Vote: txn.VoteNo, Err: err, SQLState: SQLState(err), // (unsent)
			Reason: "the session was lost before COMMIT was sent, so the server rolls it back"}
	case err != nil:
		return nil, new(noReplyVerdict(err, reasonLostAtCommit))
	}
	r := replies[0]
	err = r.asError()
	if err == nil && len(r.results) != len(all) {
		err = fmt.Errorf("%w: %d answers to %d statements", ErrProtocol, len(r.results), len(all))
	}
	if err == nil {
		err = checkRowCounts(r.results[len(begin):], o.Work)
	}
	if err == nil {
		return r.results, nil
	}
	rollBack(ctx, conn)
	v := Verdict{Vote: txn.VoteNo, Err: err, SQLState: SQLState(err),
		Reason: err.Error()} // (refused), (regretted)
	if r.err != nil {
		v.Reason = r.err.Message
	}
	return nil, &v
}

const (
	markerName = "gavel_marker"
	// markerPreparedKey is the CustomData key that records that markerName is prepared. The
	// statement is not in [Statements], because preparing it fails if the table does not exist.
	markerPreparedKey = "github.com/gavel-tx/gavel/internal/postgres/pgbranch.marker"
)

// insertMarkerSQL returns the same columns as evidenceSQL. The caller appends the last column.
var insertMarkerSQL = branchsql.InsertMarker("$4", "pg_catalog.decode($5::text, 'hex')",
	"$6::text") + ` RETURNING pg_catalog.concat(pg_catalog.pg_current_xact_id(),
	pg_catalog.left(` + branchsql.BeforeCommit + `, 0)), ` + backendColumn + `, `

// markerStatement inserts the marker, identifies the server like evidenceSQL, and makes COMMIT
// synchronous. If a crash could undo a visible marker, other processes might commit branches of a
// transaction that later aborts.
func markerStatement(
	conn *pgconn.PgConn, id txn.ID, decision []byte, o PrepareOptions,
) statement {
	ready, _ := conn.CustomData()[markerPreparedKey].(bool)
	return statement{sql: insertMarkerSQL + fixSettingsColumn(true), name: markerName,
		needsParse: !ready,
		parameters: append(o.backendColumnArgs(cachedBackend(conn)), id.String(),
			hex.EncodeToString(decision), strconv.FormatUint(uint64(o.Timeline), 10))}
}

// trackMarkerPrepared records whether the marker statement is prepared on the connection.
func trackMarkerPrepared(conn *pgconn.PgConn, o PrepareOptions, r reply) {
	switch {
	case o.Ready && len(r.results) > o.markerIndex():
		conn.CustomData()[markerPreparedKey] = true
	case r.err != nil && r.err.Code == codeNoStatement:
		delete(conn.CustomData(), markerPreparedKey)
	}
}

// handleDecideError returns the verdict about a branch whose COMMIT was not reached, or failed.
func handleDecideError(
	ctx context.Context, conn *pgconn.PgConn, o PrepareOptions, r reply,
) Verdict {
	if r.err == nil {
		// The state of the connection is unknown.
		_ = conn.Close(context.Background())
		return lostVerdict(
			fmt.Errorf("%w: %d results without an error", ErrProtocol, len(r.results)),
			reasonLostAtCommit)
	}
	rollBack(ctx, conn)
	v := Verdict{Vote: txn.VoteNo, SQLState: r.err.Code, Err: r.err, Reason: r.err.Message}
	switch {
	case r.err.Code == codeFailedTx:
		v.Reason = reasonTxFailed
	case len(r.results) == o.markerIndex():
		return classifyMarkerError(ctx, conn, v, o)
	}
	return v // (refused)
}

// classifyMarkerError completes the verdict about an INSERT of the marker that failed.
func classifyMarkerError(
	ctx context.Context, conn *pgconn.PgConn, v Verdict, o PrepareOptions,
) Verdict {
	switch {
	case v.SQLState == codeUniqueViolation:
		v.Err = fmt.Errorf("%w: %w", ErrDecided, v.Err) // (decided)
		v.Reason = branchsql.DecidedAdvice
	case isTableUnavailable(v.SQLState):
		v.Reason = fmt.Sprintf("%s (%s); run: %s", explainNoMarkers(v.SQLState), v.Reason,
			setUpCommand(ctx, conn, "markers", o.Owner.Finisher))
		v.Err = fmt.Errorf("%w: %w", ErrNoMarkers, v.Err) // (unmarked)
	case v.SQLState == codeInvalidText && !o.Expect.IsZero():
		return wrongDatabaseVerdict(v)
	case v.SQLState == codeDivisionByZero && o.Timeline != 0:
		v.Err, v.SQLState = fmt.Errorf("%w: %w", ErrTimeline, v.Err), ""
		v.Reason = branchsql.TimelineAdvice
	}
	return v
}

// NoTable reports whether err means that a gavel table is missing or the role lacks access to it.
func NoTable(err error) bool { return isTableUnavailable(SQLState(err)) }

func isTableUnavailable(code string) bool {
	return code == codeUndefinedTable || code == codeInvalidSchema || code == codeNoPrivilege
}

func explainNoMarkers(code string) string {
	if code == codeNoPrivilege {
		return "the session's role may not write markers"
	}
	return "this database has no markers, which a delegate needs"
}

// setUpCommand returns the command that lets the current role of an idle session use a part of
// gavel's tables. finisher is the coordinator's role, or empty.
func setUpCommand(ctx context.Context, conn *pgconn.PgConn, part, finisher string) string {
	role := conn.ParameterStatus("session_authorization") // The fallback if the session has ended.
	if r := conn.ExecParams(ctx, "SELECT current_user", nil, nil, nil, nil).Read(); r.Err == nil {
		role = string(r.Rows[0][0])
	}
	return shell.SetUp{Part: part, Role: finisher, Application: role}.String()
}
