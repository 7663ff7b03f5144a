package pgbranch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/gavel-tx/gavel/internal/postgres/branchsql"
	"github.com/gavel-tx/gavel/txn"
)

// PrepareOptions configures [Prepare] and [Decide].
type PrepareOptions struct {
	// OwnerRole, if not empty, becomes the owner of the prepared transaction. PostgreSQL lets only
	// the owner or a superuser finish it. So the roles of the application and of the coordinator
	// are both made members of one NOLOGIN role. The application's role must be a member.
	OwnerRole string
	// Owner holds the coordinator's owner role and finisher role. The finisher must be able to
	// assume the role that owns the branch. If OwnerRole is empty, Owner.Role owns the branch. If
	// Owner.Role cannot be used, the session's current role is the fallback.
	Owner txn.Owner
	// Expect, if not zero, is the registered database. Nothing is prepared in any other database.
	Expect txn.Identity
	// Timeline, if not zero, is the timeline that the server must be on. Only [Decide] uses it.
	Timeline uint32
	// IsChecked means that [CheckDelegate] has voted Yes. [Decide] then runs no deferred trigger
	// before the marker, because the current role may not be the application's.
	IsChecked bool
	// Ready means that [Statements] are prepared on the connection under their names. The server
	// then does not plan them again for each branch.
	Ready bool
	// Work runs first, in the same round trip, and requires Ready. A wrong row count is detected
	// only after PREPARE, so the branch can be prepared and still vote No. Only the vote counts
	// then: do not report the PREPARE to a coordinator that commits every prepared branch.
	Work []Work
	// Begin, if not nil, begins the branch before Work, and requires Ready. The connection must be
	// idle and outside a transaction.
	Begin *BeginOptions
	// Mark, if not zero, is a mark read in this branch. It allows a cheaper evidence query.
	Mark Mark
	// NeedsValidation inserts the row by which the coordinator validates a serializable branch.
	// Only [Prepare] supports it.
	NeedsValidation bool
	// WhyPrepared is empty, or says why the operator's delegate is prepared in this transaction. It
	// becomes part of the reason if the server refuses PREPARE.
	WhyPrepared string
}

// Prepared is the name and text of a prepared statement.
type Prepared struct{ Name, SQL string }

// Statements returns the statements to prepare for [PrepareOptions.Ready]. Do not modify the slice.
func Statements() []Prepared { return preparedStatements }

var preparedStatements = []Prepared{
	{beginName, beginText(BeginOptions{})}, {idleName, idleSQL}, {tagName, branchsql.Tag},
	{constraintsName, branchsql.RunTriggers}, {positionName, branchsql.Position},
	{evidenceName, evidenceSQL}, {briefEvidenceName, briefEvidenceSQL}, {markName, markSQL},
	{lockHeldName, lockHeldSQL}, {markedEvidenceName, markedEvidenceSQL},
	{ownedEvidenceName, ownedEvidenceSQL}, {ownedMarkedName, ownedMarkedSQL},
	{loginRoleName, loginRoleSQL}, {checkDelegateName, checkDelegateSQL},
	{afterDelegateName, branchsql.AfterDelegate},
}

const (
	beginName          = "gavel_begin"
	idleName           = "gavel_idle"
	tagName            = "gavel_tag"
	constraintsName    = "gavel_constraints"
	evidenceName       = "gavel_evidence"
	briefEvidenceName  = "gavel_brief"
	markedEvidenceName = "gavel_marked"
	ownedEvidenceName  = "gavel_owned"
	ownedMarkedName    = "gavel_owned_marked"
	positionName       = "gavel_position"
	afterDelegateName  = "gavel_after_delegate"
	markName           = "gavel_mark"
	loginRoleName      = "gavel_login_role"
)

// constraintsStatement runs deferred triggers immediately.
var constraintsStatement = statement{sql: branchsql.RunTriggers, name: constraintsName}

