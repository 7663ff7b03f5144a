package txn

import (
	"errors"
	"slices"
	"strings"
	"time"
)

// MaxListLimit is the maximum number of transactions in one page.
const MaxListLimit = 1000

// DefaultListLimit is the page size if the caller sets no limit.
const DefaultListLimit = 100

// ErrUnknown is wrapped by every error that leaves a transaction's outcome unknown. The transaction
// may have committed or rolled back, so ask again before you act. After any other error from
// Commit, the request changed nothing.
var ErrUnknown = errors.New("txn: outcome unknown")

// ListRequest selects transactions, in the order of their ids. The zero ListRequest selects the
// first DefaultListLimit.
type ListRequest struct {
	// States selects transactions in one of these states. Defaults to all.
	States []State
	// OlderThan selects running transactions of at least this age, or finished transactions that
	// took at least this long. Defaults to all ages.
	OlderThan time.Duration
	// Resource selects transactions with a branch at this resource. Defaults to all resources.
	Resource string
	// Label selects transactions whose label contains this text. Defaults to all labels.
	Label string
	// Finished selects recently finished transactions, newest first, instead of running
	// transactions. The coordinator keeps them in memory; see coordinator.Coordinator.Details.
	Finished bool
	// After is the last transaction of the previous page. Defaults to the start of the list.
	After ID
	// Limit is the maximum number of transactions in the response. Defaults to DefaultListLimit; at
	// most MaxListLimit.
	Limit int
}

// All reports whether r selects transactions of every state, age, resource and label.
func (r ListRequest) All() bool {
	return len(r.States) == 0 && r.OlderThan == 0 && r.Resource == "" && r.Label == ""
}

// Selects reports whether the state, age, resource and label of a transaction are selected.
func (r ListRequest) Selects(t Result) bool {
	at := func(b BranchStatus) bool { return b.Resource == r.Resource }
	return (len(r.States) == 0 || slices.Contains(r.States, t.State)) && t.Age >= r.OlderThan &&
		(r.Resource == "" || slices.ContainsFunc(t.Branches, at)) &&
		strings.Contains(t.Label, r.Label)
}
