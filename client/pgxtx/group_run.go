package pgxtx

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// A transaction of a group runs in rounds. Each begins at a savepoint after the members that were
// accepted so far, and those are never undone.
//
//	        ┌── one fails: undo all, and repeat without it
//	        ▼        │
//	queue ─▶ pass ───┴─▶ accepted
//	        ▲        │
//	        │        ▼ the one that failed
//	        └──── probe ─▶ failed, or blocked by a lock
//
// A pass runs members one after the other, in one round trip to each database. A failure in it is
// only a hint: it may come from an earlier member that is undone too. A probe runs one member
// directly after the accepted ones, and undoes it. So its failure is valid in the serial order,
// once the accepted ones have committed.

const (
	// maxRounds bounds the subtransactions of the group itself, one for each round. PostgreSQL
	// slows down beyond 64.
	maxRounds = 16
	// minShortPass is the minimum length of a pass that is shortened because of lock contention.
	minShortPass = 32
	// A transaction admits no more members once its SQL and arguments reach maxGroupBytes.
	maxGroupBytes = 8 << 20
	// After a lock wait has timed out, waits are limited to briefWait for shortWaitPeriod. More
	// members probably need the same lock, and each wait holds up all others.
	briefWait, shortWaitPeriod = 2 * time.Millisecond, time.Second
	// maxFullWaitProbes is the most probes in one round trip that may each wait for the full
	// Patience.
	maxFullWaitProbes = 4
	// A server error ends a pass. The unreached members get another pass if they number at most
	// maxRestFactor times the reached members. Otherwise more errors are likely, and probes find
	// them all in one round trip.
	maxRestFactor = 3
)

var (
	errNoTurn       = errors.New("pgxtx: another transaction of the group has the turn")
	errWatchLost    = errors.New("pgxtx: the connection that cancels waits for locks has failed")
	errNoneAccepted = errors.New("pgxtx: no member of the group can commit")
)

// entryState is what a transaction has found out about a member.
type entryState uint8

const (
	undecided entryState = iota
	accepted
	failed
	blocked
)

// entry is a member within one transaction.
type entry struct {
	*request
	// parts has one element for each database of the group.
	parts []memberPart
	// bindFailure is set if a statement could not be parsed or encoded.
	bindFailure *failure
	state       entryState
	// err is the result for a failed member.
	err        error
	isFinished bool
}

// memberPart is a member's work at one database.
type memberPart struct {
	steps []step
	// mayWrite is true if any step was not a SELECT.
	mayWrite bool
	// failure and isUnreached are the result of its last run.
	failure     *failure
	isUnreached bool
	// isCancelled: its last run has ended with a cancelled statement.
	isCancelled bool
}

// failure is why a statement fails its member.
type failure struct {
	statement *Statement
	err       error
	// isCached: the connection had prepared the statement, perhaps before its table was changed.
	isCached bool
}

func (e *entry) finish(err error) {
	e.isFinished = true
	e.done <- err
}

// firstFailure returns the failure of the earliest statement, or nil. The idempotency key comes
// first, so a duplicate is reported as such, and not as a conflict with the first call's changes.
func (e *entry) firstFailure() *failure {
	first := e.bindFailure
	for _, p := range e.parts {
		f := p.failure
		if f != nil && (first == nil || f.statement.number < first.statement.number) {
			first = f
		}
	}
	return first
}

func (e *entry) isCancelled() bool {
	f := e.firstFailure()
	return f != nil && pgbranch.SQLState(f.err) == codeCancelled
}

func (e *entry) isUnreached() bool {
	return slices.ContainsFunc(e.parts, func(p memberPart) bool { return p.isUnreached })
}

