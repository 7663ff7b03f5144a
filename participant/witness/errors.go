package witness

import (
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/internal/base/adoption"
	"github.com/gavel-tx/gavel/internal/base/fence"
	"github.com/gavel-tx/gavel/txn"
)

var (
	// ErrNoWitness is returned if all resources responded, but none is a witness outside the log's
	// own server. The error persists until an operator sets up a witness.
	ErrNoWitness = errors.New("witness: the log has no witness outside its own server")
	// ErrNoAnswer is returned if a required resource did not respond, or its witness table is
	// unusable. The state of the log is unknown; retry.
	ErrNoAnswer = errors.New("witness: a resource that may be a witness cannot be asked")
)

// ObjectionError reports that a witness has stored a higher epoch or position than the log has. It
// wraps participant.ErrFenced or participant.ErrRegression.
type ObjectionError struct {
	// Seen is the epoch and position that the witness has stored.
	Seen txn.Fence
	err  error
}

func (e *ObjectionError) Error() string { return e.err.Error() }

func (e *ObjectionError) Unwrap() error { return e.err }

// IsMetBy reports whether end has reached the witness's epoch and position. Reread the log's end
// after the objection. True means that the log is intact, and only grew since the first read.
func (e *ObjectionError) IsMetBy(end txn.Fence) bool {
	return end.Epoch >= e.Seen.Epoch && end.LSN >= e.Seen.LSN
}

// compareFences returns an [*ObjectionError] if seen is ahead of f.
func compareFences(seen, f txn.Fence) error {
	if adoption.IsFinal(seen) && !adoption.IsFinal(f) {
		return &ObjectionError{Seen: seen,
			err: fmt.Errorf("log %s: %w", f.Log, adoption.ErrReplaced)}
	}
	if _, err := fence.Judge(seen, f, true); err != nil {
		return &ObjectionError{Seen: seen, err: err}
	}
	return nil
}

func isObjection(err error) bool {
	_, ok := errors.AsType[*ObjectionError](err)
	return ok
}
