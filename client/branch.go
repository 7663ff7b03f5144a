package client

import (
	"context"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// Branch is a transaction's work at one resource: one session that only this transaction uses.
// Branch packages implement it; applications never see it. After the function has returned, a
// transaction calls Review at most once, and then exactly one of Prepare and Finish. Both release
// the session, whatever they return. Calls never overlap. The application may still use the
// branch's own methods in a goroutine that it did not wait for; the branch must refuse those calls.
type Branch interface {
	// Review reports whether the branch can commit, and whether it wrote. It does not end the
	// branch.
	Review(ctx context.Context) Review
	// Prepare prepares the branch under name, which the coordinator has already acknowledged. A
	// prepared branch is durable and belongs to the coordinator. The Ending is Prepared only on
	// positive proof and with evidence, RolledBack if the branch has provably ended, and Unknown
	// otherwise. After an Unsure Review, return RolledBack instead of Unknown. In that case also
	// return RolledBack, with evidence, for a branch that is prepared but must not commit.
	Prepare(ctx context.Context, name txn.Name) Ending
	// Finish ends a branch that is not prepared, by the database's plain COMMIT or ROLLBACK. The
	// Ending of a commit is Committed or RolledBack on proof, and Unknown otherwise; if the reply
	// was lost, Finish first asks the database, until ctx ends. A branch that cannot commit is
	// rolled back instead.
	Finish(ctx context.Context, commit bool) Ending
}

// DelegateBranch is implemented by branches that can decide a transaction: see [Delegate]. Exactly
// one of Prepare, Finish and Decide is called for such a branch.
type DelegateBranch interface {
	Branch
	// Decide commits the branch together with the marker of id, which holds decision. If the
	// database is not the one identified by at, Decide rolls back instead. Its Ending is Committed,
	// with evidence, on positive proof that both are durable. It is RolledBack if the branch has
	// provably ended without effect and without the marker, usually because the coordinator has
	// already written another marker. Otherwise it is Unknown. The caller owns decision, and must
	// not change it before Decide returns.
	Decide(ctx context.Context, id txn.ID, at txn.Evidence, decision []byte) Ending
}

// WorkingBranch is implemented by delegates that may have to run statements before they can decide.
type WorkingBranch interface {
	DelegateBranch
	// Work runs those statements while the other branches are being prepared. It is called at most
	// once, before Decide or Finish. Decide reports a failed statement in its Ending.
	Work(ctx context.Context)
}

// OwnedBranch is implemented by branches at databases where only the owning role may finish a
// prepared branch.
type OwnedBranch interface {
	Branch
	// Own sets which role must own the prepared branch, as the resource specified it. It is called
	// at most once, before Prepare, and not if the coordinator does not know the owner.
	Own(o txn.Owner)
}

// identityChecker is implemented by branches that refuse to prepare at an unregistered database. No
// coordinator would find such a branch, so it would keep its locks indefinitely.
type identityChecker interface {
	// SetRegistered is called before Prepare.
	SetRegistered(id txn.Identity)
	// IsAtWrongDatabase reports whether Prepare has refused the database.
	IsAtWrongDatabase() bool
}

// Review is the result of [Branch.Review].
type Review struct {
	Finding Finding
	// Reason says why the branch can only roll back. SQLState is the database's error code and Err
	// the underlying error, if there was one.
	Reason   string
	SQLState string
	Err      error
	// Advice adds details that Err lacks, such as the limit that was exceeded and the option that
	// sets it. Reason contains it too.
	Advice string
	// Entangled reports whether the transaction blocked itself: one of its branches waited for a
	// lock that another branch holds until the end. Advice describes the conflict. A retry would
	// fail again, regardless of SQLState.
	Entangled bool
	// Elsewhere reports that the resource stores the branch's writes under the name from
	// [NameFrom]. The coordinator then prepares and finishes the branch directly. Prepare and
	// Finish then only release what the branch holds in this process, and their Ending has no
	// meaning.
	Elsewhere bool
	// Unsure reports that Prepare of a writer may return No although the branch is prepared. The
	// client then announces nothing to the coordinator before it has the votes.
	Unsure bool
	// EndsLast reports that a reader may hold locks, and that its COMMIT can fail only if the
	// session is lost. The client then ends the reader after the other branches, or prepares it.
	EndsLast bool
}

// Finding is the result of a Review.
type Finding uint8

// The findings of a Review. If in doubt, return FoundWriter: it is correct for every branch that
// can commit.
const (
	// FoundFailed: a statement failed, or the session is lost. The branch can only roll back.
	FoundFailed Finding = iota
	// FoundWriter: the branch wrote, or may have written.
	FoundWriter
	// FoundReader: the branch certainly wrote nothing, locally or remotely, so its plain COMMIT is
	// enough.
	FoundReader
)

// String returns the finding's name.
func (f Finding) String() string {
	return [...]string{"failed", "writer", "reader"}[f]
}

// Ending is how a branch ended, as far as it is proven.
type Ending struct {
	// Standing is Prepared, Committed, RolledBack or Unknown.
	Standing txn.Standing
	// Evidence is set if the branch is prepared, even if Standing is RolledBack. It is also set if
	// Decide has committed the branch.
	Evidence txn.Evidence
	// Right is the resolver lock's number. It may be set for Prepared: see txn.BranchVote.
	Right uint64
	// Reason, SQLState, Err and Advice explain RolledBack and Unknown, as in a Review. With any
	// other ending, Advice describes a long wait, if there was one.
	Reason   string
	SQLState string
	Err      error
	Advice   string
	// WaitSQL may be set if Finish returns Unknown: see [InDoubtError].
	WaitSQL string
}

// OpenOptions tell an [Opener] how to begin a branch.
type OpenOptions struct {
	// Level and ReadOnly come from the transaction's isolation options and from [ReadOnly].
	Level    Level
	ReadOnly bool
	// IdleTimeout is how long the branch's session may be idle before the database may end it.
	IdleTimeout time.Duration
	// ID is the transaction, or zero if it has no id yet.
	ID txn.ID
	// Barrier is nil unless the transaction is read committed across databases: see
	// [IsolatedBranch].
	Barrier *Barrier
	// Watched is true if the transaction is serializable across databases. Only the PostgreSQL
	// branches of pgxtx and sqltx support that; the client rejects other branches.
	Watched bool
	// Marked is true if the coordinator will probably validate the branch. The branch then needs no
	// watcher in advance.
	Marked bool
	// Imports is true if a [ReadOpener] should only get a connection, because the branch will begin
	// on a snapshot of the coordinator. Only pgxtx and sqltx support that; other openers ignore it.
	Imports bool
}

// Opener begins a branch of a transaction, on a session that it takes from the application's
// database object. If it returns an error, it has released the session.
type Opener func(ctx context.Context, o OpenOptions) (Branch, error)

// Join is called by database objects. It returns the branch of ctx's transaction at resource, and
// opens it at the first call. A transaction has one branch for each resource name, whichever object
// asked first. From the second resource on, Join informs the coordinator in parallel with the
// function's SQL.
//
// If ctx has no transaction, the error is [ErrNoTransaction]. A context with a lock token gets a
// different error, because only transactions check the token. After the end of the transaction it
// is [ErrFinished]. If open fails, all later calls for the resource fail too, and the transaction
// can only roll back. Join is safe for concurrent use.
func Join(ctx context.Context, resource string, open Opener) (Branch, error) {
	t := txFrom(ctx)
	if t == nil {
		return nil, noTransactionError(ctx)
	}
	return t.joinResource(ctx, resource, open)
}

// Fail makes the transaction of ctx roll back at its end, with err as the reason, even if its
// function returns nil. Only the first call has an effect. Without a transaction it does nothing.
func Fail(ctx context.Context, err error) {
	if t := txFrom(ctx); t != nil {
		t.fail(err)
	}
}

// discardBranch rolls a branch back, even if ctx has ended.
func discardBranch(ctx context.Context, b Branch) {
	cleanupCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), gracePeriod)
	defer cancel()
	b.Finish(cleanupCtx, false)
}

// branchEntry is one resource of a transaction. ready is closed once branch or err is set.
type branchEntry struct {
	resource string
	// firstUsed is when the transaction first used the resource.
	firstUsed time.Time
	ready     chan struct{}
	tracer    Tracer
	branch    Branch
	err       error
}

// await waits until the branch is open. It returns an open branch even if ctx has ended, so that
// the statement fails at the branch, which records the failure.
func (e *branchEntry) await(ctx context.Context) (Branch, error) {
	select {
	case <-e.ready:
		return e.branch, e.err
	default:
	}
	select {
	case <-e.ready:
		return e.branch, e.err
	case <-ctx.Done():
		return nil, withResource(e.resource, fmt.Errorf("client: wait for the branch at %s: %w",
			e.resource, context.Cause(ctx)))
	}
}
