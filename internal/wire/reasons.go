package wire

import (
	"google.golang.org/grpc/codes"

	"github.com/gavel-tx/gavel/internal/base/retryable"
	"github.com/gavel-tx/gavel/txn"
)

// Domain is the domain of every ErrorInfo that gavel sends.
const Domain = "gavel.v1"

// Reasons of the wire that are neither the reason of a refusal nor the cause of a rollback.
const (
	// ReasonOutcomeUnknown: the call may or may not have taken effect.
	ReasonOutcomeUnknown = "OUTCOME_UNKNOWN"
	// ReasonHeuristic: a branch ended against the decision, or nobody can prove how it ended.
	ReasonHeuristic = "HEURISTIC_OUTCOME"
	// ReasonNotResolver stands for participant.ErrNotResolver.
	ReasonNotResolver = "NOT_RESOLVER"
	// ReasonNoMarkers stands for participant.ErrNoMarkers.
	ReasonNoMarkers = "NO_MARKERS"
	// ReasonBranchLost: the participant has lost earlier work of an unprepared branch.
	ReasonBranchLost = "BRANCH_LOST"
	// ReasonBelowMinimum: an addition would have led below the minimum that came with it.
	ReasonBelowMinimum = "BELOW_MINIMUM"
	// ReasonStatementFailed: a statement of a branch failed, or was not run. It stands for a
	// *session.Error.
	ReasonStatementFailed = "STATEMENT_FAILED"
	// ReasonNotNumber: an addition met a value that is not a number.
	ReasonNotNumber = "NOT_A_NUMBER"
	// ReasonNotAdmitted: a participant does not take the call from this caller, or at this address.
	ReasonNotAdmitted = "NOT_ADMITTED"
)

// Explanation is the stable text of a reason: the same in statuses, in the command line and in
// the docs.
type Explanation struct {
	// Code is the gRPC code of every status with this reason.
	Code codes.Code
	// What happened, where the error itself does not say it better.
	What string
	// Data says what it means for the data.
	Data string
	// Do says what the caller can do.
	Do string
}

const (
	unchanged    = "nothing was changed"
	nothingLeft  = "none of the transaction's changes remain"
	notKnownHere = "the outcome of the transaction is not known here"
	failedBranch = "the branch will vote No, and the transaction will roll back"
	runAgain     = "Run the whole transaction again."
	repeat       = "Retry the call."
)

// Explain is the text of a reason: of a [txn.Reason], of a [txn.Cause] or one of this package's.
// A word that is both a reason of refusals and a cause of rollbacks (LOG_FULL) is explained as a
// refusal; [ExplainCause] has the other.
func Explain(reason string) (Explanation, bool) {
	if e, ok := refusals[txn.Reason(reason)]; ok {
		return e, true
	}
	if e, ok := answers[reason]; ok {
		return e, true
	}
	return ExplainCause(txn.Cause(reason))
}

