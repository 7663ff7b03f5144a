package pgbranch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/gavel-tx/gavel/txn"
)

// PrepareOptions refine a Prepare.
type PrepareOptions struct {
	// OwnerRole, if not empty, becomes the owner of the prepared transaction. PostgreSQL lets only
	// the owner or a superuser finish it. So the roles of the application and of the coordinator
	// are both made members of one NOLOGIN role. The application's role must be a member.
	OwnerRole string
	// Owner is the role that must own the prepared transaction, as the coordinator knows it. Its
	// finisher must be able to take the owner's role. If OwnerRole is empty, the owner is the role
	// that is named here, or the session's own where that one does not fit and this one does.
	Owner txn.Owner
	// Expect, if not zero, is the database that was registered. Another one prepares nothing.
	Expect txn.Identity
	// Timeline, if not zero, is the one on which the server must be. It is of use to [Decide].
	Timeline uint32
	// Ready says that the statements of [Statements] are prepared on the connection, under their
	// names. They save the server the planning of some statements for each branch.
	Ready bool
	// Work is done first, in the same round trip. It needs Ready. That a statement affected another
	// number of rows than it must becomes known only with the answer to PREPARE: the branch is
	// prepared then, and the vote is No. So this branch's vote alone counts: a coordinator that
	// commits every prepared branch must not be notified of the PREPARE.
	Work []Work
	// Begin, if not nil, begins the branch before its work: the connection is idle, outside of a
	// transaction. It needs Ready.
	Begin *BeginOptions
	// Mark, if not zero, was read within this branch. The server is then asked for less evidence.
	Mark Mark
}

// Prepared is a statement that a connection may have prepared, under its name.
type Prepared struct{ Name, SQL string }

// Statements are those for [PrepareOptions.Ready]. The slice must not be changed.
func Statements() []Prepared { return preparedStatements }

var preparedStatements = []Prepared{
	{beginName, beginText(BeginOptions{})}, {idleName, idleSQL}, {tagName, tagSQL},
	{constraintsName, constraintsSQL}, {evidenceName, evidenceSQL}, {positionName, positionSQL},
	{briefEvidenceName, briefEvidenceSQL}, {setOwnerName, setOwnerSQL}, {markName, markSQL},
	{lockHeldName, lockHeldSQL}, {markedEvidenceName, markedEvidenceSQL},
}

const (
	beginName          = "gavel_begin"
	idleName           = "gavel_idle"
	tagName            = "gavel_tag"
	constraintsName    = "gavel_constraints"
	evidenceName       = "gavel_evidence"
	briefEvidenceName  = "gavel_brief"
	markedEvidenceName = "gavel_marked"
	positionName       = "gavel_position"
	markName           = "gavel_mark"
)

// constraintsStatement has deferred triggers run now.
var constraintsStatement = statement{sql: constraintsSQL, name: constraintsName}

const constraintsSQL = "SET CONSTRAINTS ALL IMMEDIATE"

// Verdict is the answer to Prepare. A vote is never a bare bool or error: see [txn.Vote].
type Verdict struct {
	Vote txn.Vote
	// Evidence is complete if Vote is Yes or Committed. With a No it means that the branch is
	// prepared anyway. Otherwise it is zero.
	Evidence txn.Evidence
	// Right is that of [PrepareOptions.Owner] if Vote is Yes and the resolver lock was still held
	// after the PREPARE.
	Right uint64
	// Reason says why Vote is neither, and what to do. SQLState is the code of the server, if it
	// gave one.
	Reason   string
	SQLState string
	// Err is the error that caused a vote that is neither, for errors.Is and [Classify]. It is nil
	// if the server reported none, as for a failed transaction.
	Err error
}

const (
	tagPrepared = "PREPARE TRANSACTION"
	// evidenceColumns are those of the statement before PREPARE.
	evidenceColumns = 3
)