// groupRun is one transaction of a Group.
type groupRun struct {
	*Group
	began time.Time
	// cutoff is a time before BEGIN. A member submitted later would see a now() earlier than its
	// call.
	cutoff time.Time
	// isQuiet: there is a single caller. isQueued: its member is pipelined with PREPARE.
	isQuiet, isQueued bool
	// isSolo: the transaction belongs to one member that cannot share it.
	isSolo bool
	// expectsRefusal: that member is known to prevent a PREPARE.
	expectsRefusal bool
	// hasBegun: members may have been taken. hasWorked: only the commit is left.
	hasBegun, hasWorked bool
	branches            []*groupBranch
	// entries has all members taken from the queue. order has the accepted and failed members, in
	// serial order.
	entries, order []*entry
	// limit bounds the entries, and bytes is their size.
	limit, bytes int
}

// execute is the function passed to InTx.
func (r *groupRun) execute(ctx context.Context) error {
	if r.isSolo {
		return r.executeSolo(ctx)
	}
	r.limit = r.sizeLimit
	if err := r.joinBranches(ctx, r.dbs, true); err != nil {
		return err
	}
	if r.canQueue() && r.queueSingle(ctx) {
		r.hasBegun, r.hasWorked, r.isQueued = true, true, true
		return client.SetGroupSize(ctx, 1)
	}
	if err := r.beginBranches(ctx); err != nil {
		return err
	}
	err := r.inParallel(func(b *groupBranch) error { return b.planReset(ctx, r.cfg) })
	if err != nil {
		return err
	}
	r.hasBegun = true
	if err := r.runRounds(ctx); err != nil {
		return err
	}
	var size uint32
	for _, e := range r.order {
		if e.state == accepted {
			size++
		}
	}
	if size == 0 {
		return r.noneAcceptedError()
	}
	if err := r.inParallel(func(b *groupBranch) error { return b.undoPass(ctx) }); err != nil {
		return err
	}
	r.hasWorked = true
	return client.SetGroupSize(ctx, size)
}

func (r *groupRun) runRounds(ctx context.Context) error {
	// Parked members start with a probe, whose failure does not undo other members.
	toProbe, unbound, err := r.admitMembers(ctx, r.queue.takeParked(&r.limit))
	toProbe = append(toProbe, unbound...)
	var candidates []*entry
	for round := 0; round < maxRounds && err == nil && (round == 0 || !r.isLate()); round++ {
		var fresh, later, suspects, cleared []*entry
		if r.bytes < maxGroupBytes {
			fresh, unbound, err = r.admitMembers(ctx,
				r.queue.takeWaiting(len(r.entries), &r.limit, r.cutoff))
			candidates, toProbe = append(candidates, fresh...), append(toProbe, unbound...)
		}
		if err != nil || len(candidates)+len(toProbe) == 0 {
			break
		}
		n := r.passLength(len(candidates))
		if later, suspects, err = r.runPasses(ctx, candidates[:n]); err == nil {
			cleared, err = r.probe(ctx, append(toProbe, suspects...))
			candidates, toProbe = slices.Concat(later, cleared, candidates[n:]), nil
		}
	}
	return err
}

// passLength returns how many candidates the next pass takes. A blocked member makes the whole pass
// run again, so passes are short during lock contention.
func (r *groupRun) passLength(candidates int) int {
	if time.Now().Before(r.shortWaitsUntil) {
		return min(candidates, max(minShortPass, 2*r.limit/maxRounds))
	}
	return candidates
}

// isLate reports whether it is time to commit the accepted members and requeue the others.
func (r *groupRun) isLate() bool { return time.Since(r.began) > r.cfg.Timeout/2 }

func (r *groupRun) newEntries(requests []*request) []*entry {
	n := len(r.dbs)
	entries, values := make([]*entry, len(requests)), make([]entry, len(requests))
	parts := make([]memberPart, n*len(requests))
	for i, q := range requests {
		values[i] = entry{request: q, parts: parts[i*n : (i+1)*n]}
		entries[i] = &values[i]
	}
	return entries
}

// admitMembers encodes the statements of members. Solo members and members beyond maxGroupBytes are
// in neither result, and wait for a later transaction.
func (r *groupRun) admitMembers(
	ctx context.Context, requests []*request,
) (bound, unbound []*entry, err error) {
	entries := r.newEntries(requests)
	r.entries = append(r.entries, entries...)
	for _, e := range entries {
		if r.bytes >= maxGroupBytes {
			break
		}
		if r.needsSolo(e.request) {
			continue
		}
		size, err := bindMember(ctx, r.branches, e, r.lockWaitLimit())
		if err != nil {
			return nil, nil, err
		}
		if r.bytes += size; e.bindFailure == nil {
			bound = append(bound, e)
		} else {
			unbound = append(unbound, e)
		}
	}
	return bound, unbound, nil
}

