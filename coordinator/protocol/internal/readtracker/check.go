package readtracker

import (
	"cmp"

	"github.com/gavel-tx/gavel/txn"
)

// pendingCheck is a Check that has no reply yet.
type pendingCheck struct {
	req   ReqID
	token moment
	// A strict read must show every decision before strictFrom. If commits were paused for the
	// read, strictFrom is hold.cutoff; otherwise it equals token.
	isStrict   bool
	strictFrom moment
	// The snapshots are older than receivedAt.
	receivedAt moment
	snapshots  []snapshot
	deadline   Instant
	// blocker is the transaction that the check waits for, last seen at blockerProgress.
	blocker         txn.ID
	blockerProgress progress
}

type snapshot struct {
	txn.Snapshot

	rm RM
}

// progress changes whenever a transaction advances in a way that matters to readers.
type progress struct {
	phase         Phase
	state         txn.State
	endedBranches int
}

func progressOf(t Transaction) progress {
	p := progress{phase: t.Phase, state: t.State}
	for _, b := range t.Branches {
		if b.State != txn.BranchEnlisted && b.State != txn.BranchPrepared {
			p.endedBranches++
		}
	}
	return p
}

// Check asks whether snapshots are mutually consistent, and retains c until the reply. The deadline
// is the caller's, or zero for none. If Check returns an error, no Reply follows.
func (r *Tracker) Check(env Env, req ReqID, c txn.ReadCheck, deadline Instant) error {
	token, strictFrom, err := r.parseToken(env, c.Token)
	if err != nil {
		return err
	}
	r.hold.returnToken(token)
	r.isDirty = true
	p := &pendingCheck{req: req, token: token, isStrict: c.Strict, strictFrom: strictFrom,
		receivedAt: r.nextMoment(), deadline: replyDeadline(env.Now, deadline)}
	for _, s := range c.Snapshots {
		res, err := env.Resource("snapshots", s.Resource)
		if err != nil {
			return err
		}
		if err := validateSnapshotServer(s, res); err != nil {
			return err
		}
		switch h := r.histories[res.RM]; {
		case !h.isComplete(res) || token < h.completeSince:
			return expiredError("%q has failed over since it was taken", s.Resource)
		case token < h.expiredAt:
			return expiredError("another log may have worked at %q since it was taken", s.Resource)
		}
		p.snapshots = append(p.snapshots, snapshot{s, res.RM})
	}
	if n := len(r.checks); n >= MaxWaiting {
		return txn.Refusef(txn.ReasonOverloaded, "", "%d reads wait for transactions, and that is "+
			"the limit", n)
	}
	r.checks = append(r.checks, p)
	return nil
}

func validateSnapshotServer(s txn.Snapshot, res Resource) error {
	refuse := func(reason txn.Reason, format string, args ...any) error {
		return txn.Refusef(reason, "snapshots", format, args...).At(s.Resource)
	}
	switch {
	case s.Identity != res.Identity:
		return refuse(txn.ReasonInvalid, "the snapshot of %q is of database %s, and %s is "+
			"registered under this name", s.Resource, s.Identity, res.Identity)
	case s.Timeline < res.Timeline:
		return refuse(txn.ReasonNotReady, "the snapshot of %q is of timeline %d, and the resource "+
			"was seen on %d: an old primary", s.Resource, s.Timeline, res.Timeline)
	case s.Timeline > res.Timeline:
		return refuse(txn.ReasonNotReady, "%q has failed over to timeline %d, and the coordinator "+
			"has yet to see that", s.Resource, s.Timeline)
	}
	return nil
}

// tryAnswerCheck replies to c if possible, and reports whether it replied. It skips the comparison
// until the blocker advances; otherwise many waiting readers would slow down all writers.
func (r *Tracker) tryAnswerCheck(env Env, c *pendingCheck) bool {
	canWait := env.Now < c.deadline
	if canWait && !c.blocker.IsZero() &&
		progressOf(r.describe(env, c.blocker)) == c.blockerProgress {
		r.armTimer(c.deadline)
		return false
	}
	switch v := r.compareSnapshots(env, c); {
	case v.isExpired:
		r.reply(Reply{Req: c.req, Err: expiredError("the token is from before a transaction " +
			"whose changes the snapshots may show or not")})
	case !v.blocker.IsZero() && canWait:
		c.blocker, c.blockerProgress = v.blocker, progressOf(r.describe(env, v.blocker))
		r.armTimer(c.deadline)
		return false
	case !v.blocker.IsZero():
		name, t := c.snapshots[v.blockedAt].Resource, r.describe(env, v.blocker)
		r.reply(Reply{Req: c.req, Err: cmp.Or[error](
			awaitedDelegateError("snapshots", v.blocker, t),
			txn.Refusef(txn.ReasonNotReady, "snapshots", "transaction %s has not been finished "+
				"at %q in time (%s)", v.blocker, name, t.State).At(name))})
	default:
		r.reply(Reply{Req: c.req, Stale: c.resourceNames(v.stale), NeedsProof: v.stale == 0})
	}
	return true
}

// awaitedDelegateError returns a refusal that names the delegate whose decision t waits for, or
// nil. The caller may not use that resource at all.
func awaitedDelegateError(field string, id txn.ID, t Transaction) error {
	for _, b := range t.Branches {
		if b.Decides && t.Phase == Delegated && !isOnePhase(t) {
			return txn.Refusef(txn.ReasonNotReady, field, "transaction %s has not been decided "+
				"by its delegate %q in time (%s)", id, b.Resource, t.State).At(b.Resource)
		}
	}
	return nil
}

func (c *pendingCheck) resourceNames(mask uint64) (names []string) {
	for i, s := range c.snapshots {
		if mask>>i&1 == 1 {
			names = append(names, s.Resource)
		}
	}
	return names
}
