package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"slices"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Lost is a prepared transaction whose log is unavailable, as reconstructed from its resources.
type Lost struct {
	ID       txn.ID
	Branches []LostBranch
	Proofs   []LostProof
}

// LostBranch is a prepared branch of a [Lost].
type LostBranch struct {
	Resource string
	participant.Listed
}

// LostProof is a resource's proof of the outcome of a [Lost].
type LostProof struct {
	Resource string
	participant.Proof
}

// Outcome derives the transaction's outcome from its proofs. The outcome is unknown in three cases:
//   - There is no proof. Abort is not presumed, because the client may have seen a commit.
//   - The proofs conflict, because an operator finished one branch differently from the others.
//   - A branch was rolled back, but another branch is unaccounted for and may have committed.
func (l Lost) Outcome() txn.Outcome {
	var committed, rolledBack bool
	for _, p := range l.Proofs {
		committed, rolledBack = committed || p.Committed, rolledBack || !p.Committed
	}
	switch {
	case committed && !rolledBack:
		return txn.OutcomeCommitted
	case rolledBack && !committed && l.coversAllBranches():
		return txn.OutcomeRolledBack
	}
	return txn.OutcomeUnknown
}

// coversAllBranches reports whether every branch up to the highest known branch number is accounted
// for. A marker accounts for all branches.
func (l Lost) coversAllBranches() bool {
	var known, last uint64
	markKnown := func(no txn.BranchNo) { known, last = known|1<<(no-1), max(last, uint64(no)) }
	for _, b := range l.Branches {
		markKnown(b.Name.Branch)
	}
	for _, p := range l.Proofs {
		if p.Branch == 0 {
			return true
		}
		markKnown(p.Branch)
	}
	return bits.OnesCount64(known) == int(last)
}

// Remains lists the prepared transactions and the coordinators that were found at resources.
type Remains struct {
	// Lost is ordered by log and sequence number.
	Lost []Lost
	// Working lists the coordinators that use a resource, or have used it recently.
	Working []Working
}

// Working is a coordinator that uses a resource.
type Working struct {
	Resource string
	participant.Coordinator
}

// listWithoutLog lists prepared branches with the zero fence.
func listWithoutLog(ctx context.Context, r Resource) (participant.Listing, error) {
	l, err := r.Manager.List(ctx, txn.Fence{})
	if err != nil {
		return l, fmt.Errorf("resource %s: list: %w", r.Name, err)
	}
	return l, nil
}

// FindWorking lists the coordinators known to the resources. If some resources fail, the error
// names them, and the results of the other resources are still returned.
func FindWorking(ctx context.Context, resources []Resource) ([]Working, error) {
	var found Remains
	var errs []error
	for _, r := range resources {
		l, err := listWithoutLog(ctx, r)
		errs = append(errs, err)
		found.addCoordinators(r.Name, l)
	}
	return found.Working, errors.Join(errs...)
}

func (f *Remains) addCoordinators(resource string, l participant.Listing) {
	for _, c := range l.Coordinators {
		f.Working = append(f.Working, Working{resource, c})
	}
}

// FindLost lists the transactions of any log that have prepared branches at the resources, with all
// available proofs of their outcomes. It changes nothing. It fails if any resource does not
// respond, because that resource may hold a proof.
func FindLost(
	ctx context.Context, resources []Resource, progress func(done, total int),
) (found Remains, err error) {
	byID := map[txn.ID]*Lost{}
	for i, r := range resources {
		l, err := listWithoutLog(ctx, r)
		if err != nil {
			return Remains{}, err
		}
		found.addCoordinators(r.Name, l)
		for _, b := range l.Branches {
			id := b.Name.ID()
			if byID[id] == nil {
				byID[id] = &Lost{ID: id}
			}
			byID[id].Branches = append(byID[id].Branches, LostBranch{r.Name, b})
		}
		progress(i+1, 2*len(resources))
	}
	ids := slices.SortedFunc(maps.Keys(byID), func(a, b txn.ID) int {
		return cmp.Or(cmp.Compare(a.Log(), b.Log()), cmp.Compare(a.Seq(), b.Seq()))
	})
	for i, r := range resources {
		if err := collectProofs(ctx, r, ids, byID); err != nil {
			return Remains{}, err
		}
		progress(len(resources)+i+1, 2*len(resources))
	}
	for _, id := range ids {
		found.Lost = append(found.Lost, *byID[id])
	}
	return found, nil
}

// collectProofs adds a resource's proofs to byID, if the resource supports proofs.
func collectProofs(ctx context.Context, r Resource, ids []txn.ID, byID map[txn.ID]*Lost) error {
	p, ok := r.Manager.(participant.Prover)
	if !ok {
		return nil
	}
	for batch := range slices.Chunk(ids, participant.MaxBatch) {
		proofs, err := p.Prove(ctx, batch)
		if errors.Is(err, errors.ErrUnsupported) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("resource %s: look for proofs: %w", r.Name, err)
		}
		for _, proof := range proofs {
			if l := byID[proof.ID]; l != nil {
				l.Proofs = append(l.Proofs, LostProof{r.Name, proof})
			}
		}
	}
	return nil
}
