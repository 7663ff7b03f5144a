package server

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/gavel-tx/gavel/internal/base/capability"
	"github.com/gavel-tx/gavel/internal/base/pause"
	sessions "github.com/gavel-tx/gavel/internal/session"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// abortTimeout limits the rollback of a failed transaction. It is independent of the caller's
// deadline.
const abortTimeout = 5 * time.Second

// ExecuteTransaction implements the service. It begins a transaction and runs each statement in a
// session at its resource. It then commits without votes, so the coordinator prepares the sessions.
// A failure before the commit becomes a No vote, as it would for a client with its own connections.
func (s *Server) ExecuteTransaction(
	ctx context.Context, r *gavelv1.ExecuteTransactionRequest,
) (*gavelv1.ExecuteTransactionResponse, error) {
	x, err := s.newExecution(r)
	if err != nil {
		return nil, wire.Status(err)
	}
	ctx = transport.Traced(ctx)
	if r.GetGroup() {
		return s.executeInGroup(ctx, r, x.begin)
	}
	begun, err := s.coordinator.Begin(ctx, x.begin)
	if err != nil {
		return nil, wire.Status(err)
	}
	if begun.Existing != nil {
		return executeResponse(*begun.Existing, nil)
	}
	x.begun, x.attached = begun, map[string]sessions.Branch{}
	x.firstUsed = map[string]time.Time{}
	x.detector, _ = s.coordinator.(capability.DeadlockDetector)
	defer x.close()
	bounded, cancel := context.WithTimeout(ctx, begun.Timeout)
	defer cancel()
	if no := x.run(bounded); no != nil {
		if x.overloaded != nil {
			return nil, wire.Status(s.rollBackAndReject(ctx, begun.ID, x.overloaded))
		}
		return nil, wire.Status(s.abortWithVote(ctx, begun.ID, *no))
	}
	if begun.Ask {
		_, err := s.coordinator.Begin(bounded, txn.BeginRequest{ID: begun.ID, Preparing: true,
			Resources: x.begin.Resources})
		if refusal, refused := errors.AsType[*txn.Refusal](err); refused {
			return nil, wire.Status(s.rollBackAndReject(ctx, begun.ID, refusal))
		}
	}
	// A repeated Yes vote comes from listing the prepared branches, which only the classic plan
	// accepts.
	result, err := s.coordinator.Commit(ctx, txn.CommitRequest{
		ID: begun.ID, Ack: x.ack, Plan: txn.PlanClassic,
	})
	if err != nil {
		return nil, wire.Status(err)
	}
	return executeResponse(result, x.results)
}

// executeResponse returns the response for a committed transaction, and an error otherwise.
func executeResponse(
	result txn.Result, results []*gavelv1.StatementResult,
) (*gavelv1.ExecuteTransactionResponse, error) {
	if result.Outcome != txn.OutcomeCommitted {
		return nil, wire.Status(&wire.OutcomeError{Result: result})
	}
	return &gavelv1.ExecuteTransactionResponse{Transaction: wire.EncodeResult(result),
		PendingResources: result.Pending(), Results: results}, nil
}

// abortWithVote rolls the transaction back by sending a No vote, even if ctx is cancelled. It
// always returns an error, which carries the outcome.
func (s *Server) abortWithVote(ctx context.Context, id txn.ID, no txn.BranchVote) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	result, err := s.coordinator.Commit(ctx, txn.CommitRequest{
		ID: id, Votes: []txn.BranchVote{no}, Plan: txn.PlanClassic,
	})
	if err != nil {
		// The transaction rolls back by its deadline, but that outcome is not confirmed yet.
		return fmt.Errorf("%w: cancel %s: %v", txn.ErrUnknown, id, err)
	}
	return &wire.OutcomeError{Result: result}
}

// rollBackAndReject rolls back a transaction for which a participant has no capacity. It returns
// the refusal only after the rollback, because a refusal promises that the call is safe to retry.
func (s *Server) rollBackAndReject(ctx context.Context, id txn.ID, refusal *txn.Refusal) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	result, err := s.coordinator.Rollback(ctx, id, refusal.Message)
	if err != nil {
		return fmt.Errorf("%w: cancel %s: %v", txn.ErrUnknown, id, err)
	}
	if result.Outcome != txn.OutcomeRolledBack {
		return &wire.OutcomeError{Result: result}
	}
	return refusal
}

