package readtracker

import (
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/txn"
)

// hold pauses phase two, so readers see no transaction that is committed at only some of their
// resources. Decisions continue, and so do replies to clients that wait only for the decision. Only
// the COMMIT messages are delayed:
//
//	hold ─▶ earlier transactions are finished ─▶ token ─▶ snapshots ─▶ Check
//	  └──▶ the COMMITs of later ones wait ──────────────────────────────▶ sent
//
// A hold ends with the Check of its last reader, or after MaxHold. Readers that arrive meanwhile
// share the next hold, which starts after writers have run for as long as the last hold lasted.
//
// A delegate commits without the coordinator, so the only way to pause it is to delay the reply to
// Begin. A hold first waits up to MaxDrain for the delegates that can already commit, and delays no
// COMMIT during that wait. Check detects slower delegates and one-phase commits.
type hold struct {
	// queue has the readers of the next hold.
	queue     []holdReader
	notBefore Instant

	isActive  bool
	started   Instant
	resources map[RM]bool
	// Readers wait until all transactions decided before cutoff have finished.
	cutoff  moment
	readers []holdReader
	// tokens holds the tokens of readers that have not called Check yet.
	tokens []holdToken
	// isFull: a reader has a fullHold. isBypassed: a branch was finished despite the hold.
	isFull, isBypassed bool
}

type holdToken struct {
	at   moment
	full *fullHold
}

const (
	// MaxHold is the maximum duration of a hold.
	MaxHold = second
	// MaxDrain limits a hold's wait for delegates, which may need a lock of a paused transaction.
	MaxDrain = MaxHold / 10
	// draining is the value of cutoff during the wait for delegates.
	draining = ^moment(0)
)

type holdReader struct {
	req       ReqID
	resources []RM
	// full is nil for a consistent read.
	full *fullHold
}

// HoldsCommit reports whether a transaction's COMMIT messages must wait for the end of the hold.
func (r *Tracker) HoldsCommit(env Env, id txn.ID) bool {
	h := &r.hold
	return h.isActive && r.ensureEntry(id).decidedAt >= h.cutoff &&
		h.hasPreparedBranch(r.describe(env, id))
}

// HoldsBegin reports whether the client of a delegated transaction has to wait for the end of the
// hold before it learns its branches.
func (r *Tracker) HoldsBegin(env Env, id txn.ID) bool {
	return r.hold.isActive && r.hold.hasUndecidedDelegate(r.describe(env, id))
}

func (r *Tracker) queueForHold(reader holdReader) {
	if n := len(r.hold.queue); n >= MaxWaiting {
		r.reply(Reply{Req: reader.req, Err: txn.Refusef(txn.ReasonOverloaded, "",
			"%d reads wait for a hold, and that is the limit", n)})
		return
	}
	r.hold.queue = append(r.hold.queue, reader)
	r.isDirty = true
}

// advanceHold issues tokens, ends the current hold, or begins the next hold.
func (r *Tracker) advanceHold(env Env) (hasEnded bool) {
	h := &r.hold
	// Issue tokens first: the last earlier transaction may have finished just as the hold expired.
	r.issueHoldTokens(env)
	if h.isActive && (env.Now >= h.started+MaxHold || len(h.readers)+len(h.tokens) == 0) {
		r.endHold(env)
		return true
	}
	if !h.isActive && len(h.queue) > 0 && env.Now >= h.notBefore {
		h.begin(env.Now)
		r.issueHoldTokens(env)
	}
	switch {
	case h.cutoff == draining:
		r.armTimer(h.started + MaxDrain)
	case h.isActive:
		r.armTimer(h.started + MaxHold)
	case len(h.queue) > 0:
		r.armTimer(h.notBefore)
	}
	return false
}

func (h *hold) begin(now Instant) {
	*h = hold{isActive: true, started: now, cutoff: draining, readers: h.queue,
		resources: map[RM]bool{}}
	for _, reader := range h.readers {
		h.isFull = h.isFull || reader.full != nil
		for _, rm := range reader.resources {
			h.resources[rm] = true
		}
	}
}

// issueHoldTokens answers the readers of the hold if all earlier transactions are finished.
func (r *Tracker) issueHoldTokens(env Env) {
	h := &r.hold
	if h.cutoff == draining && (env.Now >= h.started+MaxDrain || r.isDrained(env)) {
		h.cutoff = r.nextMoment()
	}
	if len(h.readers) == 0 || h.cutoff == draining || !r.findUnapplied(env).IsZero() {
		return
	}
	h.readers = slices.DeleteFunc(h.readers, func(reader holdReader) bool {
		return r.tryAnswerReader(env, reader)
	})
}