// Verdict is a branch's vote, with its evidence or the reason for failure. See [txn.Vote].
type Verdict struct {
	Vote txn.Vote
	// Evidence is complete if Vote is Yes or Committed. A No vote with evidence means that the
	// branch is prepared anyway. In all other cases Evidence is zero.
	Evidence txn.Evidence
	// Right is the resolver lock number from [PrepareOptions.Owner]. It is set if Vote is Yes and
	// the resolver lock was still held after PREPARE.
	Right uint64
	// ValidationMark is for txn.BranchVote.Mark, after [PrepareOptions.NeedsValidation]. It is
	// empty if the insert has failed, and may be empty in any vote but Yes.
	ValidationMark string
	// Reason explains a No or Unknown vote, and what to do. SQLState is the server's code, if any.
	Reason   string
	SQLState string
	// Err is the cause of a No or Unknown vote, for errors.Is and [Classify]. It is nil if the
	// server reported no error, for example for a transaction that had already failed.
	Err error
}

const (
	tagPrepared = "PREPARE TRANSACTION"
	// evidenceColumns is the number of columns of the evidence statement.
	evidenceColumns = 3
)

// Prepare prepares the open transaction on conn under name, and votes. It takes one round trip:
//
//	BEGIN; statements;                 if [PrepareOptions] has Begin or Work
//	SET CONSTRAINTS ALL IMMEDIATE;     runs deferred triggers as the application's role
//	SELECT XID, identity, settings;    reads evidence, checks the identity and the finisher,
//	                                   enables warnings and synchronous commit, and sets the
//	                                   owner role, if any
//	PREPARE TRANSACTION 'name';
//	SELECT position                    reads evidence
//
// If Prepare begins the branch on a cached backend, it uses a cheaper evidence query. If that query
// fails, nothing is prepared, and Prepare reruns the branch with the full query.
//
// The response determines the vote:
//
//	(yes)       tag PREPARE TRANSACTION, no warning, evidence complete: Yes
//	(warned)    tag PREPARE TRANSACTION with a WARNING: Unknown. The branch exists, but the
//	            synchronous standby may lack it. It must be rolled back
//	(cut)       tag PREPARE TRANSACTION, but the evidence did not arrive: Unknown
//	(swallowed) another tag: PREPARE found a failed transaction and rolled it back: No
//	(refused)   an ERROR before or at PREPARE, and the name is not prepared afterwards: No
//	(regretted) a statement affected an unexpected number of rows: No. The branch is prepared,
//	            as the evidence shows, and must be rolled back
//	(uncounted) any Unknown case with an expected row count: No. The count was not checked,
//	            so finding the branch prepared must not count as Yes
//	(unsent)    the connection was closed, or in no transaction, before anything was sent: No
//	(lost)      anything else, such as a lost connection: Unknown
//
// On return the connection is idle or closed, with one exception. If ctx was already done or the
// connection was busy ([ErrBusy]), the vote is Unknown and the transaction is still open. If ctx is
// cancelled during the call, Prepare closes the connection without a cancel request. The vote is
// then Unknown, and the PREPARE may still succeed.
func Prepare(ctx context.Context, conn *pgconn.PgConn, name txn.Name, o PrepareOptions) Verdict {
	o.assertValid()
	v := prepareBranch(ctx, conn, name, o)
	transport, ok := errors.AsType[*TransportError](v.Err)
	unsent := ok && !transport.Sent
	if v.Vote == txn.VoteUnknown && !unsent && o.hasRowChecks() {
		v.Vote = txn.VoteNo // (uncounted)
	}
	return v
}

