// Package callfields defines the fields that propagate a transaction over any RPC protocol. A
// request carries an id and a deadline, and the response carries the votes:
//
//	the id         its 36 characters
//	the deadline   for how many milliseconds the transaction can still commit, at least 1
//	the votes      encoded by txn.AppendVotes
//
// The methods of [Kind] are the code that grpctx, connecttx and httptx share.
package callfields

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// The field names. Protocols with binary metadata, such as gRPC, send the votes in VotesBin. The
// others use Votes64.
const (
	ID       = "gavel-transaction-id"
	Expiry   = "gavel-deadline"
	Votes64  = "gavel-votes"
	VotesBin = "gavel-votes-bin"
)

// maxRemaining caps a caller's deadline to prevent overflow. No coordinator allows such a timeout.
const maxRemaining = 1000 * time.Hour

// Transaction holds the transaction fields of a request.
type Transaction struct {
	ID txn.ID
	// Remaining is zero if the request does not state it.
	Remaining time.Duration
}

// Deadline formats remaining in milliseconds. It returns "" if remaining is not positive.
func Deadline(remaining time.Duration) string {
	if remaining <= 0 {
		return ""
	}
	return strconv.FormatInt(int64(max(remaining/time.Millisecond, 1)), 10)
}

// Parse reads the values of both fields of a request. If a field occurs several times, all values
// must be equal. Without an id it returns nil. After an error the call must not be served.
func Parse(ids, deadlines []string) (*Transaction, error) {
	id, err := uniqueValue(ids)
	if err != nil {
		return nil, fmt.Errorf("the transaction's id: %w", err)
	}
	if len(ids) == 0 {
		return nil, nil
	}
	t := &Transaction{}
	if t.ID, err = txn.ParseID(id); err != nil {
		return nil, err
	}
	deadline, err := uniqueValue(deadlines)
	if err == nil && len(deadlines) > 0 {
		t.Remaining, err = parseRemaining(deadline)
	}
	if err != nil {
		return nil, fmt.Errorf("the transaction's deadline: %w", err)
	}
	return t, nil
}

func uniqueValue(values []string) (string, error) {
	if len(values) == 0 {
		return "", nil
	}
	if slices.ContainsFunc(values, func(v string) bool { return v != values[0] }) {
		return "", fmt.Errorf("the request has %d different values; do not copy the fields of "+
			"another request", len(values))
	}
	return values[0], nil
}

var errInvalidDeadline = errors.New("not a number of milliseconds from 1 on")

func parseRemaining(text string) (time.Duration, error) {
	ms, err := strconv.ParseUint(text, 10, 63)
	if err != nil || ms == 0 {
		return 0, fmt.Errorf("%.32q is %w", text, errInvalidDeadline)
	}
	return time.Duration(min(ms, uint64(maxRemaining/time.Millisecond))) * time.Millisecond, nil
}