// execution is the state of one ExecuteTransaction call.
type execution struct {
	runners    map[string]sessions.Runner
	epoch      txn.Epoch
	begin      txn.BeginRequest
	ack        txn.AckLevel
	options    sessions.Options
	statements []statement

	begun    txn.Begun
	attached map[string]sessions.Branch
	// firstUsed is when each resource got its first statement.
	firstUsed map[string]time.Time
	// detector, if not nil, finds deadlocks across databases.
	detector capability.DeadlockDetector
	results  []*gavelv1.StatementResult
	// overloaded is the refusal from a participant that has no free session.
	overloaded *txn.Refusal
	// rows and bytes of all results so far.
	rows, bytes int
}

// statement is an SQL statement and its target resource.
type statement struct {
	sessions.Statement
	resource string
}

// newExecution validates the whole request before the transaction begins.
func (s *Server) newExecution(r *gavelv1.ExecuteTransactionRequest) (*execution, error) {
	x := &execution{runners: s.options.SQL, epoch: s.currentEpoch(),
		ack: wire.DecodeAckLevel(r.GetAckLevel())}
	if n := len(r.GetStatements()); n < 1 || n > wire.MaxStatements {
		return nil, invalidField("statements", "must have 1 to %d entries (got %d)",
			wire.MaxStatements, n)
	}
	if _, known := gavelv1.AckLevel_name[int32(r.GetAckLevel())]; !known {
		return nil, invalidField("ack_level", "must be one of the values of AckLevel (got %d)",
			r.GetAckLevel())
	}
	var err error
	if x.options.Isolation, err = wire.DecodeIsolation(r.GetIsolation()); err != nil {
		return nil, err
	}
	var resources []string
	for i, m := range r.GetStatements() {
		stmt, err := x.parseStatement(m)
		if err != nil {
			return nil, withStatementIndex(i, err)
		}
		x.statements = append(x.statements, stmt)
		if !slices.Contains(resources, stmt.resource) {
			resources = append(resources, stmt.resource)
		}
	}
	begin := &gavelv1.BeginTransactionRequest{Resources: resources, Label: r.GetLabel(),
		Timeout: r.GetTimeout(), IdempotencyKey: r.GetIdempotencyKey()}
	if begin.IdempotencyKey != "" {
		if begin.Body, err = hashRequest(r); err != nil {
			return nil, err
		}
	}
	x.begin, err = s.beginRequest(begin)
	return x, err
}

// parseStatement validates a statement. Only the resources in Options.SQL are allowed.
func (x *execution) parseStatement(m *gavelv1.TransactionStatement) (statement, error) {
	if !wire.IsResourceName(m.GetResource()) {
		return statement{}, invalidField("resource",
			"must be 1 to %d characters of [A-Za-z0-9_.-] (got %.64q)", txn.MaxResourceNameLen,
			m.GetResource())
	}
	if x.runners[m.GetResource()] == nil {
		return statement{}, txn.Refusef(txn.ReasonNotAllowed, "resource",
			"the coordinator is not allowed to run SQL at resource %s (allowed: %s)",
			m.GetResource(),
			cmp.Or(strings.Join(slices.Sorted(maps.Keys(x.runners)), ", "), "none"))
	}
	decoded, err := wire.DecodeStatement(m, m.ExpectRows)
	return statement{decoded, m.GetResource()}, err
}

// withStatementIndex prefixes the field name of a refusal with statements[i].
func withStatementIndex(i int, err error) error {
	r, ok := errors.AsType[*txn.Refusal](err)
	if !ok {
		return err
	}
	at := *r
	at.Field = fmt.Sprintf("statements[%d].%s", i, r.Field)
	return &at
}

// hashRequest returns the fingerprint that is stored with an idempotency key. It covers the
// statements and the isolation level, but not the timeout, acknowledgement level or label.
func hashRequest(r *gavelv1.ExecuteTransactionRequest) ([]byte, error) {
	body, err := proto.MarshalOptions{Deterministic: true}.Marshal(
		&gavelv1.ExecuteTransactionRequest{Statements: r.GetStatements(),
			Isolation: r.GetIsolation()})
	if err != nil {
		return nil, invalidField("statements", "%v", err)
	}
	sum := sha256.Sum256(body)
	return sum[:], nil
}

// run runs the statements. It returns the No vote of the first branch that fails, or nil once all
// branches are ready to be prepared.
func (x *execution) run(ctx context.Context) *txn.BranchVote {
	for i, stmt := range x.statements {
		if err := x.runStatement(ctx, stmt); err != nil {
			return x.noVote(stmt.resource, fmt.Sprintf("statement %d on %s", i+1, stmt.resource),
				err)
		}
	}
	for resource, b := range x.attached {
		if err := b.Finish(); err != nil {
			return x.noVote(resource, "the end of the statements on "+resource, err)
		}
	}
	return nil
}

