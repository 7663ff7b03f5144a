package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// A limit that ends a transaction, or a question, is named in the error with the option that sets
// it: what the driver, the database or the context say about it is only that time was up.

// txTimeoutError is why the context of a function has ended by [Timeout]. It wraps
// context.DeadlineExceeded.
type txTimeoutError struct {
	limit time.Duration
	// isPart says that the time is that of another process's transaction.
	isPart bool
	// isDefault says that the context had no deadline, and was cancelled.
	isDefault bool
}

func (e *txTimeoutError) Error() string {
	if e.isPart {
		return fmt.Sprintf("the caller left %v for this part, by the client.Timeout of its InTx "+
			"or the context of its call", e.limit.Round(time.Millisecond))
	}
	return fmt.Sprintf("the transaction took longer than %v, its client.Timeout", e.limit)
}

func (e *txTimeoutError) Unwrap() error { return context.DeadlineExceeded }

// outcomeTimeoutError is why a question for an outcome has ended by [AskFor].
type outcomeTimeoutError struct{ limit time.Duration }

func (e *outcomeTimeoutError) Error() string {
	return fmt.Sprintf("no answer within %v, its client.AskFor", e.limit)
}

func (e *outcomeTimeoutError) Unwrap() error { return context.DeadlineExceeded }

// appendReason adds to the reason what its error does not say.
func (e *AbortedError) appendReason(text string) {
	if e.Reason == "" && e.Err != nil {
		e.Reason = e.Err.Error()
	}
	if !strings.Contains(e.Reason, text) {
		e.Reason += ": " + text
	}
}

// sqlStateCanceled is the SQLSTATE of a statement that was cancelled, as by the end of its context.
const sqlStateCanceled = "57014"

// addContextCause adds that the transaction has used up its time, if that is what its function has
// met.
func (e *AbortedError) addContextCause(ctxErr error) {
	e.addLockLoss(ctxErr)
	timeout, ok := errors.AsType[*txTimeoutError](ctxErr)
	if !ok {
		return
	}
	isLate := errors.Is(e.Err, context.DeadlineExceeded) || e.SQLState == sqlStateCanceled
	switch {
	case timeout.isDefault && (isLate || errors.Is(e.Err, context.Canceled)):
		e.appendReason(timeout.Error())
		e.Cause, e.Err = txn.CauseExpired, errors.Join(e.Err, timeout)
	case isLate:
		e.appendReason(timeout.Error())
	}
}

// addLockLoss adds cause if that is the loss of a lock. The transaction itself may have met only
// the end of its context, its time or its session.
func (e *AbortedError) addLockLoss(cause error) {
	if errors.Is(cause, ErrLockLost) && !errors.Is(e.Err, ErrLockLost) {
		e.appendReason(cause.Error())
		e.Err, e.Retryable = errors.Join(e.Err, cause), false
	}
}
