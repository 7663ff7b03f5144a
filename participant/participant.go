// Package participant defines how gavel talks to resource managers: databases and services that can
// prepare a transaction and commit it later.
//
// A [Resource] is one resource manager. Its adapter runs in the coordinator's process, or in a
// sidecar next to the database that the coordinator reaches over gRPC. Package participant/remote
// is both ends of that connection, and its client is a Resource too. An adapter must follow these
// rules:
//
//   - It votes Yes only on positive proof that the branch is prepared and that the adapter can
//     finish it. It votes No only if it saw the branch end, or if the branch can never commit. In
//     every other case the vote is Unknown.
//   - "It does not exist" is never success. An adapter with evidence proves how the branch ended
//     (txn.StandingCommitted, txn.StandingRolledBack). An adapter without evidence answers
//     txn.StandingGone.
//   - It verifies that the database is a primary, has the registered identity, and was not restored
//     to an earlier position. Otherwise it answers txn.StandingHeld and finishes nothing.
//   - It finishes only the calling log's branches in its own database, and only with permission.
//   - Calls are idempotent. They may be retried, reordered and concurrent.
//
// If only one branch of a transaction has work, no vote is needed: an adapter that is a [OnePhaser]
// commits it in one step, and that commit is the decision.
//
// The conformance suite in participant/participanttest checks an adapter against all of this.
package participant

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// MaxBatch is the maximum number of branches in one call.
const MaxBatch = 256

// MaxListed is the maximum number of branches in one [Listing]. A longer list is marked as
// truncated, and the coordinator handles the listed part.
const MaxListed = 100_000

// MaxMarkers is the maximum number of markers in one [Listing], and in one call of RemoveMarkers.
// Further markers are listed after the first ones were removed.
const MaxMarkers = 10_000

// ErrFenced is returned by every method if the call's fence is older than a fence already seen from
// the same log: a newer coordinator has replaced the caller, which must stop. Nothing was done.
var ErrFenced = errors.New("participant: fenced: a newer epoch of this log has been seen")

// ErrRegression is returned if the caller's log, at an equal or higher epoch, shows a lower durable
// position than the resource has already seen: the log was restored from a backup. Nothing was
// done.
var ErrRegression = errors.New("participant: the coordinator's log went backwards")

// ErrSetBack is an ErrRegression across epochs: an older epoch had reached a higher position. The
// caller's log may lack decisions and must not be used again. Any other ErrRegression compares two
// positions of one epoch, and may only mean that calls arrived out of order.
var ErrSetBack = fmt.Errorf("%w, and has less than an earlier epoch had", ErrRegression)

// IsOutdated reports whether err wraps [ErrFenced] or [ErrRegression]: the resource has seen a
// newer epoch or a higher log position than the caller has.
func IsOutdated(err error) bool {
	return errors.Is(err, ErrFenced) || errors.Is(err, ErrRegression)
}

// ErrNotResolver is returned by Commit, Rollback and CommitOnePhase while another session holds the
// resolver lock, the exclusive lock for finishing this log's branches in this database. Nothing was
// done; retry the call.
var ErrNotResolver = errors.New(
	"participant: another process already finishes the branches of this log at this resource",
)

// ErrNoMarkers is returned by Decide and RemoveMarkers if the resource cannot store markers.
// Nothing was done, and the other methods still work. An operator must repeat the resource's setup.
var ErrNoMarkers = errors.New("participant: the resource is not set up to decide transactions")

// Branch identifies one branch in a call, with the evidence of its vote if there is one.
type Branch struct {
	Name txn.Name
	// Evidence has no XID if the branch was never prepared. It still holds the resource's identity
	// and an earlier position, so a resource that has since been replaced or restored returns Held.
	Evidence txn.Evidence
	// Trace is the parent span for the branch's spans, or nil. It is used only for tracing.
	Trace *txn.Trace
}

