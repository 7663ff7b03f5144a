package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// These errors name the expired limit and the option that sets it. The errors of the driver, the
// database and the context report only that something timed out.

// txTimeoutError is the context's cause when [Timeout] expires. It wraps context.DeadlineExceeded.
type txTimeoutError struct {
	limit time.Duration
	// isPart is true if the limit came from the calling process.
	isPart bool
	// isDefault is true if the context had no deadline, and was cancelled.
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

// outcomeTimeoutError is the context's cause when [AskFor] expires.
type outcomeTimeoutError struct{ limit time.Duration }

func (e *outcomeTimeoutError) Error() string {
	return fmt.Sprintf("no answer within %v, its client.AskFor", e.limit)
}

func (e *outcomeTimeoutError) Unwrap() error { return context.DeadlineExceeded }

// appendReason appends text to the reason, unless the reason already contains it.
func (e *AbortedError) appendReason(text string) {
	if e.Reason == "" && e.Err != nil {
		e.Reason = e.Err.Error()
	}
	if !strings.Contains(e.Reason, text) {
		e.Reason += ": " + text
	}
}

// sqlStateCanceled is the SQLSTATE of a cancelled statement.
const sqlStateCanceled = "57014"

// addContextCause adds a lost lock, or the transaction's timeout if it caused the function's error.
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

// addLockLoss adds cause if it wraps ErrLockLost. The transaction's own error may show only a
// cancelled context, a timeout or a lost session.
func (e *AbortedError) addLockLoss(cause error) {
	if errors.Is(cause, ErrLockLost) && !errors.Is(e.Err, ErrLockLost) {
		e.appendReason(cause.Error())
		e.Err, e.Retryable = errors.Join(e.Err, cause), false
	}
}
