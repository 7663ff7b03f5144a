package readtracker

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// Barrier is the request of a transaction that continues at another database. The reply waits until
// that database has applied every commit that the transaction may have seen elsewhere:
//
//	call ─▶ lookups of markers ─▶ cutoff ─▶ the commits before it are applied ─▶ reply
//
//	B1  A branch is committed only after its transaction is decided. So the barrier waits for the
//	    transactions that were decided before the call, also by an earlier epoch.
//	B2  The barrier never waits for an undecided transaction, which may need the caller's locks.
//	B3  A delegate commits before the coordinator knows. Its marker is visible no later than its
//	    changes, and before its locks are free. So the barrier waits for a lookup of markers that
//	    began after the call, and a transaction whose marker is found counts as decided.
//	    An earlier epoch may have committed other branches without a record, so the delegate of a
//	    resumed transaction is asked even if the caller has not used that database.
//	B4  A failover can bring back branches that were committed. So the barrier waits until the
//	    history of the database is complete.
//	B5  A deposed coordinator does not know the commits of its successor, so the reply needs the
//	    proof of ownership.
type Barrier struct {
	Req ReqID
	ID  txn.ID
	// Target is the resource at which the transaction continues, and Name is the resource's name.
	Target Resource
	Name   string
	// Used are the databases of the transaction's other branches.
	Used []txn.Identity
}

// barriers stays empty until the epoch's first Barrier, so it costs nothing if unused.
type barriers struct {
	isActive bool
	waiting  []*pendingBarrier
	// unsorted are the transactions that were delegated or decided since the last Advance. Advance
	// moves them to unapplied or delegates.
	unsorted []txn.ID
	// unapplied holds the branches of decided transactions by database, sorted by
	// decidedBranch.number. Some of them are already committed.
	unapplied  map[txn.Identity][]decidedBranch
	lastNumber uint64
	delegates  []*delegateResource
	lookups    []Lookup
}

type decidedBranch struct {
	id     txn.ID
	no     txn.BranchNo
	number uint64
}

type pendingBarrier struct {
	Barrier

	deadline Instant
	stage    barrierStage
	lookups  []awaitedLookup
	// cutoff is the number of the last branch that the barrier waits for.
	cutoff uint64
}

type barrierStage uint8

const (
	barrierNew barrierStage = iota
	barrierAwaitsLookups
	barrierAwaitsCommits
)

// Await queues a barrier, and retains b until the reply. The deadline is the caller's, or zero for
// none. If Await returns an error, no Reply follows.
func (r *Tracker) Await(env Env, b Barrier, deadline Instant) error {
	all := &r.barriers
	if n := len(all.waiting); n >= MaxWaiting {
		return txn.Refusef(txn.ReasonOverloaded, "", "%d statements wait for commits, and that is "+
			"the limit", n)
	}
	if !all.isActive {
		all.isActive, all.unapplied = true, map[txn.Identity][]decidedBranch{}
		all.unsorted = slices.Clone(env.TransactionIDs())
	}
	all.waiting = append(all.waiting,
		&pendingBarrier{Barrier: b, deadline: replyDeadline(env.Now, deadline)})
	r.isDirty = true
	return nil
}

// trackForBarriers queues a transaction that was delegated or decided.
func (r *Tracker) trackForBarriers(id txn.ID) {
	if r.barriers.isActive {
		r.barriers.unsorted, r.isDirty = append(r.barriers.unsorted, id), true
	}
}

func (r *Tracker) advanceBarriers(env Env) {
	all := &r.barriers
	for _, id := range all.unsorted {
		switch t := r.describe(env, id); t.Phase {
		case Committing:
			r.addUnapplied(env, id, t)
		case Delegated:
			r.addDelegated(env, id, t)
		}
	}
	all.unsorted = nil
	for _, b := range all.waiting {
		if b.stage == barrierNew {
			b.stage, b.lookups = barrierAwaitsLookups, r.requestLookups(env, b.Used)
		}
	}
	r.startLookups(env)
	all.waiting = slices.DeleteFunc(all.waiting, func(b *pendingBarrier) bool {
		return r.tryAnswerBarrier(env, b)
	})
}

// addUnapplied lets later barriers wait for the branches of a decided transaction.
func (r *Tracker) addUnapplied(env Env, id txn.ID, t Transaction) {
	all := &r.barriers
	all.lastNumber++
	// Clone the branches, because the next call of describe overwrites them.
	for _, b := range slices.Clone(t.Branches) {
		if b.Decides || !isOpen(b) {
			continue
		}
		queue := r.skipApplied(env, b.Evidence.Identity)
		if len(queue) > 2*len(r.entries)+1024 {
			// A stuck branch blocks the head of the queue. Drop the applied branches after it.
			queue = slices.DeleteFunc(queue, func(d decidedBranch) bool {
				return r.isApplied(env, d)
			})
		}
		all.unapplied[b.Evidence.Identity] = append(queue, decidedBranch{id, b.No, all.lastNumber})
	}
}

// skipApplied drops the applied branches at the head of a database's queue, and returns the rest.
func (r *Tracker) skipApplied(env Env, database txn.Identity) []decidedBranch {
	queue := r.barriers.unapplied[database]
	for len(queue) > 0 && r.isApplied(env, queue[0]) {
		queue = queue[1:]
	}
	r.barriers.unapplied[database] = queue
	return queue
}

// isApplied reports whether a branch has ended or was left to operators.
func (r *Tracker) isApplied(env Env, d decidedBranch) bool {
	t := r.describe(env, d.id)
	return t.Phase == Invisible || !slices.ContainsFunc(t.Branches, func(b Branch) bool {
		return b.No == d.no && isOpen(b)
	})
}

func isOpen(b Branch) bool {
	return b.State == txn.BranchEnlisted || b.State == txn.BranchPrepared
}

// tryAnswerBarrier replies to b if possible, and reports whether it replied.
func (r *Tracker) tryAnswerBarrier(env Env, b *pendingBarrier) bool {
	var unanswered *delegateResource
	if b.stage == barrierAwaitsLookups {
		if unanswered = r.findUnanswered(b.lookups); unanswered == nil {
			b.stage, b.cutoff = barrierAwaitsCommits, r.barriers.lastNumber
		}
	}
	h, queue := r.histories[b.Target.RM], r.skipApplied(env, b.Target.Identity)
	isBehind := len(queue) > 0 && queue[0].number <= b.cutoff
	hasFailedOver := h != nil && h.timeline > b.Target.Timeline
	refuse := func(name, format string, args ...any) {
		err := txn.Refusef(txn.ReasonNotReady, "", format, args...).At(name)
		r.reply(Reply{Req: b.Req, Err: err})
	}
	switch {
	case unanswered == nil && !isBehind && h.isComplete(b.Target):
		r.reply(Reply{Req: b.Req, Barrier: b.ID, NeedsProof: true})
	case hasFailedOver:
		refuse(b.Name, "%q has failed over", b.Name)
	case env.Now < b.deadline:
		r.armTimer(b.deadline)
		return false
	case unanswered != nil:
		refuse(unanswered.name, "the delegate %q has not said in time which transactions it has "+
			"decided", unanswered.name)
	case isBehind:
		refuse(b.Name, "%q has not applied the commit of transaction %s in time", b.Name,
			queue[0].id)
	default:
		refuse(b.Name, unlistedFormat, b.Name)
	}
	return true
}
