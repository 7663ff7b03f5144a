package witness

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// member is a resource of a [Group].
type member struct {
	name    string
	witness participant.Witness
	// isPaused is guarded by the mutex of the group.
	isPaused bool
	// sem allows one call at a time, and guards isFailing, isAbsent and finalFences.
	sem chan struct{}
	// isFailing is set once a failure is logged. isAbsent is set while the table is missing.
	isFailing, isAbsent bool
	// finalFences holds the replaced logs that the member has fenced since its last error.
	finalFences map[txn.LogID]storedFinalFence

	mu sync.Mutex
	// stored is the last fence that the witness acknowledged. Only the holder of sem writes it, and
	// that holder may read it without mu.
	stored txn.Fence
	// identity identifies the database that sent the last response.
	identity txn.Identity
	// first is the fence of the current epoch's first Hello.
	first txn.Fence
	// objection is the witness's rejection of the current epoch. It may arrive after its round.
	objection error
	// isSlow is set if the member exceeded stragglerTimeout, and has not responded since.
	isSlow bool
}

// response is the result of one call to a member.
type response struct {
	member *member
	participant.Witnessed
	err error
}

// beginHello records the first fence of an epoch, and returns the member's objection to the epoch.
func (m *member) beginHello(f txn.Fence) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !isSameEpoch(m.first, f) {
		m.first, m.objection = f, nil
	}
	return m.objection
}

func isSameEpoch(a, b txn.Fence) bool { return a.Log == b.Log && a.Epoch == b.Epoch }

// checkFence reads the witness, and returns an objection if the witness is ahead of f.
func (m *member) checkFence(ctx context.Context, f txn.Fence) (participant.Witnessed, error) {
	seen, err := m.witness.ReadWitness(ctx, f.Log)
	if err == nil {
		err = compareFences(seen.Fence, f)
	}
	return seen, err
}

// updateMember stores f at a member. If the member missed the start of the epoch, it is sent the
// epoch's first fence beforehand, because an outdated log may since have grown past the original.
func (g *Group) updateMember(
	ctx context.Context, m *member, f txn.Fence,
) (participant.Witnessed, error) {
	m.mu.Lock()
	first := m.first
	m.mu.Unlock()
	if isSameEpoch(first, f) && first != f && !isSameEpoch(m.stored, f) {
		if seen, err := g.storeFence(ctx, m, first); err != nil {
			return seen, err
		}
	}
	if m.stored == f {
		// If the log is idle, skip the write unless the witness's database has lost the row.
		if seen, err := m.witness.ReadWitness(ctx, f.Log); err != nil || seen.Fence == f {
			return seen, err
		}
	}
	return g.storeFence(ctx, m, f)
}

// storeFence stores f at a member, or returns and remembers its objection.
func (g *Group) storeFence(
	ctx context.Context, m *member, f txn.Fence,
) (participant.Witnessed, error) {
	seen, err := m.witness.RaiseWitness(ctx, f)
	if err != nil {
		return seen, err
	}
	err = compareFences(seen.Fence, f)
	if err != nil && seen.Fence.Epoch == f.Epoch && g.hasAlias(m, seen.Identity, f) {
		err = nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil {
		m.stored = f
		return seen, nil
	}
	if !isSameEpoch(m.stored, f) && errors.Is(err, participant.ErrRegression) {
		// This process did not write that position, so an earlier owner used the same epoch number.
		err = fmt.Errorf("%w: %w", participant.ErrSetBack, err)
	}
	if isSameEpoch(m.first, f) {
		m.objection = m.wrapError(err)
	}
	return seen, err
}

// hasAlias reports whether another member uses the same database, and has stored the epoch of f.
// That member's call may have overtaken m's call with a later position.
func (g *Group) hasAlias(m *member, identity txn.Identity, f txn.Fence) bool {
	for _, other := range g.listMembers() {
		other.mu.Lock()
		isAlias := other != m && other.identity == identity && isSameEpoch(other.stored, f)
		other.mu.Unlock()
		if isAlias {
			return true
		}
	}
	return false
}

func (m *member) wrapError(err error) error {
	return fmt.Errorf("witness at resource %s: %w", m.name, err)
}