// refusals are the texts of refused calls. ABORTED stands for one thing only, a transaction of
// which nothing remains; so FENCED and the like, which do not tell the outcome, have other codes.
var refusals = map[txn.Reason]Explanation{
	txn.ReasonInvalid: {codes.InvalidArgument, "the request is not valid", unchanged,
		"Correct the field."},
	txn.ReasonNotFound: {codes.NotFound, "there is no such transaction in this coordinator's log",
		notKnownHere, "Check the id and the coordinator's address."},
	txn.ReasonForgotten: {codes.NotFound, "the transaction is older than the retention of outcomes",
		"the transaction has ended, and its outcome is no longer kept",
		"Check the data in the databases. Raise --retention to keep outcomes for longer."},
	txn.ReasonForeign: {codes.FailedPrecondition, "the transaction belongs to another log",
		notKnownHere, "Ask the coordinator of that log. If this log has adopted or replaced that " +
			"log, gavel tx resolve ID --abort --dry-run shows the branches that are left."},
	txn.ReasonRegression: {codes.FailedPrecondition,
		"the coordinator's log is older than its last use, such as a restored backup",
		"nothing was changed, and outcomes of newer transactions are not known here",
		"Stop this coordinator, and start it on the newest copy of the log."},
	txn.ReasonNoResource: {codes.NotFound, "the coordinator has no resource of this name",
		unchanged, "Correct the name, or start the coordinator with --resource NAME=URL."},
	txn.ReasonNotReady: {codes.Unavailable, "the resource is not available", unchanged,
		"Retry the call; the coordinator's /readyz?verbose shows the cause."},
	txn.ReasonNotAllowed: {codes.PermissionDenied,
		"the coordinator is not allowed to run SQL at this resource", unchanged,
		"Start the coordinator with --execute NAME, or run the SQL on your own connection."},
	txn.ReasonTooMany: {codes.FailedPrecondition, "the transaction has too many branches",
		unchanged, "Split the work into several transactions."},
	txn.ReasonClosed: {codes.FailedPrecondition,
		"the transaction is being committed and takes no more branches", unchanged,
		"Enlist every resource, and run every statement, before the commit."},
	txn.ReasonNotResolvable: {codes.FailedPrecondition, "no branch of the transaction waits for " +
		"an operator, or the order contradicts the log", unchanged, "Run gavel tx resolve ID " +
		"--abort --dry-run to see which branches need an operator."},
	txn.ReasonETag: {codes.FailedPrecondition, "the transaction has changed since the dry run",
		unchanged, "Repeat the command with --dry-run, and use the new etag."},
	txn.ReasonNotClosable: {codes.FailedPrecondition,
		"only a heuristic transaction all of whose branches have ended can be closed", unchanged,
		"Run gavel tx show ID to see what the transaction waits for."},
	txn.ReasonKeyReused: {codes.AlreadyExists,
		"the idempotency key was used before for another request", unchanged,
		"Use a new key for each request; retry a request only with the same body."},
	txn.ReasonKeyBusy: {codes.Unavailable,
		"a transaction with this idempotency key is still running", unchanged, repeat},
	txn.ReasonOverloaded: {codes.ResourceExhausted, "the coordinator is at one of its limits",
		unchanged, "Retry the call after a pause."},
	txn.ReasonPrepared: {codes.ResourceExhausted,
		"the server of a resource can hold no more prepared transactions", unchanged,
		"Retry the call after a pause. If this happens often, raise the server's limit " +
			"(max_prepared_transactions in PostgreSQL). gavel doctor shows which transactions " +
			"use the slots."},
	txn.ReasonLogFull: {codes.ResourceExhausted, "the transaction log is full", unchanged,
		"Free space on the log's disk. For a log in etcd, follow gavel doctor (compact, defrag, " +
			"alarm disarm). The coordinator then continues without a restart."},
	txn.ReasonShutdown: {codes.Unavailable, "the coordinator is shutting down", unchanged, repeat},
	txn.ReasonStandby: {codes.Unavailable,
		"this coordinator is a standby: another one owns the log", unchanged,
		"Send the call to the owner; give clients the addresses of all coordinators."},
	txn.ReasonLogUnreachable: {codes.Unavailable, "the coordinator cannot reach its log's server",
		unchanged, repeat},
	txn.ReasonFailed: {codes.Unavailable, "the transaction log failed and must be opened again",
		unchanged, "Restart the coordinator, unless a supervisor does, then retry the call."},
	txn.ReasonFenced: {codes.FailedPrecondition,
		"a newer coordinator has taken over the same log", unchanged,
		"Stop the older coordinator, and send the call to the newer one."},
	txn.ReasonAlreadyDecided: {codes.FailedPrecondition, "the transaction is already committed",
		"the transaction stays committed", "To undo its changes, run another transaction."},
	txn.ReasonDenied: {codes.PermissionDenied, "the client may not do this", unchanged,
		"Use credentials that have the permission (a command takes --tls or --token), or ask " +
			"the coordinator's operator to grant it in the --access file."},
	txn.ReasonReadExpired: {codes.FailedPrecondition, "the coordinator no longer knows which " +
		"transactions have ended since the read began", unchanged, "Start the read again, with " +
		"another StartRead and new snapshots."},
	txn.ReasonOtherLog: {codes.FailedPrecondition, "another log works at the databases of a " +
		"consistent read", unchanged, "Let all applications of these databases use one log. " +
		"Reads work again when the other log has no session and no prepared branch there."},
	txn.ReasonGroup: {codes.FailedPrecondition, "a request could not be run in a group",
		"this call changed nothing; an earlier one with its key may have committed",
		"Fix the cause given in the message, and retry the call with the same key."},
	txn.ReasonUnauthenticated: {codes.Unauthenticated, "the client is not authenticated", unchanged,
		"Give the client a valid certificate or token. A command takes --tls or --token. " +
			"Python, TypeScript and Java read GAVEL_TLS and GAVEL_TOKEN."},
	txn.ReasonNotRecorded: {codes.DeadlineExceeded,
		"the log has not stored the act of an operator yet",
		"what the operator asked for is done",
		"Run gavel doctor. Until writes to the log complete, no transaction is decided, and " +
			"gavel audit does not show the action."},
	txn.ReasonIssuer: {codes.Unavailable, "the coordinator cannot check the client's token, " +
		"because it has not reached the token's issuer", unchanged, "Retry the call. If it keeps " +
		"failing, check the coordinator's server log."},
	txn.ReasonLockHeld: {codes.FailedPrecondition, "another holder has the lock", unchanged,
		"Try again later, or wait longer; gavel lock ls shows the holder."},
	txn.ReasonLockLost: {codes.FailedPrecondition, "the lock is no longer held by the caller",
		unchanged, "Stop the work that needs the lock, then acquire it again."},
	txn.ReasonRolledBack: {codes.Aborted, "the transaction is already rolled back", nothingLeft,
		"If the error says that a branch was committed, repair the data. Otherwise, run the " +
			"whole transaction again."},
}