// tryAnswerReader reports false if a full hold must keep waiting.
func (r *Tracker) tryAnswerReader(env Env, reader holdReader) bool {
	if reader.full != nil {
		if _, err := r.checkDatabases(env, reader.full); err != nil {
			r.reply(Reply{Req: reader.req, Err: err})
			return true
		}
		if !r.findUnfinished(env, reader, r.lastMoment+1).IsZero() {
			return false
		}
	}
	at := r.nextMoment()
	r.hold.tokens = append(r.hold.tokens, holdToken{at, reader.full})
	r.reply(Reply{Req: reader.req, Token: formatToken(env, at, r.hold.cutoff)})
	return true
}

func (r *Tracker) isDrained(env Env) bool {
	return !slices.ContainsFunc(r.visible, func(e *entry) bool {
		return e.decidedAt == 0 && r.hold.hasUndecidedDelegate(r.describe(env, e.id))
	})
}

// findUnapplied returns a transaction that was decided before the hold and has yet to be committed
// at one of its resources, or the zero id.
func (r *Tracker) findUnapplied(env Env) txn.ID {
	for _, e := range r.visible {
		if e.decidedAt >= r.hold.cutoff {
			continue
		}
		t := r.describe(env, e.id)
		if t.Phase == Committing && r.hold.hasPreparedBranch(t) {
			return e.id
		}
	}
	return txn.ID{}
}

func (r *Tracker) endHold(env Env) {
	h := &r.hold
	for _, reader := range h.readers {
		id := r.findUnapplied(env)
		if id.IsZero() && reader.full != nil {
			id = r.findUnfinished(env, reader, r.lastMoment+1)
		}
		r.reply(Reply{Req: reader.req, Err: r.unfinishedError(env, id)})
	}
	// Cap the gap at MaxHold, because the process may have been paused during the hold.
	*h = hold{queue: h.queue, notBefore: env.Now + min(env.Now-h.started, MaxHold)}
}

func (r *Tracker) unfinishedError(env Env, id txn.ID) error {
	t := r.describe(env, id)
	if err := awaitedDelegateError("resources", id, t); err != nil {
		return err
	}
	var awaited []string
	for _, b := range t.Branches {
		if b.State == txn.BranchPrepared && !slices.Contains(awaited, b.Resource) {
			awaited = append(awaited, b.Resource)
		}
	}
	if len(awaited) > 0 {
		return txn.Refusef(txn.ReasonNotReady, "resources", "transaction %s has not been finished "+
			`at "%s" in time`, id, strings.Join(awaited, `", "`)).At(awaited[0])
	}
	return txn.Refusef(txn.ReasonNotReady, "resources",
		"transaction %s has not been finished at one of them in time", id)
}

// hasPreparedBranch reports whether t has a prepared branch at a resource of the hold.
func (h *hold) hasPreparedBranch(t Transaction) bool {
	return slices.ContainsFunc(t.Branches, func(b Branch) bool {
		return b.State == txn.BranchPrepared && h.resources[b.RM]
	})
}

// hasUndecidedDelegate reports whether a delegate has yet to decide t, and t has a branch at a
// resource of the hold. For a full hold, it is enough that t can still enlist such a branch.
func (h *hold) hasUndecidedDelegate(t Transaction) bool {
	isHeld := func(b Branch) bool { return h.resources[b.RM] }
	return (t.State == txn.StateActive || t.State == txn.StatePreparing) &&
		slices.ContainsFunc(t.Branches, func(b Branch) bool { return b.Decides }) &&
		(h.isFull && t.State == txn.StateActive || slices.ContainsFunc(t.Branches, isHeld))
}

// returnToken removes a token. The result is nil unless the token was that of a running full hold.
func (h *hold) returnToken(token moment) *fullHold {
	for i, t := range h.tokens {
		if t.at == token {
			h.tokens = slices.Delete(h.tokens, i, i+1)
			return t.full
		}
	}
	return nil
}

func (h *hold) removeReader(req ReqID) {
	same := func(reader holdReader) bool { return reader.req == req }
	h.queue, h.readers = slices.DeleteFunc(h.queue, same), slices.DeleteFunc(h.readers, same)
}
