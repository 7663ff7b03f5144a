package txn

import (
	"errors"
	"fmt"
	"time"
)

// These limits apply everywhere. A request that exceeds a limit is rejected and changes nothing.
// The error names the field and the limit.
const (
	// MaxBranches is the maximum number of branches of a transaction.
	MaxBranches = 64
	// MaxLabelLen is the maximum length of a transaction's label, in bytes.
	MaxLabelLen = 128
	// MaxKeyLen is the maximum length of an idempotency key, in bytes.
	MaxKeyLen = 255
	// MaxResourceNameLen is the maximum length of a resource's name, in bytes.
	MaxResourceNameLen = 63
	// MaxPartLen is the maximum length of the name of a transaction's part, in bytes.
	MaxPartLen = 64
	// MaxReasonLen is the maximum length in bytes of the reason for a rollback, a refusal or an
	// operator's action. Longer reasons are truncated.
	MaxReasonLen = 512
	// DefaultTimeout is the time after which an undecided transaction is rolled back, if its client
	// sets none.
	DefaultTimeout = 30 * time.Second
	// DefaultWait is how long a Commit with [AckApplied] waits for its branches after the decision.
	DefaultWait = 10 * time.Second
)

// Nanoseconds returns n as a duration, for the state machine, which must not import package time.
func Nanoseconds(n int64) time.Duration { return time.Duration(n) }

// BeginRequest starts a transaction or, with ID set, enlists more resources in a running one.
type BeginRequest struct {
	// ID is zero for a new transaction. Otherwise Resources join that transaction, and Timeout,
	// Label, Key and Body are ignored. A resource that is already enlisted keeps its branch.
	ID ID
	// Part names the process that joins the transaction ID. The client that began the transaction
	// leaves it empty. Every other process chooses a unique name of at most MaxPartLen printable
	// bytes. Each part has separate branches, even at the same resource. A request with the same
	// name returns the same branches.
	Part string
	// Resources are the names of the resources to enlist, one branch each. It may be empty.
	Resources []string
	// Timeout is how long the transaction may stay undecided. Defaults to DefaultTimeout.
	Timeout time.Duration
	// Label is shown to operators: at most MaxLabelLen bytes of printable text.
	Label string
	// Key is an optional idempotency key of at most MaxKeyLen bytes. A second Begin with the same
	// key returns the transaction of the first Begin.
	Key string
	// Delegate optionally proposes one of Resources to decide the transaction. [Begun] shows
	// whether the coordinator has accepted it. If the transaction already has a delegate, a request
	// for more resources must name that delegate. Only the client that commits the delegate can
	// enlist more, because its marker must cover every branch.
	Delegate string
	// Preparing requests prepared slots for the existing branches at Resources, and requires ID.
	// The call returns when each branch has a slot. See [Begun.Ask].
	Preparing bool
	// Attached lists prepared branches that a part keeps on its connections, and requires ID. Such
	// a request enlists nothing. It waits as [CommitRequest.Attached] does, but does not request
	// the decision. [Begun.Existing] has the result, unless the coordinator is too old.
	Attached []BranchNo
	// Body identifies the request that Key belongs to. The same key with another body is rejected.
	// Only a hash of it is stored.
	Body []byte
	// Principal is the authenticated name of the client that begins the transaction. It is empty if
	// the coordinator has no access rules. After one client has used a Key, other clients cannot
	// use that key.
	Principal string
	// Quota limits the concurrent transactions of Principal. Zero means no quota.
	Quota int
	// Ahead prefetches a transaction that the client may use later. The transaction counts only
	// from its first use. A prefetch is rejected once a quarter of a limit is in use. Key and
	// Delegate must be empty.
	Ahead bool
	// Client is the id with which the client shows that it is alive. If Client is empty, the
	// coordinator waits for the client until the timeout.
	Client string
	// ClientAddress is the client's network address, for operators. The server sets it.
	ClientAddress string
}

