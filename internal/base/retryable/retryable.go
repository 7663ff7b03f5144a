// Package retryable decides whether a rolled-back transaction may succeed if it runs again. The
// server and the SDK share this rule, and the other clients repeat it.
package retryable

import (
	"errors"
	"strings"

	"github.com/gavel-tx/gavel/txn"
)

// ErrUnreachable is client/remote.ErrUnreachable. Package client cannot import that package.
var ErrUnreachable = errors.New("client/remote: the coordinator does not answer")

// ErrClosed marks the error of a call on a closed connection to the coordinator. A retry is futile.
var ErrClosed = errors.New("client/remote: the client is closed")

// IsCause reports whether the cause of a rollback is transient, whatever its SQLSTATE is.
func IsCause(c txn.Cause) bool {
	switch c {
	case txn.CauseVoteUnknown, txn.CausePresumed, txn.CauseShutdown, txn.CausePrepareLimit,
		txn.CauseOverloaded, txn.CauseClientLost:
		return true
	}
	return false
}

// IsState reports whether a SQLSTATE is transient. Class 40 has serialization failures and
// deadlocks, 55P03 is an unavailable lock, and 53300 means too many connections.
func IsState(code string) bool {
	return len(code) == 5 && strings.HasPrefix(code, "40") || code == "55P03" || code == "53300"
}
