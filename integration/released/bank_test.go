//go:build integration || soak

package released

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// bank is a resource in memory, with proofs of how branches ended. It writes down what it is asked
// to do.
type bank struct {
	name     string
	identity txn.Identity
	// isAccepted means that an operator accepts this identity in place of the identity in the log.
	isAccepted bool

	mu sync.Mutex
	// standing is where branches stand, and votes what the marker of a transaction holds.
	standing map[txn.Name]txn.Standing
	votes    map[txn.ID][]txn.BranchVote
	done     []string
}

var (
	_ participant.Describer = (*bank)(nil)
	_ participant.OnePhaser = (*bank)(nil)
	_ participant.Delegate  = (*bank)(nil)
)

func (b *bank) position() txn.Position { return txn.Position{Timeline: 1, LSN: 1 << 20} }

func (b *bank) Describe(context.Context) (participant.Description, error) {
	return participant.Description{Kind: "bank", Version: "1", Identity: b.identity,
		Position: b.position(), Limit: 100, Evidence: true, OnePhase: true, Delegate: true}, nil
}

func (b *bank) Prepare(
	_ context.Context, _ txn.Fence, all []participant.Branch,
) ([]participant.Vote, error) {
	return make([]participant.Vote, len(all)), nil
}

func (b *bank) Commit(
	_ context.Context, _ txn.Fence, all []participant.Branch,
) ([]participant.Finding, error) {
	return b.finish("commit", txn.StandingCommitted, all), nil
}

func (b *bank) Rollback(
	_ context.Context, _ txn.Fence, all []participant.Branch,
) ([]participant.Finding, error) {
	return b.finish("roll back", txn.StandingRolledBack, all), nil
}

func (b *bank) Inquire(
	_ context.Context, _ txn.Fence, all []participant.Branch,
) ([]participant.Finding, error) {
	return b.finish("inquire", txn.StandingUnknown, all), nil
}

func (b *bank) CommitOnePhase(
	_ context.Context, _ txn.Fence, all []participant.Branch,
) ([]participant.Finding, error) {
	return b.finish("commit in one phase", txn.StandingCommitted, all), nil
}

func (b *bank) Decide(
	_ context.Context, _ txn.Fence, all []participant.Branch,
) ([]participant.Finding, error) {
	found := b.finish("decide", txn.StandingUnknown, all)
	for i, x := range all {
		found[i].Votes = b.votes[x.Name.ID()]
	}
	return found, nil
}

// prepare is what an application does. It returns the vote.
func (b *bank) prepare(name txn.Name) txn.BranchVote {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.standing[name] = txn.StandingPrepared
	return txn.BranchVote{Branch: name.Branch, Vote: txn.VoteYes,
		Evidence: txn.Evidence{Identity: b.identity, Position: b.position(), XID: 1}}
}

func (b *bank) RemoveMarkers(context.Context, txn.Fence, []txn.ID) error { return nil }

// finish ends prepared branches, or only looks if end is unknown. What it ends is written down,
// with the evidence of a vote.
func (b *bank) finish(
	call string, end txn.Standing, all []participant.Branch,
) []participant.Finding {
	b.mu.Lock()
	defer b.mu.Unlock()
	var found []participant.Finding
	for _, x := range all {
		now, ok := b.standing[x.Name]
		if !ok {
			now = txn.StandingGone
		}
		if now == txn.StandingPrepared && end != txn.StandingUnknown {
			now = end
			b.standing[x.Name] = end
		}
		found = append(found, participant.Finding{Standing: now,
			Evidence: txn.Evidence{Identity: b.identity, Position: b.position()}})
		if end == txn.StandingUnknown {
			continue
		}
		line := fmt.Sprintf("%s: %s %s = %s", b.name, call, x.Name, now)
		if e := x.Evidence; e.XID != 0 {
			line += fmt.Sprintf(", voted at %s %d.%d as %d", e.Identity, e.Timeline, e.LSN, e.XID)
		}
		b.done = append(b.done, line+"\n")
	}
	return found
}

func (b *bank) List(context.Context, txn.Fence) (participant.Listing, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	l := participant.Listing{Identity: b.identity, Position: b.position(), Limit: 100}
	for name, standing := range b.standing {
		if standing == txn.StandingPrepared {
			l.Branches = append(l.Branches, participant.Listed{Name: name, Ours: true})
		}
	}
	l.Used = len(l.Branches)
	return l, nil
}

// told is what was asked, in an order that depends on nothing but that.
func (b *bank) told() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := slices.Clone(b.done)
	slices.Sort(all)
	return slices.Compact(all)
}
