package owners

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// fence is what a participant, or a witness, remembers of each log: the highest epoch, and the
// highest position. The rule is that of package internal/base/fence.
type fence struct {
	mu   sync.Mutex
	seen map[txn.LogID]txn.Fence
}

func (s *fence) admit(f txn.Fence, hello bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	seen := s.seen[f.Log]
	switch {
	case f.Epoch < seen.Epoch:
		return participant.ErrFenced
	case f.Epoch > seen.Epoch && f.LSN < seen.LSN:
		return participant.ErrSetBack
	case hello && f.LSN < seen.LSN:
		return participant.ErrRegression
	}
	if s.seen == nil {
		s.seen = map[txn.LogID]txn.Fence{}
	}
	s.seen[f.Log] = txn.Fence{Log: f.Log, Epoch: f.Epoch, LSN: max(f.LSN, seen.LSN)}
	return nil
}

// Hello implements participant.Greeter.
func (s *fence) Hello(_ context.Context, f txn.Fence) error { return s.admit(f, true) }

func (s *fence) last() txn.Fence { return s.lastOf(logID) }

func (s *fence) lastOf(log txn.LogID) txn.Fence {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.seen[log]
}

// bank is a participant. It outlives every coordinator, and everything that it does is durable.
type bank struct {
	w    *world
	name string
	id   txn.Identity
	// shows: clients can see who has the right to finish branches.
	shows bool
	fence
	// witness is the table gavel.witness. Only worlds with an adoption use it.
	witness fence

	mu       sync.Mutex
	at       uint64
	branches map[txn.Name]*branch
	// order has the names as they were prepared: a listing is the same each time.
	order []txn.Name
	// arrivals counts the sessions that were opened.
	sessions map[bankSession]bool
	arrivals uint64
}

type branch struct {
	xid   uint64
	state txn.Standing
}

func newBank(w *world, no int) *bank {
	return &bank{w: w, name: string(rune('a' + no)), shows: no < 2, at: 100,
		branches: map[txn.Name]*branch{}, sessions: map[bankSession]bool{},
		id: txn.Identity{System: uint64(no + 1), Database: 7}}
}

// prepare is what a client does on its own connection. The right is the one that it received with
// Begin. Here its number is an epoch: each ends the right of those before.
func (b *bank) prepare(n txn.Name, right uint64) txn.BranchVote {
	b.mu.Lock()
	defer b.mu.Unlock()
	x := b.branches[n]
	if x == nil {
		b.at++
		x = &branch{xid: b.at, state: txn.StandingPrepared}
		b.branches[n] = x
		b.order = append(b.order, n)
	}
	v := txn.BranchVote{Branch: n.Branch, Vote: txn.VoteYes, Evidence: b.evidence(x.xid)}
	if right != 0 && uint64(b.lastOf(n.Log).Epoch) == right {
		v.Right = right
	}
	return v
}

// evidence is what a vote carries. The callers hold mu.
func (b *bank) evidence(xid uint64) txn.Evidence {
	return txn.Evidence{Identity: b.id, XID: xid, Position: txn.Position{Timeline: 1, LSN: b.at}}
}

// votes implements Prepare: what is prepared is a Yes, and nothing is known of the rest.
func (b *bank) votes(all []participant.Branch) []participant.Vote {
	b.mu.Lock()
	defer b.mu.Unlock()
	votes := make([]participant.Vote, len(all))
	for i, x := range all {
		if known := b.branches[x.Name]; known != nil && known.state == txn.StandingPrepared {
			votes[i] = participant.Vote{Vote: txn.VoteYes, Evidence: b.evidence(known.xid)}
		} else {
			votes[i].Reason = "not prepared"
		}
	}
	return votes
}

// finish ends prepared branches as end says, or only looks if that is unknown.
func (b *bank) finish(all []participant.Branch, end txn.Standing) []participant.Finding {
	b.mu.Lock()
	defer b.mu.Unlock()
	found := make([]participant.Finding, len(all))
	for i, x := range all {
		known := b.branches[x.Name]
		switch {
		case known == nil:
			found[i] = participant.Finding{Standing: txn.StandingGone, Evidence: b.evidence(0)}
			continue
		case known.state == txn.StandingPrepared && end != txn.StandingUnknown:
			b.at++
			known.state = end
			b.w.say("%s: %d.%d is %s", b.name, x.Name.Seq, x.Name.Branch, end)
		}
		found[i] = participant.Finding{Standing: known.state, Evidence: b.evidence(known.xid)}
	}
	return found
}

