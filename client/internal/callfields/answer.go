package callfields

import (
	"errors"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/txn"
)

// Votes encodes the votes for a response. It returns nil if the work failed although none of the
// branches voted No. An outer handler might hide the error, and the caller would then commit on
// those votes.
func Votes(id txn.ID, votes []txn.BranchVote, failed error) []byte {
	no := slices.ContainsFunc(votes, func(v txn.BranchVote) bool { return v.Vote == txn.VoteNo })
	if failed != nil && !no {
		return nil
	}
	return txn.AppendVotes(nil, id, votes)
}

// Answer is the response that a caller received.
type Answer struct {
	// Votes has the values of the votes field, as encoded by [Votes]. An empty value means that the
	// service joined the transaction and failed.
	Votes []string
	// Foreign is true if the votes arrived in another protocol's field.
	Foreign bool
	// Err is the error of the call, if it had one.
	Err error
}

// Kind holds the names and errors that differ between grpctx, connecttx and httptx.
type Kind struct {
	// Name is the package's name. NoVotes is its error for a response without votes.
	Name    string
	NoVotes error
	// Instead is the advice for a Foreign response: which package to install on which side.
	Instead string
	// Error wraps an error in the protocol's error type.
	Error func(Code, error) error
}

// Read decodes the votes of a response. A missing field is an error, because a service that did no
// work still sends an empty list of votes. Every error matches NoVotes.
func (k Kind) Read(a Answer, id txn.ID) ([]txn.BranchVote, error) {
	switch {
	case a.Foreign:
		return nil, k.missingVotes(errors.New(k.Instead))
	case len(a.Votes) == 0:
		return nil, k.NoVotes
	case len(a.Votes) > 1:
		return nil, k.missingVotes(fmt.Errorf(
			"there are %d fields with votes; install the package once, "+
				"and do not copy the fields of another answer", len(a.Votes)))
	case a.Votes[0] == "":
		return nil, k.missingVotes(errors.New(
			"its handler has failed, and something between it and the " +
				"caller makes a success of errors"))
	}
	votes, err := txn.ParseVotes([]byte(a.Votes[0]), id)
	if err != nil {
		return nil, k.missingVotes(err)
	}
	return votes, nil
}

func (k Kind) missingVotes(cause error) error { return &missingVotesError{k, cause} }

// missingVotesError explains why a response has no usable votes.
type missingVotesError struct {
	kind  Kind
	cause error
}

func (e *missingVotesError) Error() string {
	return e.kind.Name + ": the answer came without the votes of the service: " + e.cause.Error()
}

func (e *missingVotesError) Unwrap() []error { return []error{e.kind.NoVotes, e.cause} }

// Done ends a call, and returns the error for the application: the call's own error, or the reason
// why the transaction can only roll back.
func (k Kind) Done(call *client.Call, method string, a Answer) error {
	votes, votesErr := k.Read(a, call.ID())
	switch {
	case a.Err != nil:
		return call.Done(votes, a.Err)
	case votesErr != nil:
		return call.Done(nil, k.Error(Aborted, fmt.Errorf("%s: %s: %w", k.Name, method, votesErr)))
	}
	if err := call.Done(votes, nil); err != nil {
		return k.Error(CodeOf(err), fmt.Errorf("%s: %s: %w", k.Name, method, err))
	}
	return nil
}

// Unsent is the error of a call that was not made.
func (k Kind) Unsent(method string, err error) error {
	return k.Error(CodeOf(err), fmt.Errorf("%s: %s was not called: %w", k.Name, method, err))
}
