package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// errCallPending rolls back a transaction whose function returned during a call.
var errCallPending = errors.New("client: a call to another process was not finished when the " +
	"function returned; wait for its answer, and read a stream to its end")

// CallError reports why a call to another process makes the transaction roll back: the call failed,
// or the work of the called process cannot commit.
type CallError struct {
	// Reason describes the failure, and State is the SQLSTATE from the called process's database.
	// Either may be empty.
	Reason string
	State  string
	// Err is the error of the call, if it had one.
	Err error
}

// Error returns the reason for the rollback.
func (e *CallError) Error() string {
	reason := e.Reason
	switch {
	case reason == "":
		reason = e.Err.Error()
	case e.Err != nil && !strings.Contains(reason, e.Err.Error()):
		reason += ": " + e.Err.Error()
	}
	return "client: a call within the transaction failed, so the transaction can only roll back: " +
		reason
}

func (e *CallError) Unwrap() error { return e.Err }

// SQLState returns the error code of the called process's database, or an empty string.
func (e *CallError) SQLState() string { return e.State }

// Call is a call to another process that carries a transaction. RPC packages, such as
// client/grpctx, create one for each call; applications never see it. It is safe for concurrent
// use.
type Call struct {
	t  *transaction
	id txn.ID
	// deadline is when the caller stops waiting for the other process, or zero if that is not
	// known.
	deadline time.Time
	// done is true once the call has ended. The lock of the transaction guards it.
	done bool
}

// Carry begins a call that propagates the transaction of ctx to another process, which joins it
// with [Client.TakePart]. It waits until the coordinator has registered the transaction; from then
// on, the coordinator decides it. The transaction cannot commit before [Call.Done].
//
// If ctx has no transaction, the error is [ErrNoTransaction]; make the call without one. After any
// other error the call must not be sent: [ErrFinished] means that the transaction has ended, and
// otherwise it can only roll back.
func Carry(ctx context.Context) (*Call, error) {
	t := globalTxFrom(ctx)
	if t == nil {
		return nil, ErrNoTransaction
	}
	c := &Call{t: t}
	if err := t.checkCallAllowed(); err != nil {
		return nil, err
	}
	if err := t.beginCall(); err != nil {
		return nil, err
	}
	begun, err := t.registrar.wait(ctx)
	if err == nil && begun.Delegate != 0 {
		err = fmt.Errorf("client: transaction %s uses the option Delegate, so no other process "+
			"can take part; remove Delegate, or make the call with Detach",
			begun.ID)
	}
	if err == nil {
		err = t.announceCalls(ctx)
	}
	if err == nil {
		err = t.nameOrdinaryBranch(ctx)
	}
	if err != nil {
		return nil, c.Done(nil, err)
	}
	c.id, c.deadline = begun.ID, t.registrar.deadline()
	if end, ok := ctx.Deadline(); ok && (c.deadline.IsZero() || end.Before(c.deadline)) {
		c.deadline = end
	}
	return c, nil
}

// beginCall counts a new call, and registers the transaction with the coordinator.
func (t *transaction) beginCall() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.ended {
		return ErrFinished
	}
	t.registrar.clearDelegate()
	t.mu.needsCoordinator, t.mu.madeCalls = true, true
	t.mu.pendingCalls++
	t.registerResources()
	return nil
}

// ID returns the id of the transaction, for the called process.
func (c *Call) ID() txn.ID { return c.id }

// responseMargin is the most by which a called process's deadline is shortened. The caller then
// receives that process's error, which names the cause of the wait, before its own timeout.
const responseMargin = 250 * time.Millisecond

// Remaining returns how long the called process may take, at least a nanosecond, or zero if there
// is no known limit. The result is slightly less than the time until the transaction or the call's
// context expires.
func (c *Call) Remaining() time.Duration {
	if c.deadline.IsZero() {
		return 0
	}
	left := time.Until(c.deadline)
	return max(left-min(left/10, responseMargin), 1)
}

// Done ends the call. If err is nil, votes has the votes that the called process returned for all
// its branches. Otherwise the call failed or its votes were lost; the known votes then help to
// explain why. If the call failed or a vote is No, the transaction can only roll back, even if the
// application ignores the error.
//
// Done returns the error for the application: nil, err itself, or the reason why the votes cannot
// be used. Only the first Done of a call has an effect. After the end of the transaction it returns
// [ErrFinished].
func (c *Call) Done(votes []txn.BranchVote, err error) error {
	t := c.t
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.done {
		return err
	}
	c.done = true
	t.mu.pendingCalls--
	t.mu.foreignWork++
	failure := t.checkCallResult(votes, err)
	switch {
	case t.mu.ended && err == nil:
		return ErrFinished
	case t.mu.ended:
		return err
	case failure == nil:
		t.mu.remoteVotes = append(t.mu.remoteVotes, votes...)
		return nil
	}
	if t.mu.failure == nil {
		t.mu.failure = failure
		if i := indexOfNoVote(votes); i >= 0 {
			t.mu.vetoingBranch = votes[i].Branch
		}
	}
	if err != nil {
		return err
	}
	return failure
}

// checkCallResult returns an error if the call's result prevents a commit. The caller holds t.mu.
func (t *transaction) checkCallResult(votes []txn.BranchVote, err error) error {
	i := indexOfNoVote(votes)
	switch {
	case i >= 0:
		return &CallError{Reason: votes[i].Reason, State: votes[i].SQLState,
			Err: noVoteError(err, votes[i])}
	case err != nil:
		return &CallError{State: sqlState(err), Err: err}
	case len(t.mu.remoteVotes)+len(votes) > txn.MaxBranches:
		return &CallError{Err: fmt.Errorf("client: a transaction must have at most %d branches "+
			"(txn.MaxBranches)", txn.MaxBranches)}
	}
	for _, v := range votes {
		if hasVote(t.mu.remoteVotes, v.Branch) {
			return &CallError{Err: fmt.Errorf("client: branch %d has two votes; install the "+
				"interceptors once on each side", v.Branch)}
		}
	}
	return nil
}

func indexOfNoVote(votes []txn.BranchVote) int {
	return slices.IndexFunc(votes, func(v txn.BranchVote) bool { return v.Vote == txn.VoteNo })
}

// noVoteError returns err, or a generic error if neither err nor the No vote gives a reason.
func noVoteError(err error, v txn.BranchVote) error {
	if err != nil || v.Reason != "" {
		return err
	}
	return fmt.Errorf("client: branch %d voted No", v.Branch)
}

func hasVote(votes []txn.BranchVote, branch txn.BranchNo) bool {
	return slices.ContainsFunc(votes, func(v txn.BranchVote) bool { return v.Branch == branch })
}

// remoteVotes returns the votes of called processes, and reports whether any call was made. It is
// used after the transaction's function has returned.
func (t *transaction) remoteVotes() (votes []txn.BranchVote, called bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.remoteVotes, t.mu.madeCalls
}