func prepareBranch(
	ctx context.Context, conn *pgconn.PgConn, name txn.Name, o PrepareOptions,
) Verdict {
	if o.isTxMissing(conn) {
		// PostgreSQL would prepare the message's implicit transaction, and only warn.
		return noTxVerdict() // (unsent)
	}
	evidence := o.evidenceStatement(conn)
	replies, err := sendMessages(ctx, conn, prepareMessage(name, o, evidence))
	if len(replies) == 0 {
		return noReplyVerdict(err, reasonLostAtPrepare)
	}
	r := replies[0]
	at := prepareIndex(o)
	if evidence.name == briefEvidenceName && err == nil && r.err != nil &&
		len(r.results) == o.workEnd()+1 && r.err.Code != codeCancelled {
		// PREPARE was not reached, so the branch can begin again.
		conn.CustomData()[backendChangedKey] = true
		rollBack(ctx, conn)
		return prepareBranch(ctx, conn, name, o)
	}
	switch {
	case len(r.results) <= at && err != nil:
		return lostVerdict(err, reasonLostAtPrepare) // (lost)
	case len(r.results) <= at:
		return handlePrepareError(ctx, conn, name, o, r) // (refused)
	case r.results[at].tag != tagPrepared:
		return Verdict{Vote: txn.VoteNo, Reason: reasonTxFailed} // (swallowed)
	}
	countErr := checkRowCounts(r.results[len(o.beginStatements()):], o.Work)
	var ev txn.Evidence
	var after []string
	if err == nil {
		_, columns := o.positionStatement()
		ev, after, err = readEvidence(conn, r, at, columns)
	}
	isMarked := evidence.name == markedEvidenceName || evidence.name == ownedMarkedName
	if err == nil && isMarked && ev.XID != o.Mark.XID {
		// The application's SQL began a new transaction, which a pooler may run on another backend.
		ev, err = txn.Evidence{}, fmt.Errorf("%w: the transaction has changed", ErrProtocol)
	}
	switch {
	case countErr != nil:
		return Verdict{Vote: txn.VoteNo, Evidence: ev, Err: countErr,
			Reason: countErr.Error()} // (regretted)
	case r.results[at].warning != "":
		v := warningVerdict(r.results[at].warning) // (warned)
		if o.hasRowChecks() {
			v.Vote, v.Evidence = txn.VoteNo, ev
		}
		return v
	case err != nil:
		return lostVerdict(err, reasonLostAtPrepare) // (cut)
	}
	v := Verdict{Vote: txn.VoteYes, Evidence: ev} // (yes)
	v.ValidationMark = o.readValidationMark(r)
	if len(after) > 1 && after[1] == "true" {
		v.Right = o.Owner.Right
	}
	return v
}

// assertValid panics if the options are inconsistent.
func (o PrepareOptions) assertValid() {
	if (len(o.Work) > 0 || o.Begin != nil) && !o.Ready {
		panic("pgbranch: work without prepared statements")
	}
}

// isTxMissing reports whether the branch should be open on conn, and is not.
func (o PrepareOptions) isTxMissing(conn *pgconn.PgConn) bool {
	return o.Begin == nil && !conn.IsClosed() && !conn.IsBusy() && conn.TxStatus() == 'I'
}

func noTxVerdict() Verdict {
	return Verdict{Vote: txn.VoteNo, Err: ErrNoTransaction, Reason: "no transaction is open on " +
		"the connection: a COMMIT or ROLLBACK of the application has ended it"}
}

const reasonTxFailed = "the transaction had failed before: the error of one of its statements " +
	"was ignored, so PostgreSQL has rolled it back; check every statement's error"

// prepareIndex returns the index of PREPARE among the statements of prepareMessage.
func prepareIndex(o PrepareOptions) int { return o.workEnd() + 2 }

// workEnd returns the index of the statement that runs the deferred triggers.
func (o PrepareOptions) workEnd() int {
	return len(o.beginStatements()) + len(o.Work) + len(o.validationStatements())
}

// hasRowChecks reports whether any statement has an expected row count.
func (o PrepareOptions) hasRowChecks() bool {
	return slices.ContainsFunc(o.Work, func(w Work) bool { return w.Exactly >= 0 })
}

func (o PrepareOptions) beginStatements() []statement {
	if o.Begin == nil {
		return nil
	}
	return beginStatements(*o.Begin)
}