// Vote is the answer to Prepare for one branch.
type Vote struct {
	Vote txn.Vote
	// Evidence proves a Yes. With a No it means that the branch is nevertheless prepared and must
	// be rolled back.
	Evidence txn.Evidence
	// Reason and SQLState say why the vote is not Yes.
	Reason   string
	SQLState string
}

// Finding is the answer for one branch to Commit, Rollback, Inquire, CommitOnePhase and Decide.
type Finding struct {
	Standing txn.Standing
	// Reason describes what was found, for operators. It is empty if Standing is enough.
	Reason string
	// SQLState is the error code of a RolledBack result. It shows whether a retry of the
	// transaction may succeed. Empty means unknown.
	SQLState string
	// Evidence depends on the call. After Inquire, a Prepared branch has the same evidence as a Yes
	// vote. A Gone or RolledBack branch has the identity and position at which it was not found,
	// and an XID only if it is known to have been prepared. Decide always sets the identity and the
	// position. Commit should set the timeline on which the branch committed.
	Evidence txn.Evidence
	// Votes holds the votes stored in the marker, if Decide found the branch Committed.
	Votes []txn.BranchVote
}

// Listed is one prepared branch in a [Listing].
type Listed struct {
	Name txn.Name
	// Ours reports whether this adapter's role may finish the branch. Branches of other logs are
	// listed too, and the caller tells them apart.
	Ours bool
	// Blocked says why the adapter's role may not finish a branch in the adapter's database, and
	// which statement an operator has to run. It is empty if the role has permission, and for
	// branches of other databases.
	Blocked string
	// Owner is the database role that owns the branch, for display.
	Owner string
	// Age is the time since the prepare, by the resource's own clock. It is only for display, never
	// for decisions.
	Age time.Duration
	// Evidence holds the identity, the position and the transaction number.
	Evidence txn.Evidence
}

// Listing is the complete list of prepared branches at one moment.
type Listing struct {
	Identity txn.Identity
	Position txn.Position
	// Branches holds the branches that have a valid gavel name, at most [MaxListed].
	Branches []Listed
	// Unknown is the number of prepared transactions that do not belong to gavel: without its
	// prefix, or with an invalid name.
	Unknown int
	// Truncated reports whether there were more than [MaxListed] branches.
	Truncated bool
	// Used and Limit are the current and the maximum number of prepared transactions, across all
	// databases of the resource manager. A Limit of 0 means unlimited.
	Used, Limit int
	// Own is the part of Used that belongs to the caller's log. It may be 0 if the resource manager
	// has only one database, because the caller can then count Branches.
	Own int
	// Markers holds the transactions of the caller's log that have a commit marker here. It is
	// sorted by ID and has at most [MaxMarkers] elements.
	Markers []txn.ID
	// Delegate reports whether the resource can store markers now. If that changes, the coordinator
	// asks for a new Description.
	Delegate bool
	// ShouldDelegate is the current value of [Description.ShouldDelegate].
	ShouldDelegate bool
	// Right, if not zero, identifies the resolver lock that the caller holds here. A client that
	// prepares a branch uses the number to check that the lock is still held; see txn.Owner.
	Right uint64
	// Coordinators lists the coordinators that are known to use the resource. With a zero fence it
	// covers all logs. Otherwise it omits the caller's log.
	Coordinators []Coordinator
	// History is set by resources with timelines, from the second timeline on.
	History History
	// Connections is set by the SQL adapters. A sidecar does not report it.
	Connections Connections
}

// Coordinator describes a coordinator that uses a resource, so an operator can check whether it is
// still running.
type Coordinator struct {
	Log   txn.LogID
	Epoch txn.Epoch
	// Session identifies the coordinator's database session if the coordinator holds the log's
	// resolver lock. Otherwise Session is empty, and Idle is the time since its last call.
	Session string
	Idle    time.Duration
}

