package txn

import (
	"errors"
	"fmt"
	"time"
)

// Limits that apply everywhere. A request that exceeds one is refused with an error that names
// field and limit, and changes nothing.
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
	// MaxReasonLen is the maximum length of a reason (of a rollback, a refusal, an operator), in
	// bytes. Longer ones are cut.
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
	// Part, with ID set, names the process that joins. Each part has its own branches, even at a
	// resource where another part has one. It is empty for the client that began the transaction.
	// Every other process chooses a unique name of at most MaxPartLen printable bytes. The same
	// name gets the same branches again.
	Part string
	// Resources are the names of the resources to enlist, one branch each. It may be empty.
	Resources []string
	// Timeout is how long the transaction may stay undecided. Defaults to DefaultTimeout.
	Timeout time.Duration
	// Label is shown to operators: at most MaxLabelLen bytes of printable text.
	Label string
	// Key, if not empty, makes the transaction happen once: a second Begin with the same key
	// returns the first one's transaction. At most MaxKeyLen bytes.
	Key string
	// Delegate, if not empty, names one of Resources that is to decide the transaction, if the
	// coordinator agrees: see [Begun]. To enlist more resources in a transaction that already has a
	// delegate, it must name that delegate. Only the client that decides can do so, because its
	// marker must cover every branch.
	Delegate string
	// Preparing, with ID set, asks for the slots of branches at Resources, which exist already and
	// are about to be prepared. The answer comes when each has one. See [Begun.Ask].
	Preparing bool
	// Body identifies the request that Key belongs to. The same key with another body is refused.
	// Only a hash of it is stored.
	Body []byte
	// Principal is the client that begins the transaction, by the name that it has proven, or empty
	// where the coordinator does not separate its clients. A key of one client is refused to all
	// others.
	Principal string
	// Quota, if not zero, is how many transactions of Principal may run at a time.
	Quota int
	// Ahead says that the client begins the transaction before it knows whether it will use it. It
	// counts from its first use, and is refused when a quarter of a limit is in use. It must have
	// neither Key nor Delegate.
	Ahead bool
	// Client is the id with which the client shows that it is alive. If Client is empty, the
	// coordinator waits for the client until the timeout.
	Client string
	// ClientAddress is the client's network address, for operators. The server sets it.
	ClientAddress string
}

// Begun is the answer to a BeginRequest. Nothing of it is durable, and a transaction that was only
// begun leaves no trace, unless it has a Delegate.
type Begun struct {
	ID ID
	// Delegate, if not zero, is the branch that decides. It is never prepared. Once all other
	// branches have voted Yes or ReadOnly, the client commits it together with a marker that holds
	// their votes, and then votes Committed for it. The choice of the delegate is durable, with the
	// branches so far: the transaction stays open until that marker is found, or until one is
	// written in its place that says that the transaction never commits.
	Delegate BranchNo
	// Branches are all branches so far of the part that asked, in the order of their numbers. A
	// branch may be prepared only after it was returned here.
	Branches []Enlisted
	// Ask is set if a server can hold few more prepared transactions. Before it prepares the first
	// branch, the client then sends a BeginRequest with Preparing, and waits for the answer.
	// Otherwise a PREPARE may find the server full.
	Ask bool
	// Validates reports that the coordinator obeys [BranchVote.Mark]. Older coordinators ignore it.
	Validates bool
	// Timeout is the remaining time until the transaction is rolled back if it is undecided.
	Timeout time.Duration
	// Existing is set if the idempotency key was used before. It is the result of that transaction,
	// and the work must not be done again.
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
	// Owner is the role that must own the prepared branch. The zero Owner demands nothing.
	Owner Owner
	// ReadOnly: transactions can only read at the resource. The branch must not be prepared, and
	// votes No if it has written.
	ReadOnly bool
}

// Owner is who must own a prepared branch, at resources where only the owner may finish it, such as
// PostgreSQL.
type Owner struct {
	// Role is the database role that must own the branch. If it is empty, the role that prepares
	// the branch keeps it.
	Role string
	// Finisher is the role that finishes the branch. It must be a member of the owner, or a
	// superuser; otherwise no process can finish the branch, and the branch must vote No. Empty
	// means unknown.
	Finisher string
	// Right, if not zero, identifies the right to finish branches that the coordinator has at the
	// resource. A vote shows that the right was still there: see BranchVote.Right.
	Right uint64
}