// prepareMessage returns the message with all statements that [Prepare] sends.
func prepareMessage(name txn.Name, o PrepareOptions, evidence statement) message {
	after, _ := o.positionStatement()
	return buildMessage(o.Ready, slices.Concat(
		o.beginStatements(), workStatements(o.Work), o.validationStatements(), []statement{
			constraintsStatement, evidence,
			{sql: tagPrepared + " " + nameLiteral(name)},
			after,
		})...)
}

// buildMessage combines statements into a pipeline if they are prepared, or else into one Query.
func buildMessage(ready bool, statements ...statement) message {
	if ready {
		return pipelineMessage(statements...)
	}
	texts := make([]string, len(statements))
	for i, s := range statements {
		texts[i] = s.inlineSQL()
	}
	return func(f *pgproto3.Frontend) {
		f.SendQuery(&pgproto3.Query{String: strings.Join(texts, ";\n")})
	}
}

// readEvidence parses the evidence statement at index at-1 and the position statement at index
// at+1. It also returns the row of the position statement.
func readEvidence(
	conn *pgconn.PgConn, r reply, at, columns int,
) (ev txn.Evidence, after []string, err error) {
	if r.err != nil {
		return ev, nil, r.asError()
	}
	before, err := reply{results: r.results[at-1 : at]}.singleRow(evidenceColumns)
	if err != nil {
		return ev, nil, err
	}
	if after, err = (reply{results: r.results[at+1:]}).singleRow(columns); err != nil {
		return ev, nil, err
	}
	xid, err := strconv.ParseUint(before[0], 10, 64)
	if err != nil {
		return ev, nil, fmt.Errorf("%w: transaction number %q", ErrProtocol, before[0])
	}
	b, err := cacheBackend(conn, before[1])
	if err != nil {
		return ev, nil, err
	}
	if settingsOK := before[2] == ""; b.settingsOK != settingsOK {
		b.settingsOK = settingsOK
		conn.CustomData()[backendKey] = b
	}
	position, err := parsePosition(after[0], b.timeline)
	if err != nil || position.LSN == 0 && position.Timeline != 0 {
		// The timeline was read before LosslessRole was created or dropped.
		delete(conn.CustomData(), backendKey)
		return ev, nil, fmt.Errorf("%w: position %q on timeline %q", ErrProtocol, after[0],
			b.timeline)
	}
	return txn.Evidence{Identity: b.identity, Position: position, XID: xid}, after, err
}

// noReplyVerdict returns the verdict if no reply arrived. If the connection was already closed,
// PREPARE or COMMIT was not sent, and the server rolls the transaction back.
func noReplyVerdict(err error, reason string) Verdict {
	transport, ok := errors.AsType[*TransportError](err)
	switch {
	case errors.Is(err, errClosed):
		return Verdict{Vote: txn.VoteNo, Err: err, // (unsent)
			Reason: "the session was lost before, so the server rolls it back"}
	case ok && !transport.Sent:
		return Verdict{
			Err:    err,
			Reason: "nothing was sent, and the transaction is still open: roll it back",
		}
	default:
		return lostVerdict(err, reason)
	}
}

const reasonLostAtPrepare = "the connection was lost at PREPARE; whether the branch is " +
	"prepared is unknown"

func lostVerdict(err error, reason string) Verdict {
	return Verdict{Err: err, SQLState: SQLState(err), Reason: reason}
}

func warningVerdict(warning string) Verdict {
	return Verdict{
		Err: fmt.Errorf("%w: %s", ErrNotReplicated, warning),
		Reason: "PostgreSQL prepared the " +
			"branch with a warning, so a failover may lose it: " + warning,
	}
}