// Begun is the response to a BeginRequest. Unless the transaction has a Delegate, nothing is
// durable yet, and an unused transaction leaves no record.
type Begun struct {
	ID ID
	// Delegate is the branch that decides the transaction, or zero. That branch is never prepared.
	// The client waits until all other branches have voted Yes or ReadOnly. It then commits the
	// delegate together with a marker that holds their votes, and votes Committed for the delegate.
	//
	// The choice of the delegate and the branches enlisted so far are durable. The transaction
	// stays open until the commit marker is found, or until a marker that prevents the commit is
	// written instead.
	Delegate BranchNo
	// Branches lists all branches that the calling part has enlisted, sorted by number. Prepare a
	// branch only after the coordinator has returned it.
	Branches []Enlisted
	// Ask reports whether a server is running out of prepared slots. If so, send a BeginRequest
	// with Preparing, and wait for its response before you prepare the first branch. Otherwise
	// PREPARE may fail because the server is full.
	Ask bool
	// Validates is always true. Clients of 0.8.0 send no [BranchVote.Mark] without it.
	Validates bool
	// Timeout is the remaining time until the transaction is rolled back if it is undecided.
	Timeout time.Duration
	// Existing is set if the idempotency key was used before. It is the result of that transaction,
	// and the work must not be done again. It is also the response to [BeginRequest.Attached].
	Existing *Result
}

// Enlisted is one branch, with the name under which it must be prepared.
type Enlisted struct {
	Branch   BranchNo
	Resource string
	Name     Name
	// At has the registered identity of the resource. The client must not prepare the branch at
	// another identity. With a delegate, At also has the position that the resource's history had
	// reached, and the transaction must not commit if the branch is on a lower timeline. Older
	// coordinators set At only with a delegate. Without a delegate, the position has no LSN.
	At Evidence
	// Owner is the role that must own the prepared branch. The zero Owner allows any role.
	Owner Owner
	// ReadOnly reports whether the resource is read-only. Such a branch must not be prepared, and
	// votes No if it has written.
	ReadOnly bool
	// MayStayAttached reports whether the prepared branch may stay on the client's connection; see
	// [CommitRequest.Attached]. Otherwise the client must detach the branch before it votes.
	MayStayAttached bool
	// MayDelegate reports whether the coordinator supports [CommitRequest.Delegate] for this
	// branch. It does not change during an outage of the resource.
	MayDelegate bool
	// ShouldDelegate reports whether the operator has chosen the resource as the delegate. The
	// client should then name this branch in [CommitRequest.Delegate], because the server may have
	// no slots for prepared branches. It implies MayDelegate.
	ShouldDelegate bool
	// Kind is the kind of the resource, such as "postgres" or "mysql". Empty means unknown.
	Kind string
}

// Owner names the role that must own a prepared branch. It applies to resources such as PostgreSQL,
// where only the owner may finish a branch.
type Owner struct {
	// Role is the database role that must own the branch. If Role is empty, the role that prepares
	// the branch remains its owner.
	Role string
	// Finisher is the role that finishes the branch. It must be a member of the owner, or a
	// superuser; otherwise no process can finish the branch, and the branch must vote No. Empty
	// means unknown.
	Finisher string
	// Right identifies the coordinator's resolver lock at the resource, or is zero. That lock
	// permits the coordinator to finish branches. A vote can confirm that the lock was still held;
	// see [BranchVote.Right].
	Right uint64
}

// BranchVote is the vote of one branch with its evidence.
type BranchVote struct {
	Branch BranchNo
	Vote   Vote
	// Evidence proves a Yes vote. Evidence with a No vote means that the branch is prepared anyway,
	// and must be rolled back.
	Evidence Evidence
	// Right is the value of [Owner.Right] if the coordinator still held its resolver lock after the
	// branch was prepared, and otherwise zero. The field is optional. With a shared log, it saves a
	// round trip to the log. This is safe because the next coordinator takes the lock before it
	// lists branches, and therefore finds this branch.
	Right uint64
	// Reason says why the vote is not Yes. SQLState is the database's error code, if there is one.
	Reason   string
	SQLState string
	// Working is the time from the client's first use of the resource to the prepare, and Preparing
	// how long the prepare took. They are optional, and only for display.
	Working, Preparing time.Duration
	// IsOwnRollback marks a No that the application has asked for, as with an expected row count.
	// The health verdict does not count it as a failure. It is not sent over the network.
	IsOwnRollback bool
	// Mark is the result of gavel.insert_mark in a serializable branch. If any vote has a mark,
	// each branch must vote Yes with a mark, or ReadOnly if it was not used. The coordinator then
	// validates the branches, and a conflict rolls the transaction back with SQLSTATE 40001.
	Mark string
}

