package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// answer turns the error of Do into that of a server.GroupRunner.
//
// A rollback tells a client that its idempotency key has not committed. That is only known if one
// of the request's own statements has failed. So every other failure is a refusal.
func (m *member) answer(
	ctx context.Context, r *Runner, err error,
) (*gavelv1.ExecuteTransactionResponse, error) {
	aborted, isAborted := errors.AsType[*client.AbortedError](err)
	own, isOwn := errors.AsType[*pgxtx.MemberError](err)
	heuristic, isHeuristic := errors.AsType[*client.HeuristicError](err)
	isOfKey := isOwn && (own.Statement == 0 || own.Statement > len(m.results))
	switch {
	case err == nil:
		return &gavelv1.ExecuteTransactionResponse{Transaction: wire.EncodeResult(m.Result()),
			PendingResources: m.Result().Pending(), Results: m.results}, nil
	case errors.Is(err, client.ErrInDoubt):
		return nil, &wire.OutcomeError{Result: txn.Result{ID: client.IDOf(err),
			Outcome: txn.OutcomeUnknown}}
	case isHeuristic:
		return nil, &wire.OutcomeError{Result: heuristic.Result}
	case errors.Is(err, pgxtx.ErrKeyReused), isOfKey && errors.Is(err, pgxtx.ErrRows):
		return nil, txn.Refusef(txn.ReasonKeyReused, "idempotency_key",
			"the key was used with other statements")
	case isAborted && isOfKey && pgbranch.NoTable(err):
		return nil, txn.Refusef(txn.ReasonGroup, "", "a group keeps idempotency keys in a table "+
			"that the role of --execute cannot write; run: %s",
			setUpKeyTable(r.resources[aborted.Resource]))
	case isOwn && !isAborted:
		return nil, txn.Refusef(txn.ReasonInvalid, fmt.Sprintf("statements[%d].sql",
			own.Statement-1), "%v", own.Err)
	case isOwn && !isOfKey && !errors.Is(err, errNoRoom):
		return nil, m.recordRollback(ctx, r.coordinator, aborted, own)
	}
	return nil, explainRefusal(err)
}

// setUpKeyTable returns the command that lets the role of --execute store idempotency keys.
func setUpKeyTable(o resource.Opened) shell.SetUp {
	return shell.SetUp{Part: "outbox", Resource: o.Name, Role: pglogin.User(o.Target.DSN),
		Application: pglogin.User(o.SQL.DSN)}
}

// explainRefusal is for a member that has changed nothing, and says nothing about its key.
func explainRefusal(err error) error {
	if refusal, ok := errors.AsType[*txn.Refusal](err); ok {
		return refusal
	}
	aborted, isAborted := errors.AsType[*client.AbortedError](err)
	switch {
	case errors.Is(err, pgxtx.ErrGroupFull):
		return txn.Refusef(txn.ReasonOverloaded, "", "too many requests wait for the group")
	case errors.Is(err, errNoRoom):
		return txn.Refusef(txn.ReasonOverloaded, "", "%v", errNoRoom)
	case errors.Is(err, client.ErrOption):
		return txn.Refusef(txn.ReasonInvalid, "isolation", "must be READ_COMMITTED for a group at "+
			"a database with another default")
	case isAborted:
		return txn.Refusef(txn.ReasonGroup, "", "the request has changed nothing: %s",
			wire.Cut(cmp.Or(aborted.Reason, fmt.Sprint(aborted.Err)), txn.MaxReasonLen))
	}
	return err
}

// answerRepetition is for a key that has committed at the first database. It waits until the first
// call has ended at the others, by members that try to write the key and never commit.
func (m *member) answerRepetition(
	ctx context.Context,
) (*gavelv1.ExecuteTransactionResponse, error) {
	for _, db := range m.group.dbs[1:] {
		var check pgxtx.Member
		check.Once(db, keyConsumer, m.key)
		check.QueueExactly(db, 0, "SELECT 1")
		switch err := m.group.Do(ctx, &check); {
		case errors.Is(err, pgxtx.ErrRows):
			return nil, txn.Refusef(txn.ReasonGroup, "", "an earlier call with this key has "+
				"committed at %s and not at %s; look for a heuristic outcome by gavel tx ls",
				m.group.dbs[0].Resource(), db.Resource())
		case !errors.Is(err, pgxtx.ErrDuplicate):
			return nil, fmt.Errorf("%w: an earlier call with this key has committed at %s, and %s "+
				"has not confirmed it: %v", txn.ErrUnknown, m.group.dbs[0].Resource(),
				db.Resource(), err)
		}
	}
	return &gavelv1.ExecuteTransactionResponse{Transaction: wire.EncodeResult(
		txn.Result{State: txn.StateCommitted, Outcome: txn.OutcomeCommitted})}, nil
}

// recordRollback gives a member that has failed a transaction that is rolled back. Clients get an
// id, and operators see it with the failures of other requests.
func (m *member) recordRollback(
	ctx context.Context, c server.Coordinator, a *client.AbortedError, own *pgxtx.MemberError,
) error {
	resource := cmp.Or(a.Resource, m.begin.Resources[0])
	reason := cmp.Or(a.Reason, own.Err.Error())
	if pg, ok := errors.AsType[*pgconn.PgError](own.Err); ok && a.Reason == "" {
		reason = pg.Message
		if pg.ConstraintName != "" && pg.Hint != "" {
			reason += "; " + pg.Hint
		}
	}
	if own.Statement > 0 {
		reason = fmt.Sprintf("statement %d on %s failed: %s", own.Statement, resource, reason)
	}
	begun, err := c.Begin(ctx, txn.BeginRequest{Resources: []string{resource},
		Label: m.begin.Label})
	if err != nil {
		return err
	}
	result := txn.Result{ID: begun.ID, State: txn.StateRolledBack, Outcome: txn.OutcomeRolledBack,
		Cause: txn.CauseVotedNo, Resource: resource, SQLState: a.SQLState, Label: m.begin.Label,
		Reason: wire.Cut(reason, txn.MaxReasonLen)}
	// Nothing was prepared under this id, so it rolls back whatever becomes of the call.
	_, _ = c.Commit(ctx, txn.CommitRequest{ID: begun.ID, Plan: txn.PlanClassic,
		Ack: txn.AckDecided, Votes: []txn.BranchVote{{Branch: begun.Branches[0].Branch,
			Vote: txn.VoteNo, Reason: result.Reason, SQLState: a.SQLState,
			IsOwnRollback: errors.Is(own.Err, pgxtx.ErrRows)}}})
	return &wire.OutcomeError{Result: result}
}

// reportGroupFailure lets the health verdict count a request that err has ended with GROUP_FAILED.
// The coordinator has already counted its own refusals and rollbacks.
func reportGroupFailure(ctx context.Context, c server.Coordinator, err error) {
	reporter, canReport := c.(client.FailureReporter)
	a, ok := errors.AsType[*client.AbortedError](err)
	if !canReport || !ok || a.Cause != txn.CauseClient && !a.ID.IsZero() ||
		txn.ReasonOf(err) != "" {
		return
	}
	// A lost report must not change the answer.
	_ = reporter.ReportFailures(ctx, txn.FailureReport{
		Failures: []txn.Failure{{Resource: a.Resource, SQLState: a.SQLState, Count: 1}}})
}
