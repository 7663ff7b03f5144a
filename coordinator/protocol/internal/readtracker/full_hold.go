package readtracker

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// fullHold is an operator's request for a hold of all PostgreSQL resources. The operator writes a
// restore point at each server during the hold. A restore point does not say which transactions it
// contains, so Check cannot compare restore points. Instead, Confirm proves that every transaction
// was committed at all databases before the token, or at none before Confirm:
//
//	StartFull ─▶ older work ends ─▶ hold ─▶ all work ends ─▶ token ─▶ restore points ─▶ Confirm
//
//	H1  The token waits until every transaction whose commit is not held has been applied.
//	H2  The token waits until no delegate is running or in doubt. No delegate starts during the
//	    hold, even at another resource, because it could enlist the held databases later.
//	H3  Confirm fails if the hold has ended.
//	H4  Confirm fails if a sweep or an operator's order has bypassed the hold.
//	H5  Both calls fail if a database is missing, has another identity or timeline, or may lack
//	    commits. Confirm also fails if another log may have worked there since the token.
//	H6  Both calls fail if a prepared branch waits for an operator. The other branches of its
//	    transaction may be committed.
//	H7  The reply to Confirm needs the proof of ownership, because a successor ignores the hold.
//
// A one-phase commit writes at one database, so it needs no rule.
//
// The wait for older work is not needed for safety. It keeps a slow transaction from delaying the
// other transactions for MaxHold at each attempt.
type fullHold struct {
	// databases are the operator's view of the resources. Only Resource, Identity and Timeline are
	// used.
	databases   []txn.Snapshot
	requestedAt moment
}

// StartFull requests the token of a full hold, and retains databases. The deadline is the caller's,
// or zero for none. If StartFull returns an error, no Reply follows.
func (r *Tracker) StartFull(env Env, req ReqID, databases []txn.Snapshot, deadline Instant) error {
	if err := r.Start(env, req, txn.ReadStart{}, deadline); err != nil {
		return err
	}
	r.starts[len(r.starts)-1].full = &fullHold{databases, r.nextMoment()}
	return nil
}

// tryQueueFull refuses s or queues it for the next hold. It reports false if s must keep waiting.
func (r *Tracker) tryQueueFull(env Env, s pendingStart) bool {
	resources, err := r.checkDatabases(env, s.full)
	if err != nil {
		r.reply(Reply{Req: s.req, Err: err})
		return true
	}
	r.startRecording(env)
	reader := holdReader{req: s.req, resources: resources, full: s.full}
	switch id := r.findUnfinished(env, reader, s.full.requestedAt); {
	case id.IsZero():
		r.queueForHold(reader)
	case env.Now < s.deadline:
		r.armTimer(s.deadline)
		return false
	default:
		r.reply(Reply{Req: s.req, Err: r.unfinishedError(env, id)})
	}
	return true
}

// checkDatabases applies rules H5 and H6, and returns the resources of the hold.
func (r *Tracker) checkDatabases(env Env, f *fullHold) ([]RM, error) {
	var names []string
	for _, d := range f.databases {
		res, err := env.Resource("snapshots", d.Resource)
		if err == nil {
			err = validateSnapshotServer(d, res)
		}
		if err != nil {
			return nil, err
		}
		names = append(names, d.Resource)
	}
	if err := env.CheckFullHold(names); err != nil {
		return nil, err
	}
	return r.resolveResources(env, names)
}

// findUnfinished returns a transaction that may be committed at only some of the reader's
// databases, or the zero id. It ignores the transactions that became visible at or after a moment.
func (r *Tracker) findUnfinished(env Env, reader holdReader, before moment) txn.ID {
	isPrepared := func(b Branch) bool { return b.State == txn.BranchPrepared && reader.covers(b) }
	for _, e := range r.visible {
		switch t := r.describe(env, e.id); {
		case e.since >= before:
		case t.InPhaseTwo && slices.ContainsFunc(t.Branches, isPrepared): // H1
			return e.id
		case t.Phase == Delegated && !isOnePhase(t) && // H2
			(t.State == txn.StateActive || slices.ContainsFunc(t.Branches, reader.covers)):
			return e.id
		}
	}
	return txn.ID{}
}

// covers reports whether a branch is at a database of a full hold. The branch may belong to a
// resource that has since been renamed.
func (reader holdReader) covers(b Branch) bool {
	return slices.Contains(reader.resources, b.RM) || slices.ContainsFunc(reader.full.databases,
		func(d txn.Snapshot) bool { return d.Identity == b.Evidence.Identity })
}

func isOnePhase(t Transaction) bool {
	return !slices.ContainsFunc(t.Branches, func(b Branch) bool { return !b.Decides })
}

// HoldBypassed records that a branch is being finished without regard to a hold (rule H4).
func (r *Tracker) HoldBypassed(rm RM) {
	if r.hold.resources[rm] {
		r.hold.isBypassed = true
	}
}

// Confirm returns the token of a full hold. The result is nil only if the hold was effective from
// the token until now. The caller must then obtain the proof of ownership (rule H7).
func (r *Tracker) Confirm(env Env, token string) error {
	at, _, err := r.parseToken(env, token)
	if txn.ReasonOf(err) == txn.ReasonReadExpired {
		return brokenHoldError("the hold has ended, or belongs to another coordinator")
	}
	if err != nil {
		return err
	}
	full := r.hold.returnToken(at)
	r.isDirty = true
	if full == nil { // H3
		return brokenHoldError("the hold has ended: its limit is one second")
	}
	if r.hold.isBypassed { // H4
		return brokenHoldError("recovery or an operator has finished a branch during the hold")
	}
	resources, err := r.checkDatabases(env, full)
	for i, rm := range resources {
		if at < r.histories[rm].expiredAt {
			return brokenHoldError("another log may have worked at %q during the hold",
				full.databases[i].Resource)
		}
	}
	return err
}

func brokenHoldError(format string, args ...any) error {
	return txn.Refusef(txn.ReasonReadExpired, "", format, args...)
}