// CommitRequest requests the decision. No branch can be enlisted afterwards. Any No vote rolls the
// transaction back.
type CommitRequest struct {
	ID ID
	// Votes has the votes of the branches that the client prepared. The coordinator prepares the
	// branches that have no vote.
	Votes []BranchVote
	// Complete declares that Votes covers every branch of every part. If any branch has no vote,
	// the transaction rolls back, because the client is unaware of that branch.
	Complete bool
	// Intent announces that the client is preparing the branches, and will send their votes in a
	// second request. The call returns immediately with an unknown outcome. The coordinator logs
	// the intent during the prepares, which makes the parallel plan faster. A lost, late or
	// rejected intent is harmless. No intent is logged if other parts have branches.
	Intent bool
	// Plan is PlanClassic to rule out the parallel plan, or PlanUnset to let the coordinator
	// choose.
	Plan Plan
	Ack  AckLevel
	// Wait limits how long an AckApplied response waits for the branches. Defaults to DefaultWait.
	Wait time.Duration
	// GroupSize is the number of members if the transaction is a group, and otherwise 0. It is used
	// only for display and metrics.
	GroupSize uint32
	// Attached lists prepared branches that the caller keeps on its connections. With any Ack, the
	// call then returns when phase two begins or the transaction rolls back. The caller commits
	// the branches that are [BranchStatus.Released], and rolls back after OutcomeRolledBack. In all
	// other cases it closes the connections, and the coordinator finishes the branches.
	Attached []BranchNo
	// Delegate, if not zero, is a branch of the caller that is not prepared, and is to decide the
	// transaction. Votes must not have its vote. The call returns a [Grant] when all other branches
	// have voted Yes or ReadOnly. Otherwise it returns an outcome, as without this field. The
	// branch needs [Enlisted.MayDelegate], because older coordinators ignore the field.
	Delegate BranchNo
}

// Grant allows a client to commit its delegate's branch together with a marker. The client reports
// the result in a second [CommitRequest], which needs only the delegate's vote. From the moment
// of the grant, only the marker or a No of the delegate decides the transaction.
type Grant struct {
	// Votes has the votes of all other branches. The marker must store them unchanged.
	Votes []BranchVote
	// At is the database and the timeline at which the marker must be committed.
	At Evidence
}

// Result has the state and outcome of a transaction. A final decision to commit or roll back never
// changes. However, Outcome becomes heuristic if the coordinator later finds that another program
// or an operator ended a branch against the decision.
type Result struct {
	ID      ID
	State   State
	Outcome Outcome
	Plan    Plan
	Label   string
	// Principal is the client that began the transaction. It is empty if the coordinator has no
	// access rules, or if the transaction ended before the coordinator started.
	Principal string
	// Age is the time since Begin, as observed by this coordinator.
	Age      time.Duration
	Branches []BranchStatus
	// Reason says why the transaction was rolled back, or what it waits for.
	Reason string
	// Cause is the machine-readable cause of a rollback.
	Cause Cause
	// SQLState is the database's error code that led to Cause, if there is one.
	SQLState string
	// Resource is the resource that led to Cause, if there is one.
	Resource string
	// Closing names the operator who closed the transaction, and the reason. It is set in
	// StateClosed.
	Closing Closing
	// Grant is set only in response to a [CommitRequest] with Delegate. Outcome is then unknown.
	Grant *Grant
	// Delegate is the resource whose marker decides the transaction. It is empty without a
	// delegate, and if a restart has found the commit in the log.
	Delegate string
	// LacksMarker reports whether the transaction is a hazard only because Delegate has no marker
	// after a failover. No other branch is known to have committed.
	LacksMarker bool
}

// Closing is an operator's statement that the data of a heuristic transaction was repaired.
type Closing struct {
	// Principal names the operator, as far as the coordinator knows.
	Principal string
	// Reason describes how the operator repaired the data.
	Reason string
	// Wall is the time in Unix nanoseconds, by the coordinator's clock. It is only for display.
	Wall int64
}