// listing has the prepared branches.
func (b *bank) listing() participant.Listing {
	b.mu.Lock()
	defer b.mu.Unlock()
	l := participant.Listing{Identity: b.id, Limit: 1000,
		Position: txn.Position{Timeline: 1, LSN: b.at}}
	for _, n := range b.order {
		if x := b.branches[n]; x.state == txn.StandingPrepared {
			l.Branches = append(l.Branches,
				participant.Listed{Name: n, Ours: true, Evidence: b.evidence(x.xid)})
		}
	}
	l.Used = len(l.Branches)
	return l
}

// state is how a branch stands.
func (b *bank) state(n txn.Name) txn.Standing {
	b.mu.Lock()
	defer b.mu.Unlock()
	if x := b.branches[n]; x != nil {
		return x.state
	}
	return txn.StandingGone
}

// prepared are the branches that still wait for a decision.
func (b *bank) prepared() []txn.Name {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(b.order), func(n txn.Name) bool {
		return b.branches[n].state != txn.StandingPrepared
	})
}

// adapter is the way of one life of a process to a bank. It implements participant.Resource.
type adapter struct {
	l *life
	b *bank
	// known: the bank has admitted a call. Until then each one counts as a Hello, because
	// participant/remote says that first.
	known *atomic.Bool
}

// ask makes a call. What was sent arrives, whether the process lives on or not.
func ask[T any](ctx context.Context, a adapter, f txn.Fence, what string, do func() T) (T, error) {
	return carry(ctx, a.l.w, a.l.toBanks(), fmt.Sprint(a.l.p.name, a.b.name, what),
		func() (res T, err error) {
			if err := a.b.admit(f, what == "hello" || !a.known.Load()); err != nil {
				return res, err
			}
			if !a.known.Swap(true) {
				a.l.w.greeted(f.Epoch)
			}
			a.b.openSession(bankSession{a.l, f.Log})
			return do(), nil
		})
}

// first names a call by its first branch: calls of one kind may run at the same time.
func first(what string, b []participant.Branch) string {
	return fmt.Sprint(what, b[0].Name.Seq, ".", b[0].Name.Branch)
}

func (a adapter) Prepare(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Vote, error) {
	b = slices.Clone(b)
	return ask(ctx, a, f, first("prepare", b), func() []participant.Vote { return a.b.votes(b) })
}

func (a adapter) Commit(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	return a.finish(ctx, f, "commit", b, txn.StandingCommitted)
}

func (a adapter) Rollback(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	return a.finish(ctx, f, "rollback", b, txn.StandingRolledBack)
}

func (a adapter) Inquire(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	return a.finish(ctx, f, "inquire", b, txn.StandingUnknown)
}

func (a adapter) finish(
	ctx context.Context, f txn.Fence, what string, b []participant.Branch, end txn.Standing,
) ([]participant.Finding, error) {
	// The slice belongs to the caller, and the request may arrive when that is gone.
	b = slices.Clone(b)
	return ask(ctx, a, f, first(what, b), func() []participant.Finding {
		return a.b.finish(b, end)
	})
}

func (a adapter) List(ctx context.Context, f txn.Fence) (participant.Listing, error) {
	return ask(ctx, a, f, "list", func() participant.Listing {
		l := a.b.listing()
		if a.b.shows {
			l.Right = uint64(f.Epoch)
		}
		return l
	})
}

// Hello implements participant.Greeter.
func (a adapter) Hello(ctx context.Context, f txn.Fence) error {
	_, err := ask(ctx, a, f, "hello", func() struct{} { return struct{}{} })
	return err
}

// Describe implements participant.Describer.
func (a adapter) Describe(ctx context.Context) (participant.Description, error) {
	return carry(ctx, a.l.w, a.l.toBanks(), fmt.Sprint(a.l.p.name, a.b.name, "describe"),
		func() (participant.Description, error) {
			l := a.b.listing()
			return participant.Description{Kind: "postgres", Identity: l.Identity,
				Position: l.Position, Limit: l.Limit, Evidence: true}, nil
		})
}

var errDown = errors.New("owners: connection refused")