// answers are the texts of this package's own reasons.
var answers = map[string]Explanation{
	ReasonOutcomeUnknown: {codes.Unavailable, "the effect of the call is unknown",
		"the transaction may be committed, rolled back, or still undecided",
		"Call GetTransaction until the answer is final. Retry the call only if it is a commit or " +
			"a rollback, or has an idempotency key."},
	ReasonHeuristic: {codes.DataLoss, "a branch ended against the decision, or disappeared",
		"the databases may disagree about this transaction",
		"Do not retry the transaction. Run gavel tx show ID to see its branches, repair the " +
			"data, then run gavel tx forget ID --reason TEXT."},
	ReasonNotResolver: {codes.Unavailable,
		"another process already finishes the branches of this log at this resource", unchanged,
		repeat},
	ReasonNoMarkers: {codes.FailedPrecondition,
		"the resource is not set up to decide transactions", unchanged,
		"Run gavel init for the resource, or choose another resource as the delegate."},
	ReasonBranchLost: {codes.FailedPrecondition,
		"the participant lost the unprepared work of the branch, for example in a restart",
		failedBranch, "Roll the transaction back, then run it again."},
	ReasonStatementFailed: {codes.FailedPrecondition, "a statement of the branch failed",
		failedBranch, "Roll the transaction back, then run it again if the SQLSTATE indicates a " +
			"temporary conflict."},
	ReasonBelowMinimum: {codes.FailedPrecondition,
		"the operation would bring the value below its minimum", failedBranch,
		"Roll the transaction back."},
	ReasonNotAdmitted: {codes.PermissionDenied, "the participant does not take this call from " +
		"the name in the caller's certificate", unchanged, "Start the participant with this name " +
		"as a --coordinator-name or --client-name, or use another certificate."},
	ReasonNotNumber: {codes.FailedPrecondition, "the value is not a 64-bit integer", failedBranch,
		"Roll the transaction back; store a number under the key first, or choose another key."},
}

// rollbacks say for each cause of a rollback what happened, and what to do.
var rollbacks = map[txn.Cause]struct{ what, do string }{
	txn.CauseVotedNo: {"a resource could not prepare its branch",
		"Run the whole transaction again if the SQLSTATE indicates a temporary conflict."},
	txn.CauseVoteUnknown: {"a resource did not answer whether its branch is prepared", runAgain},
	txn.CauseExpired: {"the transaction was not decided before its timeout",
		"Run the whole transaction again, with a longer timeout if its work needs one " +
			"(client.Timeout in the SDK, timeout in the API)."},
	txn.CauseClient: {"the client rolled the transaction back",
		"No action is needed. Run the transaction again if you still want its changes."},
	txn.CauseIdentity: {"the database at a resource's address is not the one that was registered " +
		"under its name", "Correct the resource's address, or start the coordinator with " +
		"--accept-identity NAME to accept the new database."},
	txn.CauseClientLost: {"the coordinator lost contact with the client before the commit",
		"Run the whole transaction again. If the client was alive, look for a pause of its " +
			"process or a fault of the network or a proxy."},
	txn.CausePresumed: {"the coordinator restarted before the decision", runAgain},
	txn.CauseShutdown: {"the coordinator shut down before the decision", runAgain},
	txn.CauseLogFull: {"the transaction log was full",
		"Free space as gavel doctor suggests, then run the whole transaction again."},
	txn.CausePrepareLimit: {"a resource did not prepare its branch in time", runAgain},
	txn.CauseOverloaded: {"a resource was at its limit of branches",
		"Run the whole transaction again after a pause."},
	txn.CauseNoSlot: {"the server of a resource had no free slot for a prepared transaction",
		"Run the whole transaction again after a pause. If it happens often, gavel doctor shows " +
			"which transactions use the slots. End those transactions, or raise " +
			"max_prepared_transactions."},
}

// ExplainCause is the text of a rollback's cause. Its code is always ABORTED.
func ExplainCause(c txn.Cause) (Explanation, bool) {
	why, ok := rollbacks[c]
	if !ok {
		return Explanation{}, false
	}
	return Explanation{codes.Aborted, why.what, nothingLeft, why.do}, true
}

// Retryable says whether the same work, done again in a new transaction, may well succeed. It is
// meaningful only for a transaction that was rolled back.
func Retryable(c txn.Cause, sqlState string) bool {
	return retryable.IsCause(c) || c == txn.CauseVotedNo && retryable.IsState(sqlState)
}