// ForgetRequest closes a heuristic transaction whose data was repaired.
type ForgetRequest struct {
	ID ID
	// Principal names the operator, in at most MaxReasonLen bytes of printable text.
	Principal string
	// Reason describes what was done about the data, in 1 to MaxReasonLen bytes of printable text.
	Reason string
}

// Pending returns the resources whose branches have not yet reached the outcome.
func (r Result) Pending() []string {
	var names []string
	for _, b := range r.Branches {
		if b.Pending() {
			names = append(names, b.Resource)
		}
	}
	return names
}

// BranchStatus is one branch of a [Result].
type BranchStatus struct {
	Branch   BranchNo
	Resource string
	Name     Name
	State    BranchState
	// Attempts is the number of COMMITs or ROLLBACKs that the coordinator has sent. LastError is
	// the error of the last attempt.
	Attempts  int
	LastError string
	// Failing is the time since the branch's first error. NextAttempt is the time until the next
	// attempt. Both are zero if the branch has ended or has had no error.
	Failing, NextAttempt time.Duration
	// NeedsOperator reports whether the branch waits for an operator although the resource is
	// reachable. LastError says what to do.
	NeedsOperator bool
	// Released reports whether the client may commit this attached branch now. OutcomeCommitted
	// alone does not permit that. The branch stays pending until its resource proves the commit.
	Released bool
}

// Pending reports whether the branch has not yet reached the outcome.
func (b BranchStatus) Pending() bool {
	return b.State == BranchEnlisted || b.State == BranchPrepared || b.State == BranchUnknown
}

// Cause is why a transaction was rolled back. Its text is the reason in the API's errors.
type Cause string

// The causes of a rollback.
const (
	CauseNone         Cause = ""
	CauseVotedNo      Cause = "PARTICIPANT_VOTED_NO"
	CauseVoteUnknown  Cause = "VOTE_UNKNOWN"
	CauseExpired      Cause = "TRANSACTION_EXPIRED"
	CauseClient       Cause = "ROLLED_BACK_BY_CLIENT"
	CauseIdentity     Cause = "RESOURCE_IDENTITY_CHANGED"
	CausePresumed     Cause = "PRESUMED_ABORT"
	CauseShutdown     Cause = "COORDINATOR_SHUTDOWN"
	CauseLogFull      Cause = "LOG_FULL"
	CausePrepareLimit Cause = "PREPARE_TIMEOUT"
	// CauseOverloaded means that a resource was at its limit of branches, or of branches that wait
	// for their commit.
	CauseOverloaded Cause = "OVERLOADED"
	// CauseNoSlot means that the client had to roll back, because its request for a prepared slot
	// failed with [ReasonPrepared].
	CauseNoSlot Cause = "PREPARED_EXHAUSTED"
	// CauseClientLost means that the client died or fell silent before it sent its votes. The
	// SQLSTATE is [SerializationFailure].
	CauseClientLost Cause = "CLIENT_LOST"
)

// Reason is the stable code of a refusal. Programs should match the reason instead of the text.
type Reason string