// handlePrepareError confirms a No vote by checking pg_prepared_xacts. PREPARE raises errors before
// it writes the prepared state. If the name is listed anyway, the vote is Unknown. The exception is
// a duplicate name (42710): the listed transaction is a different one, and this branch has ended.
func handlePrepareError(
	ctx context.Context,
	conn *pgconn.PgConn,
	name txn.Name,
	o PrepareOptions,
	r reply,
) Verdict {
	if r.err == nil {
		return lostVerdict(
			fmt.Errorf("%w: %d results without an error", ErrProtocol, len(r.results)),
			reasonLostAtPrepare)
	}
	queries := []string{"SELECT (EXISTS (SELECT FROM pg_catalog.pg_prepared_xacts WHERE gid " +
		"OPERATOR(pg_catalog.=) " + nameLiteral(name) + "))::text"}
	if conn.TxStatus() != 'I' {
		queries = append([]string{"ROLLBACK"}, queries...)
	}
	replies, err := sendQueries(ctx, conn, queries...)
	if err != nil {
		// If ctx was done before ROLLBACK was sent, only Close ends the transaction.
		_ = conn.Close(context.Background())
		return unconfirmedVerdict(ctx, conn, o, r, err)
	}
	listed, err := replies[len(replies)-1].singleRow(1)
	if err != nil {
		return lostVerdict(err, reasonLostAtPrepare)
	}
	if listed[0] == "true" && r.err.Code != codeDuplicateObject {
		return lostVerdict(r.asError(), reasonLostAtPrepare)
	}
	return rejectionVerdict(ctx, conn, o, r)
}

// unconfirmedVerdict returns the verdict if the connection was lost before pg_prepared_xacts was
// read. An error before PREPARE is still a No, because the server skipped PREPARE.
func unconfirmedVerdict(
	ctx context.Context, conn *pgconn.PgConn, o PrepareOptions, r reply, err error,
) Verdict {
	if len(r.results) < prepareIndex(o) {
		return rejectionVerdict(ctx, conn, o, r)
	}
	return lostVerdict(errors.Join(r.err, err), reasonLostAtPrepare)
}

func rejectionVerdict(ctx context.Context, conn *pgconn.PgConn, o PrepareOptions, r reply) Verdict {
	v := Verdict{Vote: txn.VoteNo, SQLState: r.err.Code, Err: r.err,
		Reason: o.explainPrepareError(r.err), ValidationMark: o.readValidationMark(r)}
	if len(r.results) <= o.workEnd() {
		// The advice for PREPARE does not apply to application statements or deferred triggers.
		v.Reason = r.err.Message
	}
	at := o.workEnd() + 1
	if !o.Expect.IsZero() && len(r.results) == at && r.err.Code == codeInvalidText {
		return wrongDatabaseVerdict(v)
	}
	if o.isOwnerError(r) {
		return ownerErrorVerdict(ctx, conn, o, v)
	}
	return v
}

// wrongDatabaseVerdict rewrites v for a failed identity check.
func wrongDatabaseVerdict(v Verdict) Verdict {
	v.Err = fmt.Errorf("%w: %w", ErrIdentity, v.Err)
	v.Reason = "the connection leads to another database than the one that is registered; " +
		"correct the address, or have an operator accept the new database"
	v.SQLState = ""
	return v
}

// explainPrepareError returns the meaning of an error at PREPARE, and how to fix it.
func (o PrepareOptions) explainPrepareError(e *pgconn.PgError) string {
	switch e.Code {
	case codeFailedTx:
		return reasonTxFailed
	case codeDuplicateObject:
		return "a prepared transaction of this name exists already, so this one was rolled back; " +
			"a branch can be prepared only once"
	case codeOutOfMemory:
		return "all prepared slots are in use; raise max_prepared_transactions, at standbys " +
			"first, or finish old prepared transactions, and try again"
	case codeNotInState:
		return strings.TrimPrefix(o.WhyPrepared+": "+branchsql.NoSlotsAdvice, ": ")
	case codeNotSupported:
		return "this transaction cannot be prepared (" + e.Message + "); " +
			cmp.Or(o.WhyPrepared, branchsql.DelegateAdvice) + "; otherwise keep temporary " +
			"tables, LISTEN, NOTIFY, WITH HOLD cursors, exported snapshots and foreign tables of " +
			"postgres_fdw out of it"
	default:
		return e.Message
	}
}