// Resource is one resource manager. All methods are safe for concurrent use. They do not keep the
// slices that they are given; the slices that they return belong to the caller. If the error is
// nil, the result has one element per branch, in order. An error means that nothing is known about
// any of the branches. Only the errors of this package (ErrFenced and so on) mean that nothing was
// done.
type Resource interface {
	// Prepare asks for the votes of branches that the caller did not prepare itself. After a Yes
	// the branch is durable at the resource. Repeated calls return the same vote.
	Prepare(ctx context.Context, f txn.Fence, b []Branch) ([]Vote, error)
	// Commit commits prepared branches whose COMMIT record is durable in the caller's log.
	// Committed means durably committed, by this call or before. For a branch that no longer
	// exists, only evidence allows that answer.
	Commit(ctx context.Context, f txn.Fence, b []Branch) ([]Finding, error)
	// Rollback rolls back branches that will never commit. A branch that does not exist is Gone,
	// which is enough for the caller. If it appears later, a listing shows it.
	Rollback(ctx context.Context, f txn.Fence, b []Branch) ([]Finding, error)
	// Inquire returns the state of branches. It does not change prepared branches, or work of the
	// caller's epoch. Like every call of a newer epoch, it first rolls back unprepared work of
	// older epochs. For an unprepared branch of an older epoch it returns Gone, unless it can prove
	// Committed or RolledBack as [OnePhaser] requires. RolledBack is final: the resource may reject
	// the branch's name afterwards.
	Inquire(ctx context.Context, f txn.Fence, b []Branch) ([]Finding, error)
	// List returns every prepared gavel branch in this database, for all logs. It returns an error
	// instead of a partial list if the database is a standby, has the wrong identity, or hides some
	// branches. A call with a zero fence belongs to no log: the resource records nothing, fences no
	// coordinator, and may report all coordinators that use it.
	List(ctx context.Context, f txn.Fence) (Listing, error)
}

// OnePhaser is implemented by resources that can commit a branch without preparing it. The method
// is safe for concurrent use, and follows the slice ownership rules of [Resource].
type OnePhaser interface {
	// CommitOnePhase commits branches in one step: the resource's own commit is the decision. The
	// caller's log durably records the request but not the result. So the resource must give the
	// same answer again after a crash of either side.
	//
	//	Committed    durably committed, by this call or before
	//	RolledBack   proven that the branch did not commit and never will under this or an older
	//	             fence: a conflict, an earlier call of the branch that failed, or work that
	//	             was lost at an adapter that durably records every commit
	//	Gone         the branch is not here, and nothing proves how it ended; this call did not
	//	             commit it, so if there was no earlier call, the branch rolled back
	//	Held         the resource has another identity, or was restored to an earlier position
	//	Foreign      this caller must not finish the branch
	//	Unknown      retry the call
	//
	// A branch that is already prepared is committed. Repeated calls return the same answer, except
	// that Committed and RolledBack may change to Gone if the adapter evicts old outcomes.
	//
	// An outdated fence causes ErrFenced. Other methods may check the fence on arrival, because
	// they carry a decision that is already durable. CommitOnePhase makes the decision, so it must
	// check the fence atomically with the commit. Once the resource has responded to a newer epoch,
	// no call of an older epoch may commit a branch, even if that call was accepted earlier.
	CommitOnePhase(ctx context.Context, f txn.Fence, b []Branch) ([]Finding, error)
}

// Delegate is implemented by resources that can decide a transaction. A client does not prepare its
// branch there, but commits it together with a marker, which holds the votes of all other branches.
// A transaction has at most one marker, and the first one written decides: a marker without votes,
// an abort marker, means that the transaction never commits. The methods are safe for concurrent
// use, and follow the slice ownership rules of [Resource].
//
// The marker is the LogOnce of Cornus (Guo et al., PVLDB 16, 2022), stored in a database.
type Delegate interface {
	// Decide returns the outcomes of transactions. Each element of b is the delegate's branch of
	// one transaction. If a transaction has no marker, Decide writes an abort marker.
	//
	//	Committed    durably committed, with Votes
	//	RolledBack   an abort marker is durable, written now or before, so the client's commit
	//	             cannot succeed, even if it is already in progress
	//	Held         the resource has another identity, or was restored to an earlier position
	//	Foreign      the branch does not belong to the caller's log
	//	Unknown      retry the call; the client's commit may be in progress
	//
	// Except for Unknown, the Finding has the identity and the position of the resource.
	Decide(ctx context.Context, f txn.Fence, b []Branch) ([]Finding, error)
	// RemoveMarkers removes commit markers that the caller's log no longer needs. Abort markers
	// stay, because a slow client may still try to commit. After an error, some or all markers may
	// remain.
	RemoveMarkers(ctx context.Context, f txn.Fence, ids []txn.ID) error
}