// noVote returns the No vote of the branch at resource. step names the operation that failed.
func (x *execution) noVote(resource, step string, err error) *txn.BranchVote {
	v := &txn.BranchVote{Branch: x.branchAt(resource).Branch, Vote: txn.VoteNo,
		Working: max(1, time.Since(x.firstUsed[resource]))}
	failed, ok := errors.AsType[*sessions.Error](err)
	if !ok {
		failed = &sessions.Error{Reason: "was not run: " + err.Error()}
		if e, ok := errors.AsType[interface {
			error
			SQLState() string
		}](err); ok {
			failed.SQLState = e.SQLState()
		}
	}
	v.Reason = wire.Cut(step+" "+failed.Reason, txn.MaxReasonLen)
	v.IsOwnRollback = failed.IsWrongRowCount
	if validSQLState(failed.SQLState) {
		v.SQLState = failed.SQLState
	}
	return v
}

func (x *execution) branchAt(resource string) txn.Enlisted {
	at := slices.IndexFunc(x.begun.Branches, func(e txn.Enlisted) bool {
		return e.Resource == resource
	})
	return x.begun.Branches[at]
}

// runStatement runs one statement, and attaches its branch first if need be.
func (x *execution) runStatement(ctx context.Context, stmt statement) error {
	b := x.attached[stmt.resource]
	if b == nil {
		x.firstUsed[stmt.resource] = time.Now()
		var err error
		b, err = x.runners[stmt.resource].Attach(ctx, sessions.Attachment{
			Name: x.branchAt(stmt.resource).Name, Epoch: x.epoch, Options: x.options})
		if err != nil {
			refusal, ok := errors.AsType[*txn.Refusal](err)
			if ok && refusal.Reason == txn.ReasonOverloaded {
				x.overloaded = refusal.At(stmt.resource)
			}
			return err
		}
		x.attached[stmt.resource] = b
	}
	out := &gavelv1.StatementResult{}
	x.results = append(x.results, out)
	return x.runUntilDeadlock(ctx, stmt.resource, func(ctx context.Context) error {
		done, err := b.Execute(ctx, stmt.Statement, func(columns []string, rows [][]any) error {
			return x.appendRows(out, columns, rows)
		})
		out.RowsAffected = done.Rows
		return err
	})
}

// deadlockCheckDelay is how long a statement runs before deadlock detection starts.
const deadlockCheckDelay = 200 * time.Millisecond

// runUntilDeadlock runs a statement, and cancels it if the transaction becomes the victim of a
// deadlock across databases.
func (x *execution) runUntilDeadlock(
	ctx context.Context, resource string, run func(context.Context) error,
) (err error) {
	if x.detector == nil {
		return run(ctx)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	pause.With(ctx, deadlockCheckDelay, func(waiting context.Context) {
		// If detection fails, the statement waits until its timeout.
		d, _ := x.detector.AwaitDeadlock(waiting, txn.LockWait{ID: x.begun.ID, Resource: resource})
		if d != nil {
			cancel(d)
		}
	}, func() { err = run(ctx) })
	if d, ok := errors.AsType[*txn.Deadlock](context.Cause(ctx)); ok && err != nil {
		return &sessions.Error{Err: d, Reason: "was cancelled: " + d.Error(),
			SQLState: d.SQLState()}
	}
	return err
}

// appendRows adds rows to a result, and enforces the limits on the total of all results.
func (x *execution) appendRows(out *gavelv1.StatementResult, columns []string, rows [][]any) error {
	if columns != nil {
		out.Columns = columns
	}
	x.rows += len(rows)
	for _, row := range wire.EncodeRows(rows) {
		x.bytes += proto.Size(row)
		out.Rows = append(out.Rows, row)
	}
	if x.rows > wire.MaxResultRows || x.bytes > wire.MaxResultBytes {
		return &sessions.Error{Reason: fmt.Sprintf("returned too much: all results together must "+
			"be at most %d rows and %d bytes", wire.MaxResultRows, wire.MaxResultBytes)}
	}
	return nil
}

// close releases all branches. Unfinished branches are rolled back.
func (x *execution) close() {
	for _, b := range x.attached {
		b.Close()
	}
}
