package isolation

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// validationTimeout limits a validation, during which the branches hold their locks.
	validationTimeout = 5 * time.Second
	// maxMarkLen exceeds the length of every real mark, in bytes.
	maxMarkLen = 64
	// sqlStateUnsupported is for a vote that a retry cannot cure.
	sqlStateUnsupported = "0A000"
)

var (
	errConflict = errors.New("could not serialize access: a concurrent transaction has changed " +
		"data that this transaction read, or the database has restarted; if retries keep " +
		"failing, read in a read-only transaction, and store the result in a second one")
	errOvertaken = errors.New("could not serialize access: a serializable reader has passed this " +
		"transaction, which uses watchers; update its client, and run gavel init again")
	errUnknownTimeline = errors.New("the database has failed over, and the coordinator has not " +
		"seen the new primary yet")
	errUnmarked = errors.New("each branch of a serializable transaction must be prepared with a " +
		"mark")
	errNotValidatable = txn.Refusef(txn.ReasonInvalid, "votes", "a serializable transaction "+
		"needs PostgreSQL, and cannot have an intent, a delegate, or a branch whose vote its "+
		"client has not received")
)

// AdmitCommit validates the votes of a serializable transaction, and returns other requests
// unchanged. It changes a vote to No, in place, if the transaction must roll back. Unless there is
// an error, the caller must post the returned request to the loop, and then call posted.
//
// A repeated request is safe, because the machine ignores the votes of a decided transaction.
func (s *Service) AdmitCommit(
	ctx context.Context, r txn.CommitRequest,
) (_ txn.CommitRequest, posted func(), err error) {
	hasMarks := slices.ContainsFunc(r.Votes, func(v txn.BranchVote) bool { return v.Mark != "" })
	// A client with watchers does not name its level, but always sends this kind of request.
	mayHaveWatchers := r.Complete && r.Plan == txn.PlanClassic &&
		!slices.ContainsFunc(r.Votes, func(v txn.BranchVote) bool { return v.Vote != txn.VoteYes })
	if !hasMarks && !mayHaveWatchers ||
		slices.ContainsFunc(r.Votes, func(v txn.BranchVote) bool { return v.Vote == txn.VoteNo }) {
		return r, func() {}, nil
	}
	r.Complete, r.Plan = true, txn.PlanClassic
	databases := make([]txn.Identity, len(r.Votes))
	for i, v := range r.Votes {
		databases[i] = v.Evidence.Identity
	}
	leave, err := s.gate.enter(ctx, databases, false)
	if err != nil {
		return r, nil, err
	}
	if hasMarks {
		err = s.validateVotes(ctx, r)
	} else {
		err = s.vetoIfOvertaken(ctx, r)
	}
	if err != nil {
		leave()
	}
	return r, leave, err
}

func (s *Service) listUnvoted(ctx context.Context, id txn.ID) ([]txn.Enlisted, error) {
	var branches []txn.Enlisted
	if err := s.cfg.Query(ctx, func(m *protocol.Machine) { branches = m.Unvoted(id) }); err != nil {
		return nil, err
	}
	return branches, nil
}

// validateVotes validates all branches in parallel. It returns an error only if it is interrupted.
func (s *Service) validateVotes(ctx context.Context, r txn.CommitRequest) error {
	branches, err := s.listUnvoted(ctx, r.ID)
	if err != nil {
		return err
	}
	batches := make([]*batch[string, map[string]bool], len(r.Votes))
	for i, v := range r.Votes {
		at := slices.IndexFunc(branches, func(b txn.Enlisted) bool { return b.Branch == v.Branch })
		switch {
		case at < 0 || r.Intent || r.Delegate != 0:
			err = errNotValidatable
		case v.Vote == txn.VoteReadOnly:
		case v.Vote != txn.VoteYes || v.Mark == "" || v.Evidence.IsZero():
			// The PREPARE of an unknown vote could still run after the validation.
			err = errUnmarked
		case v.Evidence.Timeline > branches[at].At.Timeline:
			// The machine could still accept a branch that the old primary has validated.
			err = errUnknownTimeline
		default:
			batches[i] = s.queueMark(branches[at].Resource, v.Mark)
		}
		if err != nil {
			vetoBranch(r.Votes, i, err)
			return nil
		}
	}
	limited, cancel := context.WithTimeout(ctx, validationTimeout)
	defer cancel()
	for i, b := range batches {
		if b == nil {
			continue
		}
		valid, err := b.awaitOutput(limited)
		if err == nil && !valid[r.Votes[i].Mark] {
			err = errConflict
		}
		if err != nil {
			vetoBranch(r.Votes, i, err)
			break
		}
	}
	return context.Cause(ctx)
}