// MarkerFinder is implemented by a [Delegate] whose transactions may run concurrently with
// transactions that use read committed isolation across databases.
type MarkerFinder interface {
	// FindMarkers returns the IDs that have a commit marker, as of a moment after the call began.
	// It writes nothing, waits for no transaction, and may be called concurrently. It must find a
	// marker as soon as other sessions can see the changes or take the locks of its transaction.
	// The error wraps errors.ErrUnsupported if the resource cannot look up markers.
	FindMarkers(ctx context.Context, f txn.Fence, ids []txn.ID) ([]txn.ID, error)
}

// Describer is implemented by resources that can describe themselves. Every resource of a
// coordinator must implement it.
type Describer interface {
	// Describe connects and returns what the coordinator records at registration, with a check of
	// everything that would make commits fail later. It makes no lasting changes.
	Describe(ctx context.Context) (Description, error)
}

// Greeter is implemented by resources that must know a coordinator's epoch before its other calls.
// When Hello has returned nil, no call of an older epoch of the same log can finish a branch, and
// unprepared work of older epochs has been rolled back. The error is ErrFenced or ErrRegression if
// the caller no longer owns its log, and ErrNotResolver if another process holds the resolver lock.
// Hello is idempotent.
type Greeter interface {
	Hello(ctx context.Context, f txn.Fence) error
}

// Queue is implemented by resources that can list the sessions blocked by prepared branches. The
// result is shown to operators, and can end the wait for a silent client. A wrong result cannot
// break atomicity.
type Queue interface {
	// Waiting returns the sessions that wait for locks held by the named branches. The branches may
	// have ended already. Waiting changes nothing and returns when ctx is cancelled. The error
	// wraps errors.ErrUnsupported if the resource cannot report lock waits.
	Waiting(ctx context.Context, names []txn.Name) (txn.Waiting, error)
}

// Overseer is implemented by resources that can report which transactions block a lock request. The
// coordinator uses it to detect deadlocks across resources.
type Overseer interface {
	// Blockers returns waits with the current Lock and Holders filled in. A wait names at most one
	// waiting session; a wait without a session applies to any session of its transaction. Holders
	// whose transaction the database cannot confirm are omitted. The argument others lists branches
	// at this resource that may hold the locks, for databases that cannot map a session to its
	// transaction. Both slices have at most [MaxBatch] elements.
	//
	// A wait with Ending may get its own transaction as a holder. That reports a cycle which leads
	// through other programs' sessions, and which the database does not detect.
	//
	// Blockers changes nothing and returns when ctx is cancelled. The error wraps
	// errors.ErrUnsupported if the resource cannot report lock holders.
	Blockers(
		ctx context.Context, waits []txn.LockWait, others []txn.Name,
	) ([]txn.LockWait, error)
}

// Historian is implemented by resources that can report which earlier commits they still contain.
// Operators use the result after restoring a database from a backup. It affects no decision.
type Historian interface {
	// Recall returns the state of at most [MaxBatch] branches that the log records as committed. It
	// changes nothing.
	//
	//	Committed    the database has the commit. A database restored on the same timeline reuses
	//	             transaction numbers, so the result may refer to another transaction
	//	RolledBack   the database provably lacks the commit
	//	Prepared     the branch is still prepared
	//	Gone         there is no proof either way; Reason explains why
	//	Unknown      retry the call
	//
	// If a result depends on the resource's history, its Evidence holds the current position and
	// the next transaction number. A committed branch with a higher value on the same timeline
	// shows that the database was restored to an earlier state.
	Recall(ctx context.Context, b []Branch) ([]Finding, error)
}