// runPasses repeats passes until one has no failure. It returns the members that are left for
// another pass, and those that need a probe.
func (r *groupRun) runPasses(
	ctx context.Context, candidates []*entry,
) (later, toProbe []*entry, err error) {
	for try := 0; len(candidates) > 0; try++ {
		if err := r.runPass(ctx, candidates); err != nil {
			return nil, nil, err
		}
		var good, unreached []*entry
		isSlow := slices.ContainsFunc(candidates, (*entry).isCancelled)
		for i, e := range candidates {
			switch f := e.firstFailure(); {
			case f != nil && (len(candidates) == 1 || isLockWait(f.err)):
				// A pass of one member is a probe.
				r.classifyFailure(e, f)
			case f != nil:
				toProbe = append(toProbe, e)
			case e.isUnreached():
				unreached = append(unreached, e)
			case try > 0 && len(good) < i:
				// Members depend on each other. Only the members before the first failure are safe.
				later = append(later, e)
			default:
				good = append(good, e)
			}
		}
		if len(good) == len(candidates) {
			r.accept(good)
			break
		}
		// Probing more slow members could exhaust the transaction's timeout.
		if isSlow || len(unreached) <= maxRestFactor*(len(candidates)-len(unreached)) {
			later = append(later, unreached...)
		} else {
			toProbe = append(toProbe, unreached...)
		}
		candidates = good
	}
	return later, toProbe, nil
}

func (r *groupRun) runPass(ctx context.Context, entries []*entry) error {
	wait := r.lockWaitLimit()
	var err error
	if r.hasBarriers() {
		err = r.runStages(ctx, entries, wait)
	} else {
		err = r.inParallel(func(b *groupBranch) error { return b.runPass(ctx, entries, wait) })
	}
	if err != nil {
		return err
	}
	return r.checkResources(entries)
}

func (r *groupRun) accept(entries []*entry) {
	for _, e := range entries {
		e.state = accepted
	}
	r.order = append(r.order, entries...)
	for _, b := range r.branches {
		b.keepPass(entries)
	}
}

// probe runs each member alone. It classifies the failures and returns the members that succeed.
func (r *groupRun) probe(ctx context.Context, entries []*entry) (cleared []*entry, err error) {
	if len(entries) == 0 {
		return nil, nil
	}
	wait := r.lockWaitLimit()
	if len(entries) > maxFullWaitProbes {
		wait = briefWait
	}
	err = r.runProbes(ctx, entries, wait)
	if err == nil {
		err = r.checkResources(entries)
	}
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if f := e.firstFailure(); f != nil {
			r.classifyFailure(e, f)
		} else {
			cleared = append(cleared, e)
		}
	}
	return cleared, nil
}

func (r *groupRun) runProbes(ctx context.Context, entries []*entry, wait time.Duration) error {
	if r.hasBarriers() {
		for i := range entries {
			if err := r.runStages(ctx, entries[i:i+1], wait); err != nil {
				return err
			}
		}
		return nil
	}
	// A failure at one database is conclusive, and a success is rechecked by a pass. So probe a
	// member only where its pass failed, and at the database of its idempotency key.
	at := make([][]*entry, len(r.branches))
	for _, e := range entries {
		hasHint := e.firstFailure() != nil || e.isUnreached()
		for i, p := range e.parts {
			hasKey := e.member.key != nil && e.member.key.db == r.dbs[i]
			if !hasHint || hasKey || p.failure != nil || p.isUnreached {
				at[i] = append(at[i], e)
			}
		}
	}
	return r.inParallel(func(b *groupBranch) error { return b.runProbes(ctx, at[b.index], wait) })
}

