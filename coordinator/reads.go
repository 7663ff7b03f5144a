package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// readTimeout limits read requests whose caller has no deadline. The state machine replies sooner,
// unless a remote log is unreachable.
const readTimeout = 10 * time.Second

var errReadTimeout = errors.New("the log does not answer")

// StartRead returns the token for a consistent read across several databases. Call it before
// opening the first snapshot, then call [Coordinator.CheckRead]. Nothing is written. A rejected
// request returns a *txn.Refusal. Any other error wraps txn.ErrUnknown, and is safe to retry.
func (c *Coordinator) StartRead(ctx context.Context, r txn.ReadStart) (token string, err error) {
	if err := validateResources("resources", r.Resources); err != nil {
		return "", err
	}
	if err := c.checkConfigured(ctx, r.Resources); err != nil {
		return "", err
	}
	r.Resources = slices.Clone(r.Resources)
	read, err := c.requestRead(ctx, protocol.StartRead{Request: r, Until: c.deadlineOf(ctx)})
	return read.Token, err
}

// CheckRead returns the resources whose snapshots lack a transaction that another snapshot shows.
// An empty result means that the snapshots are consistent. Otherwise the missing commits have been
// applied on return: reopen those snapshots, and call CheckRead again with all snapshots. A call
// without snapshots releases an abandoned read.
//
// For errors, see [Coordinator.StartRead]. After READ_EXPIRED, start the read again.
func (c *Coordinator) CheckRead(ctx context.Context, r txn.ReadCheck) (behind []string, err error) {
	names := make([]string, len(r.Snapshots))
	r.Snapshots = slices.Clone(r.Snapshots)
	for i := range r.Snapshots {
		s := &r.Snapshots[i]
		if err := validateSnapshot(*s); err != nil {
			return nil, err
		}
		s.Running, names[i] = slices.Clone(s.Running), s.Resource
	}
	if len(names) > 0 {
		if err := validateResources("snapshots", names); err != nil {
			return nil, err
		}
	}
	if err := c.checkConfigured(ctx, names); err != nil {
		return nil, err
	}
	read, err := c.requestRead(ctx, protocol.CheckRead{Request: r, Until: c.deadlineOf(ctx)})
	return read.Behind, err
}

func (c *Coordinator) requestRead(ctx context.Context, e protocol.Event) (protocol.Read, error) {
	rep, err := c.requestWithProof(ctx, e)
	if err != nil {
		return protocol.Read{}, err
	}
	return *rep.Read, nil
}

// requestWithProof sends a request whose reply may wait until log ownership is confirmed.
func (c *Coordinator) requestWithProof(
	ctx context.Context, e protocol.Event,
) (protocol.Reply, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, readTimeout, errReadTimeout)
	defer cancel()
	rep, err := c.request(ctx, e)
	if errors.Is(err, errReadTimeout) {
		return rep, txn.Refusef(txn.ReasonLogUnreachable, "", "the log does not confirm that "+
			"this coordinator owns it")
	}
	return rep, err
}

// validateResources rejects a list that is empty, is too long, or contains duplicates.
func validateResources(field string, names []string) error {
	if n := len(names); n == 0 || n > txn.MaxReadResources {
		return txn.Refusef(txn.ReasonInvalid, field, "must name 1 to %d resources (got %d)",
			txn.MaxReadResources, n)
	}
	for i, name := range names {
		if slices.Contains(names[:i], name) {
			return txn.Refusef(txn.ReasonInvalid, field, "must name each resource once (got %.80q "+
				"twice)", name)
		}
	}
	return nil
}

// validateSnapshot rejects a malformed snapshot. It runs in the caller's goroutine.
func validateSnapshot(s txn.Snapshot) error {
	refuse := func(format string, args ...any) error {
		return txn.Refusef(txn.ReasonInvalid, "snapshots", "that of %.80q %s", s.Resource,
			fmt.Sprintf(format, args...))
	}
	switch n := len(s.Running); {
	case s.Min == 0 || s.Max < s.Min:
		return refuse("must have a min of at least 1, and a max of at least min (got %d and %d)",
			s.Min, s.Max)
	case n > txn.MaxRunning:
		return refuse("must have at most %d running transactions (got %d)", txn.MaxRunning, n)
	case n > 0 && (s.Running[0] < s.Min || s.Running[n-1] >= s.Max):
		return refuse("must have running transactions between min and max")
	}
	for i := 1; i < len(s.Running); i++ {
		if s.Running[i-1] >= s.Running[i] {
			return refuse("must have running transactions that ascend (got %d and %d)",
				s.Running[i-1], s.Running[i])
		}
	}
	return nil
}