// Prover is implemented by resources that can prove how transactions ended without the evidence of
// a vote. An operator needs that if a coordinator's log is lost.
type Prover interface {
	// Prove returns every proof that the resource has for at most [MaxBatch] transactions of any
	// log. It changes nothing and may be called while a coordinator is running. The error wraps
	// errors.ErrUnsupported if the resource keeps no proofs.
	Prove(ctx context.Context, ids []txn.ID) ([]Proof, error)
}

// Proof is a durable record of a transaction's outcome.
type Proof struct {
	ID txn.ID
	// Branch is the branch that was prepared and then committed or rolled back. It is 0 if the
	// proof comes from the transaction's marker (see [Delegate]).
	Branch    txn.BranchNo
	Committed bool
}

// Closer is implemented by resources that own connections. Close waits until they are closed.
type Closer interface{ Close() error }

// Description is what a resource reports about itself.
type Description struct {
	// Kind is "postgres", "kv" and so on. Version is the server's version.
	Kind, Version string
	Identity      txn.Identity
	Position      txn.Position
	// Used and Limit are the current and the maximum number of prepared transactions, across all
	// databases of the resource manager. A Limit of 0 means unlimited.
	Used, Limit int
	// Evidence reports whether the adapter can prove the outcome of a finished branch, from the
	// vote's evidence or from its own durable records. Without it, the coordinator never uses the
	// parallel plan, and a branch that is gone after a lost answer to COMMIT needs manual action.
	Evidence bool
	// OnePhase reports whether the resource supports [OnePhaser]. Do not rely on a type assertion:
	// the client of a remote resource always has the method.
	OnePhase bool
	// Delegate reports whether the resource supports [Delegate] and is set up for it.
	Delegate bool
	// ShouldDelegate reports whether the operator has chosen the resource as the delegate, so
	// clients do not prepare their branches there. It has no effect without Delegate.
	ShouldDelegate bool
	// ReadOnly reports whether transactions can only read there. Each branch votes ReadOnly, or No
	// if it may have written, and none is ever prepared.
	ReadOnly bool
	// MayStayAttached reports whether a client may keep a prepared branch on its connection, and
	// finish the branch there. Commit and Rollback then give the client a second before they
	// terminate its session. The adapter must have Evidence.
	MayStayAttached bool
	// Owner is the role that must own prepared branches, so this adapter can finish them. The
	// coordinator passes it to each client that prepares a branch.
	Owner  txn.Owner
	Checks []Check
}

// Findings returns the checks. It adds a warning for a writable resource without evidence, because
// a lost response to COMMIT then requires manual action.
func (d Description) Findings() []Check {
	if d.Evidence || d.ReadOnly {
		return d.Checks
	}
	return append(slices.Clone(d.Checks), Check{Level: LevelWarn,
		What: "the resource cannot prove how a branch ended: if the answer to a commit is lost, " +
			"the outcome is HEURISTIC_HAZARD",
		Fix: "use an adapter that can prove it; docs/internals/adapters.md lists them"})
}

// Level is the severity of a [Check].
type Level uint8

// The levels of a check.
const (
	LevelOK Level = iota
	LevelWarn
	LevelFail
)

// String returns the level as commands print it; only FAIL is in upper case.
func (l Level) String() string { return [...]string{"ok", "warn", "FAIL"}[l] }

// Check is one result of checking a resource's set-up.
type Check struct {
	Level Level
	// What describes the result in one line.
	What string
	// Fix is a command or setting that corrects the problem. It is empty for LevelOK.
	Fix string
	// Skipped reports whether the check could not be run. The field What then gives the reason, and
	// Level is LevelOK.
	Skipped bool
}
