// Package adoption defines how a witness records that a log was replaced, and the advice for a log
// that a witness or a participant rejects.
//
// The original of an adopted log can return, for example with a former primary. The original has
// every record that the witnesses have seen, so its position does not reveal it. The coordinator of
// the new log therefore stores [FinalFence] for the old log. That is an ordinary fence: it needs no
// new column, and coordinators of all versions obey it.
package adoption

import (
	"errors"
	"fmt"
	"math"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// ErrReplaced is wrapped by the error of a witness that has the final fence of the caller's log. It
// matches participant.ErrFenced.
var ErrReplaced error = replacedError{}

type replacedError struct{}

func (replacedError) Error() string { return "an adoption has replaced this log" }

func (replacedError) Unwrap() error { return participant.ErrFenced }

// ReplacedFix is the advice for [ErrReplaced]. A second adoption would create a second live log.
const ReplacedFix = "remove this copy's server or directory from the log's address, check with " +
	"`gavel log stat PLACE` that the address leads to the new log, and start again; do not adopt " +
	"this copy"

// FinalFence returns a fence above every epoch and position of a log. The position fits a bigint.
func FinalFence(log txn.LogID) txn.Fence {
	return txn.Fence{Log: log, Epoch: math.MaxUint32, LSN: math.MaxInt64}
}

// IsFinal reports whether f is the final fence of its log.
func IsFinal(f txn.Fence) bool { return f == FinalFence(f.Log) }

// AddAdvice adds the operator's next step if err rejects a log as outdated. Do not pass the error
// of an ordinary takeover.
func AddAdvice(err error) error {
	switch {
	case errors.Is(err, ErrReplaced):
		return fmt.Errorf("%w; %s", err, ReplacedFix)
	case participant.IsOutdated(err):
		return fmt.Errorf("%w; use the newest copy of the log; if that copy is lost, stop all "+
			"coordinators and run `gavel log adopt PLACE`", err)
	}
	return err
}