// checkResources returns an error if a server has run out of a resource, such as lock table space,
// that the other members may have used up.
func (r *groupRun) checkResources(entries []*entry) error {
	for _, e := range entries {
		f := e.firstFailure()
		if f != nil && len(r.entries) > 1 && strings.HasPrefix(pgbranch.SQLState(f.err), "53") {
			return f.err
		}
	}
	return nil
}

// classifyFailure marks a member as blocked, as needing a new parse, or as failed.
func (r *groupRun) classifyFailure(e *entry, f *failure) {
	resource, code := f.statement.db.resource, pgbranch.SQLState(f.err)
	switch {
	case isLockWait(f.err), code == codeCancelled && !e.wasCancelled:
		// A cancellation that was meant for another statement can arrive late.
		e.state, e.wasCancelled = blocked, e.wasCancelled || code == codeCancelled
		e.lastErr = fmt.Errorf("statement %d at %s: %w", f.statement.number, resource, f.err)
		e.blockedAt = resource
		if now := time.Now(); now.After(r.shortWaitsUntil) {
			r.shortWaitsUntil = now.Add(shortWaitPeriod)
		}
	case f.isCached && isStaleStatement(code) && code != codeNoPrivilege:
		e.needsParse = true
		r.branches[slices.Index(r.dbs, f.statement.db)].closeAfterUse()
	case f.isCached && isArgumentError(f.err):
		e.needsParse = true
	default:
		r.addDeferralHint(f)
		e.state, r.order = failed, append(r.order, e)
		e.err = &client.AbortedError{Cause: txn.CauseVotedNo, Resource: resource, SQLState: code,
			Retryable: code == txn.SerializationFailure || code == codeLockNotAvailable,
			Err:       &MemberError{f.statement.number, f.err}}
	}
}

const (
	codeLockNotAvailable = "55P03"
	codeDeadlock         = "40P01"
	codeCancelled        = "57014"
	codeNoPrivilege      = "42501"
	codeNotSupported     = "0A000"

	interruptRoutine = "ProcessInterrupts"
)

// isLockWait reports whether a statement was ended while it waited for a lock. A NOWAIT error is
// the member's own failure. It has the same code as lock_timeout, but is not raised by an
// interrupt.
func isLockWait(err error) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && (e.Code == codeDeadlock ||
		e.Code == codeLockNotAvailable && e.Routine == interruptRoutine)
}

// isArgumentError reports whether the server may have rejected a parameter whose column has been
// widened since. A parameter error has a CONTEXT field; an error of the statement itself has none.
func isArgumentError(err error) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && strings.HasPrefix(e.Code, "22") && e.Where != ""
}

// lockWaitLimit is how long a statement may wait for a lock now.
func (r *groupRun) lockWaitLimit() time.Duration {
	if time.Now().Before(r.shortWaitsUntil) {
		return briefWait
	}
	return r.cfg.Patience
}

// isolateCulprit handles a rollback that an unknown member may have caused. It bisects: the members
// run again in transactions of half the size, until one member fails alone.
func (r *groupRun) isolateCulprit(a *client.AbortedError) {
	for _, e := range r.entries {
		switch {
		case r.isQueued:
		case len(r.entries) > 1:
			e.maxGroupSize, e.lastErr = len(r.entries)/2, errors.New(a.Error())
		case r.hasWorked && a.SQLState == codeNotSupported && !r.expectsRefusal:
			r.unpreparable.recordRefusal(e.member)
			e.lastErr = errors.New(a.Error())
		case r.hasWorked:
			own := *a
			own.Err = &MemberError{Statement: -1, Err: cmp.Or(a.Err, errors.New(a.Reason))}
			e.finish(&own)
		default:
			e.finish(a)
		}
	}
}

// inParallel calls f for all branches concurrently, and waits.
func (r *groupRun) inParallel(f func(*groupBranch) error) error {
	errs := make([]error, len(r.branches))
	var others sync.WaitGroup
	for i, b := range r.branches[1:] {
		others.Go(func() { errs[i+1] = f(b) })
	}
	errs[0] = f(r.branches[0])
	others.Wait()
	return errors.Join(errs...)
}