// vetoIfOvertaken rolls back a transaction with watchers that a serializable reader has found
// prepared. Such a transaction takes its place in the serial order before it reaches the gate, so
// the reader may have seen later transactions.
func (s *Service) vetoIfOvertaken(ctx context.Context, r txn.CommitRequest) error {
	i := slices.IndexFunc(r.Votes, func(v txn.BranchVote) bool {
		names, ok := s.overtaken.Load(v.Evidence.Identity)
		return ok && slices.Contains(names.([]txn.Name), txn.NameOf(r.ID, v.Branch))
	})
	if i < 0 {
		return nil
	}
	// A transaction that has called a service sends the same request, but has no predicate locks.
	branches, err := s.listUnvoted(ctx, r.ID)
	ctx, cancel := context.WithTimeout(ctx, validationTimeout)
	defer cancel()
	for _, b := range branches {
		if s.mayHavePredicateLocks(ctx, b.Resource, txn.NameOf(r.ID, b.Branch)) {
			vetoBranch(r.Votes, i, errOvertaken)
			s.lastOvertaking.Store(new(time.Now()))
			break
		}
	}
	return err
}

// mayHavePredicateLocks also reports true if the resource cannot tell.
func (s *Service) mayHavePredicateLocks(ctx context.Context, resource string, name txn.Name) bool {
	isolator, err := s.findIsolator(resource)
	if err != nil {
		return true
	}
	valid, err := isolator.ValidateMarks(ctx, []string{name.String()})
	return err != nil || !valid[0]
}

// vetoBranch changes vote i to No. A No without evidence would claim that the branch has ended, so
// a prepared branch takes the place of a branch with an unknown vote.
func vetoBranch(votes []txn.BranchVote, i int, err error) {
	hasEvidence := func(v txn.BranchVote) bool { return !v.Evidence.IsZero() }
	if !hasEvidence(votes[i]) {
		i = max(slices.IndexFunc(votes, hasEvidence), 0)
	}
	v := &votes[i]
	v.Vote, v.Reason, v.SQLState = txn.VoteNo, err.Error(), txn.SerializationFailure
	if txn.ReasonOf(err) == txn.ReasonInvalid {
		v.SQLState = sqlStateUnsupported
	}
}

// ValidateBranch implements Coordinator.ValidateBranch. It does not use the gate, because the
// coordinator does not see the branch's COMMIT. A lock in the database takes the gate's place.
func (s *Service) ValidateBranch(ctx context.Context, resource, mark string) error {
	valid, err := s.queueMark(resource, mark).awaitOutput(ctx)
	if err == nil && mark != "" && !valid[mark] {
		return txn.Refusef(txn.ReasonInvalid, "mark", "is not from the running server of %q",
			resource).At(resource)
	}
	return err
}

// queueMark adds a mark to the resource's next validation, whose output is the set of valid marks.
func (s *Service) queueMark(resource, mark string) *batch[string, map[string]bool] {
	validate := func(seal func() []string) (map[string]bool, error) {
		isolator, err := s.findIsolator(resource)
		if err != nil {
			return nil, newRefusal(resource, err)
		}
		ctx, cancel := context.WithTimeout(s.tasks.ctx, validationTimeout)
		defer cancel()
		marks := slices.DeleteFunc(slices.Clone(seal()), func(m string) bool { return m == "" })
		results, err := isolator.ValidateMarks(ctx, marks)
		valid := make(map[string]bool, len(marks))
		for i, isValid := range results {
			valid[marks[i]] = isValid
		}
		return valid, newRefusal(resource, err)
	}
	if len(mark) > maxMarkLen {
		mark = "" // The output then lacks the mark.
	}
	return s.validations.add(s.tasks, resource, mark, validate)
}