// The reasons of a refusal. A refused request changed nothing, except with ReasonNotRecorded.
const (
	ReasonInvalid        Reason = "INVALID_ARGUMENT"
	ReasonNotFound       Reason = "TRANSACTION_NOT_FOUND"
	ReasonForgotten      Reason = "OUTCOME_FORGOTTEN"
	ReasonForeign        Reason = "FOREIGN_TRANSACTION"
	ReasonRegression     Reason = "LOG_REGRESSION"
	ReasonNoResource     Reason = "RESOURCE_UNKNOWN"
	ReasonNotReady       Reason = "RESOURCE_UNAVAILABLE"
	ReasonNotAllowed     Reason = "SQL_NOT_ALLOWED"
	ReasonTooMany        Reason = "TOO_MANY_BRANCHES"
	ReasonClosed         Reason = "BRANCH_SET_CLOSED"
	ReasonNotClosable    Reason = "CANNOT_BE_CLOSED"
	ReasonNotResolvable  Reason = "CANNOT_BE_RESOLVED"
	ReasonETag           Reason = "ETAG_MISMATCH"
	ReasonKeyReused      Reason = "IDEMPOTENCY_KEY_REUSED"
	ReasonKeyBusy        Reason = "IDEMPOTENCY_KEY_BUSY"
	ReasonOverloaded     Reason = "OVERLOADED"
	ReasonPrepared       Reason = "PREPARED_EXHAUSTED"
	ReasonLogFull        Reason = "LOG_FULL"
	ReasonShutdown       Reason = "SHUTTING_DOWN"
	ReasonStandby        Reason = "STANDBY"
	ReasonLogUnreachable Reason = "LOG_UNREACHABLE"
	ReasonFailed         Reason = "LOG_FAILED"
	ReasonFenced         Reason = "FENCED"
	ReasonAlreadyDecided Reason = "ALREADY_COMMITTED"
	ReasonRolledBack     Reason = "ROLLED_BACK"
	ReasonDenied         Reason = "PERMISSION_DENIED"
	// ReasonReadExpired means that the coordinator no longer knows which transactions have ended
	// since the token of a read was taken. Start the read again.
	ReasonReadExpired Reason = "READ_EXPIRED"
	// ReasonOtherLog means that another log uses the databases of a consistent read. The read could
	// show half of a transaction of that log.
	ReasonOtherLog Reason = "OTHER_LOG"
	// ReasonGroup means that a grouped request failed for a reason other than its SQL, and changed
	// nothing. An earlier call with the same key may have committed, so retry with that key.
	ReasonGroup Reason = "GROUP_FAILED"
	// ReasonUnauthenticated means that the coordinator has access rules, and the client has not
	// authenticated.
	ReasonUnauthenticated Reason = "UNAUTHENTICATED"
	// ReasonNotRecorded means that an operator's request took effect, but the log has not stored
	// its audit entry yet. The log's disk may have stalled.
	ReasonNotRecorded Reason = "NOT_ON_RECORD"
	// ReasonIssuer means that the coordinator cannot fetch the keys that verify the client's token.
	ReasonIssuer Reason = "ISSUER_UNREACHABLE"
	// ReasonLockHeld means that the wait for a named lock timed out. ReasonLockLost means that the
	// caller no longer holds the lock.
	ReasonLockHeld Reason = "LOCK_HELD"
	ReasonLockLost Reason = "LOCK_LOST"
)

// Refusal is the error of a request that was refused. The request changed nothing.
type Refusal struct {
	Reason Reason
	// Field is the invalid field of the request, if there is one.
	Field string
	// Resource is the resource that the refusal is about, if there is one.
	Resource string
	// Message says what is wrong, with the limit if there is one.
	Message string
	// Effect says what the refusal means for the data. Defaults to "nothing was changed".
	Effect string
	// IsOutage is set with ReasonNotReady if the coordinator has lost contact with Resource for
	// longer than a short restart takes. Roll back before you retry, to release your locks.
	IsOutage bool
}

// Error returns the field, what is wrong, and what it means for the data.
func (e *Refusal) Error() string {
	effect := e.Effect
	if effect == "" {
		effect = "nothing was changed"
	}
	if e.Field != "" {
		return fmt.Sprintf("%s: %s; %s", e.Field, e.Message, effect)
	}
	return fmt.Sprintf("%s; %s", e.Message, effect)
}

// Refusef returns a Refusal.
func Refusef(reason Reason, field, format string, args ...any) *Refusal {
	return &Refusal{Reason: reason, Field: field, Message: fmt.Sprintf(format, args...)}
}

// At sets the resource that the refusal is about, and returns the refusal.
func (e *Refusal) At(resource string) *Refusal {
	e.Resource = resource
	return e
}

// ReasonOf returns the reason of the [Refusal] in err's chain, or "".
func ReasonOf(err error) Reason {
	if r, ok := errors.AsType[*Refusal](err); ok {
		return r.Reason
	}
	return ""
}

// Fence identifies the log and epoch of the calling coordinator. A participant rejects the call if
// it has seen a newer fence from the same log.
type Fence struct {
	Log   LogID
	Epoch Epoch
	// LSN is the durable end of the coordinator's log at the time of the call.
	LSN uint64
	// Low is the lowest sequence number whose branches the coordinator may still ask about. All
	// older transactions have durably ended, or wait only for an operator. No resource had an
	// unfinished branch of those transactions in its last listing. A resource may delete its proofs
	// of outcomes below Low. Low never decreases, and zero means unknown.
	Low Seq
}
