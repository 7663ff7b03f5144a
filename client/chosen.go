package client

import (
	"context"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// The operator can choose a PostgreSQL database as the delegate. A branch that writes there commits
// by the grant of grant.go, because its server may have no slots. docs/internals/clients.md has the
// rules, which all clients share.

// chosenBranch is implemented by PostgreSQL branches.
type chosenBranch interface {
	OwnedBranch
	identityChecker
	// CheckDelegate replaces Prepare, and runs queued statements and deferred triggers. After
	// StandingPrepared the branch is still open. If it is read-only, it cannot call DecideGranted.
	// After any other Ending the branch is rolled back and released.
	CheckDelegate(ctx context.Context) (e Ending, isReadOnly bool)
	// DecideGranted is DelegateBranch.Decide after CheckDelegate.
	DecideGranted(ctx context.Context, id txn.ID, at txn.Evidence, decision []byte) Ending
	// IsReader reports whether the database confirms that an open branch has written nothing.
	IsReader(ctx context.Context) bool
	// SetWhyPrepared precedes Prepare. The text becomes part of the error if PREPARE is refused.
	SetWhyPrepared(why string)
}

// isChosen reports whether the operator has chosen the resource of b as a PostgreSQL delegate.
func isChosen(b txn.Enlisted) bool { return b.ShouldDelegate && b.Kind == "postgres" }

// chooseDelegate returns the writer that commits by a grant, or nil. It gives each other chosen
// branch the reason why it is prepared.
func (t *transaction) chooseDelegate(begun txn.Begun, writers []*voter) *voter {
	d := t.findOrdinaryWriter(writers)
	other := delegateResource(begun)
	if d != nil {
		other = d.resource
	}
	var chosen *voter
	for _, v := range writers {
		if v.isChosen && t.explainPrepare(v, other) == "" &&
			(chosen == nil || v.resource < chosen.resource) {
			chosen = v
		}
	}
	if chosen != nil {
		d, other, chosen.isDelegate = chosen, chosen.resource, true
	}
	for _, v := range writers {
		if v.isChosen && v.resource != other {
			v.setWhyPrepared(t.explainPrepare(v, other))
		}
	}
	return d
}

// explainPrepare returns why a chosen branch must be prepared, or "". other is the resource of the
// transaction's delegate, if it has one.
func (t *transaction) explainPrepare(v *voter, other string) string {
	switch {
	case other != "":
		return other + " is the transaction's delegate"
	case t.settings.isValidated():
		return "the transaction is globally serializable"
	case t.settings.plan == txn.PlanClassic:
		return "the transaction has PlanClassic"
	case t.groupSize.Load() > 0:
		return "it belongs to a group"
	case v.isPreparedReader:
		return "it only read, under a named lock or global isolation"
	}
	return ""
}

func (v *voter) setWhyPrepared(cause string) {
	if v.isChosen {
		v.branch.(chosenBranch).SetWhyPrepared(fmt.Sprintf("%s is the delegate, but this "+
			"transaction must prepare it, because %s", v.resource, cause))
	}
}

// checkChosen runs in parallel with the PREPARE of the other branches. It clears isDelegate if the
// branch cannot store a marker.
func (v *voter) checkChosen(ctx context.Context) {
	b := v.branch.(chosenBranch)
	b.Own(v.owner)
	e, isReadOnly := b.CheckDelegate(ctx)
	if e.Standing != txn.StandingPrepared {
		v.setVote(txn.VoteNo, e)
	}
	v.isDelegate = !isReadOnly
}

// commitChosen commits the delegate with its marker. If ctx ends, the connection is closed.
func (v *voter) commitChosen(ctx context.Context, id txn.ID, g *txn.Grant) {
	b := v.branch.(chosenBranch)
	ctx, endSpan := v.startSpan(ctx, SpanCommit)
	e := b.DecideGranted(ctx, id, g.At, txn.AppendDecision(nil, g.Votes))
	endSpan(e)
	if b.IsAtWrongDatabase() {
		v.cause = txn.CauseIdentity
	}
	v.setDelegateVote(e)
}

// commitWithoutDelegate ends a transaction whose chosen branch d is READ ONLY. The other branches
// have voted. A statement such as SET counts as a write, so d may still be a reader.
func (t *transaction) commitWithoutDelegate(
	ctx, callCtx context.Context, id txn.ID, d *voter, voters []*voter,
) error {
	others := slices.DeleteFunc(slices.Clone(voters), func(v *voter) bool {
		return v == d || v.isPreparedReader
	})
	mustPrepareReader := t.settings.global.hasBarriers() && t.hasWriter(others)
	if !mustPrepareReader && d.branch.(chosenBranch).IsReader(callCtx) {
		d.review = Review{Finding: FoundReader, EndsLast: true}
		t.keepReadersOpen(ctx, voters)
	}
	d.setWhyPrepared("it is read-only, and cannot store the marker")
	d.castVote(callCtx, id)
	return t.reportVotes(ctx, id, voters, findNoVoter(voters))
}