// Prepare prepares the transaction that is open on conn, under name, and votes. It is one round
// trip:
//
//	BEGIN; statements;                  only what [PrepareOptions] holds of them
//	SET CONSTRAINTS ALL IMMEDIATE;      deferred triggers run now, as the application's role
//	SELECT number, identity, settings;  evidence, the guard; warnings and waits for standbys on;
//	                                    proof that the branch can be finished
//	SELECT set_config('role', owner);   the owner, and the same proof; only where one is named
//	PREPARE TRANSACTION 'name';
//	SELECT position                     evidence
//
// A branch that begins here asks less for its evidence, if the backend is known. If that is not
// enough nothing was prepared, and the branch begins once more.
//
// The vote is a function of what came back:
//
//	(yes)      tag PREPARE TRANSACTION, no warning with it, evidence complete
//	(warned)   tag PREPARE TRANSACTION, but with a WARNING: Unknown. The branch exists, perhaps
//	           only on this side of a synchronous pair, and must be rolled back
//	(cut)      tag PREPARE TRANSACTION, but the evidence did not arrive: Unknown
//	(swallowed) another tag: PREPARE found a failed transaction and rolled it back: No
//	(refused)  an ERROR before or at PREPARE, and the name is not prepared after it: No
//	(regretted) a statement affected another number of rows than it must: No. The branch is
//	           prepared, which the evidence says, and only waits for being rolled back
//	(uncounted) what would be Unknown, and the number of rows matters: No. The rows were not
//	           counted, so a branch that is found prepared must not count as a Yes
//	(unsent)   the connection was closed, or in no transaction, before anything was sent: No
//	(lost)     anything else, above all a lost connection: Unknown
//
// When it returns the connection is idle and can be reused, or closed; only if ctx had ended or the
// connection was busy before anything was sent ([ErrBusy], Unknown) the transaction is still open.
// The end of ctx while the server works closes the connection and leaves the vote Unknown: the
// PREPARE may still succeed, and never is a cancel request sent.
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
		// PostgreSQL would prepare the implicit transaction of the message itself, with a mere
		// warning.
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
		ev, after, err = readEvidence(conn, r, o.workEnd(), at, columns)
	}
	if err == nil && evidence.name == markedEvidenceName && ev.XID != o.Mark.XID {
		// SQL has begun another transaction, which a pooler may have given to another backend.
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
	if len(after) > 1 && after[1] == "true" {
		v.Right = o.Owner.Right
	}
	return v
}

// assertValid refuses options that contradict each other.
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

// prepareIndex is the place of PREPARE among the statements of prepareMessage.
func prepareIndex(o PrepareOptions) int {
	return o.workEnd() + 2 + len(o.ownerStatements())
}

// workEnd is the place of the first statement that belongs to PREPARE.
func (o PrepareOptions) workEnd() int { return len(o.beginStatements()) + len(o.Work) }

// hasRowChecks reports whether the number of rows of any statement matters.
func (o PrepareOptions) hasRowChecks() bool {
	return slices.ContainsFunc(o.Work, func(w Work) bool { return w.Exactly >= 0 })
}

func (o PrepareOptions) beginStatements() []statement {
	if o.Begin == nil {
		return nil
	}
	return beginStatements(*o.Begin)
}

// prepareMessage is everything up to the evidence after PREPARE.
func prepareMessage(name txn.Name, o PrepareOptions, evidence statement) message {
	after, _ := o.positionStatement()
	return buildMessage(o.Ready, slices.Concat(
		o.beginStatements(), workStatements(o.Work), []statement{
			constraintsStatement, evidence,
		}, o.ownerStatements(), []statement{
			{sql: tagPrepared + " " + nameLiteral(name)},
			after,
		})...)
}

// buildMessage makes one message of statements: bound to prepared ones if they are ready, or as a
// Query.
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

// readEvidence reads it from the statement after the first, and from the one after the place at. It
// also returns all columns of the latter.
func readEvidence(
	conn *pgconn.PgConn, r reply, first, at, columns int,
) (ev txn.Evidence, after []string, err error) {
	if r.err != nil {
		return ev, nil, r.asError()
	}
	before, err := reply{results: r.results[first+1 : first+2]}.singleRow(evidenceColumns)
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

// noReplyVerdict is the verdict without any reply. A connection that was closed before cannot have
// carried the PREPARE or COMMIT, and the server rolls back what it began.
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

// handlePrepareError makes sure of a No. An ERROR at PREPARE comes before the prepared state is
// written; should a server ever report one after it, the name is listed, and the vote is Unknown. A
// name that was taken (42710) is listed too, but is another transaction's: this one has ended.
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
		// If ctx ended before the ROLLBACK was sent, only this ends the transaction.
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

// unconfirmedVerdict is the verdict when the connection went away between the error and the look at
// the list. An error before PREPARE is still a No, because PREPARE was skipped then.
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
		Reason: explainPrepareError(r.err)}
	if len(r.results) <= o.workEnd() {
		// What a code means at PREPARE it does not mean of a statement of the application, nor of
		// its deferred triggers.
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

// wrongDatabaseVerdict is v where it was our identity guard that failed.
func wrongDatabaseVerdict(v Verdict) Verdict {
	v.Err = fmt.Errorf("%w: %w", ErrIdentity, v.Err)
	v.Reason = "the connection leads to another database than the one that was registered; " +
		"correct the address, or have an operator accept the new database"
	v.SQLState = ""
	return v
}

// explainPrepareError says in one sentence what an error at PREPARE means and what to do about it.
func explainPrepareError(e *pgconn.PgError) string {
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
		return "prepared transactions are switched off; set max_prepared_transactions to at " +
			"least max_connections, at standbys first, and restart the server"
	case codeNotSupported:
		return "this transaction cannot be prepared (" + e.Message + "); keep temporary tables, " +
			"LISTEN, NOTIFY, WITH HOLD cursors, exported snapshots and foreign tables of " +
			"postgres_fdw out of it"
	default:
		return e.Message
	}
}