// BranchVote is the vote of one branch with its evidence.
type BranchVote struct {
	Branch BranchNo
	Vote   Vote
	// Evidence proves a Yes. With a No it means that the branch is nevertheless prepared and must
	// be rolled back.
	Evidence Evidence
	// Right is that of Owner.Right, if the coordinator still had it after the branch was prepared,
	// or zero. It is optional. Where several coordinators share a log, it saves a question to the
	// log: another coordinator takes the right before it looks for branches, and so finds this one.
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

// CommitRequest asks for the decision. It closes the set of branches. A No vote makes it a
// rollback.
type CommitRequest struct {
	ID ID
	// Votes are those of branches that the client prepared. The coordinator prepares branches
	// without a vote.
	Votes []BranchVote
	// Complete reports whether Votes covers every branch of every part. If any branch then has no
	// vote, the transaction rolls back: the client does not know that branch.
	Complete bool
	// Intent announces that the client is preparing the branches now, and will send their votes in
	// a second request. The coordinator writes the intent to its log in parallel, which is the gain
	// of the parallel plan. It answers at once, with an unknown outcome. An intent that is lost,
	// late or refused does no harm. None is written if other parts have branches.
	Intent bool
	// Plan is PlanClassic to rule out the parallel plan, or PlanUnset to let the coordinator
	// choose.
	Plan Plan
	Ack  AckLevel
	// Wait limits how long an AckApplied answer waits for the branches. Defaults to DefaultWait.
	Wait time.Duration
	// GroupSize is how many transactions of the application share this one, or 0 if it is no group.
	// It is only shown and counted.
	GroupSize uint32
}

// Result is what is known about a transaction. A final decision never changes: a committed
// transaction stays committed, and a rolled back one stays rolled back. But it may turn out later
// that another program or an operator ended a branch against the decision. Outcome then changes to
// a heuristic one.
type Result struct {
	ID      ID
	State   State
	Outcome Outcome
	Plan    Plan
	Label   string
	// Principal is the client that began the transaction. It is empty where the coordinator does
	// not separate its clients, and for transactions that ended before the coordinator started.
	Principal string
	// Age is the time since Begin, as far as this coordinator has seen it.
	Age      time.Duration
	Branches []BranchStatus
	// Reason says why the transaction was rolled back, or what it waits for.
	Reason string
	// Cause is why the transaction was rolled back, for programs.
	Cause Cause
	// SQLState is the database's error code that led to Cause, if there is one.
	SQLState string
	// Resource is the resource that led to Cause, if there is one.
	Resource string
	// Closing is set in StateClosed: who closed the transaction, and why.
	Closing Closing
}

// Closing is an operator's statement that the data of a heuristic transaction was repaired.
type Closing struct {
	// Principal names the operator, as far as the coordinator knows.
	Principal string
	// Reason is what the operator did about the data.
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
	// the error of the last one.
	Attempts  int
	LastError string
	// Failing is the time since the first of its errors, and NextAttempt the time until the next
	// attempt. They are zero for a branch that has ended or has met no error.
	Failing, NextAttempt time.Duration
	// NeedsOperator: the resource answers, but the branch stays until an operator has done what
	// LastError says.
	NeedsOperator bool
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
	// CauseOverloaded: a resource was at its limit of branches, or of branches that wait for their
	// commit.
	CauseOverloaded Cause = "OVERLOADED"
	// CauseNoSlot: the transaction was refused a prepared slot with [ReasonPrepared], and its
	// client could only roll back.
	CauseNoSlot Cause = "PREPARED_EXHAUSTED"
	// CauseClientLost: the client died or fell silent before it sent its votes. The SQLSTATE is
	// [SerializationFailure].
	CauseClientLost Cause = "CLIENT_LOST"
)

// Reason is the stable word for why a request was refused. Programs decide by it, not by the text.
type Reason string

// The reasons of a refusal. A refused request changed nothing, but for ReasonNotRecorded.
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
	// ReasonReadExpired: the coordinator no longer knows which transactions have ended since the
	// token of a read was taken. Start the read again.
	ReasonReadExpired Reason = "READ_EXPIRED"
	// ReasonOtherLog: another log works at the databases of a consistent read, so the read could
	// show half of one of its transactions.
	ReasonOtherLog Reason = "OTHER_LOG"
	// ReasonGroup: a request with group has changed nothing, and was not judged by its own
	// statements. An earlier call with its key may have committed.
	ReasonGroup Reason = "GROUP_FAILED"
	// ReasonUnauthenticated: the client proves no name, where the coordinator separates clients.
	ReasonUnauthenticated Reason = "UNAUTHENTICATED"
	// ReasonNotRecorded: what an operator asked for is done, but the log has not stored the entry
	// for the audit record yet. Its disk may have stalled.
	ReasonNotRecorded Reason = "NOT_ON_RECORD"
	// ReasonIssuer: the coordinator cannot get the keys by which to check the client's token.
	ReasonIssuer Reason = "ISSUER_UNREACHABLE"
	// ReasonLockHeld: a named lock did not become free within the wait. ReasonLockLost: the lock is
	// no longer the caller's.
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

// Fence identifies the log and epoch on whose behalf a participant is called. A participant refuses
// a fence that is older than the newest it has seen from the same log.
type Fence struct {
	Log   LogID
	Epoch Epoch
	// LSN is the durable end of the coordinator's log at the time of the call.
	LSN uint64
	// Low is the lowest sequence whose branches the log may still ask about. All older transactions
	// have durably ended or wait only for an operator, and no resource had an unfinished branch of
	// them in its last listing. A resource that stores proofs of how branches ended may remove
	// those below Low. It only rises; zero means that it is not known.
	Low Seq
}
