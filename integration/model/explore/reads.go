package explore

import (
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// Read is one consistent read. Its client takes a token, opens the snapshots one at a time and in
// any order, and has them checked. It may stop at any moment.
type Read struct {
	// Resources names those that it reads.
	Resources []string
	// Strict and Hold are the fields of [txn.ReadCheck] and [txn.ReadStart].
	Strict, Hold bool
	// RestorePoint uses StartHold and ConfirmHold. Each snapshot then stands for a restore point,
	// whose contents the coordinator does not learn.
	RestorePoint bool
	// Retries is how often it goes on after a refusal, a lost answer or stale snapshots.
	Retries int
}

// reader is the client of a Read.
type reader struct {
	isWaiting, isDone bool
	retries           int
	token             string
	// acknowledged has a bit for each entry whose client knew of the commit before StartRead.
	acknowledged uint64
	// snapshots has one for each of the Read's resources.
	snapshots []snapshot
}

func (r *reader) hasAllSnapshots() bool {
	return !slices.ContainsFunc(r.snapshots, func(s snapshot) bool { return !s.isOpen })
}

// snapshot is a resource at one moment: the numbers that the coordinator is sent, and the branches
// that the reader really sees.
type snapshot struct {
	txn.Snapshot

	isOpen  bool
	visible []txn.Name
}

// takeSnapshot follows PostgreSQL: Max is one above the highest number that has ended.
func (r *resource) takeSnapshot() snapshot {
	s := snapshot{isOpen: true, Snapshot: txn.Snapshot{Resource: r.name, Identity: r.identity,
		Timeline: r.timeline, Max: firstXID}}
	for _, o := range r.wal {
		if o.kind != opPrepare {
			s.Max = max(s.Max, o.xid+1)
		}
		if o.kind == opCommit || o.kind == opPlain || o.kind == opMark {
			s.visible = append(s.visible, o.name)
		}
	}
	s.Min = s.Max
	for _, n := range r.prepared() {
		if _, o := r.standing(n); o.xid < s.Max {
			s.Min, s.Running = min(s.Min, o.xid), append(s.Running, o.xid)
		}
	}
	return s
}

// hasFinishedReads reports whether a world is about reads, and all of them are over. Other worlds
// cover the steps that could follow.
func (w *world) hasFinishedReads() bool {
	return len(w.readers) > 0 &&
		!slices.ContainsFunc(w.readers, func(r reader) bool { return !r.isDone })
}

// readCallChoices are the requests of readers, which a deposed owner may receive too.
func (w *world) readCallChoices(all []choice) []choice {
	for i := range w.readers {
		if r := &w.readers[i]; !r.isDone && !r.isWaiting {
			all = some(all, r.token == "", doStartRead, i, 0)
			all = some(all, r.token != "" && r.hasAllSnapshots(), doCheckRead, i, 0)
		}
	}
	return all
}

func (w *world) readChoices(all []choice) []choice {
	for i, r := range w.readers {
		canOpen := r.token != "" || w.sc.Flaw == SnapshotBeforeToken
		for at, s := range r.snapshots {
			all = some(all, canOpen && !s.isOpen, doSnapshot, i, at)
		}
	}
	return w.readCallChoices(some(all, w.needsListing(), doListAll, 0, 0))
}

// needsListing reports whether a read or a barrier waits for the first listings of an epoch. They
// are one step outside the bound of Sweeps, and come no earlier: each other moment would multiply
// the states.
func (w *world) needsListing() bool {
	isUnregistered := func(r resource) bool { return w.sc.registers() && !r.registered }
	// StartHold does not wait for the listings, so they must be possible before the call.
	hasRestorePoint := slices.ContainsFunc(w.sc.Reads, func(r Read) bool { return r.RestorePoint })
	return !w.isListed && !slices.ContainsFunc(w.resources, isUnregistered) &&
		(hasRestorePoint || slices.ContainsFunc(w.requests, func(r request) bool {
			_, isStart := r.event.(protocol.StartRead)
			return isStart || isBarrier(r)
		}))
}

func (w *world) listAll() {
	w.isListed = true
	for i := range w.resources {
		w.list(i)
		w.sweep(i)
	}
}

func (w *world) startRead(i int) {
	r, spec, req := &w.readers[i], w.sc.Reads[i], w.newReq()
	r.isWaiting = true
	for at := range w.entries {
		// The client of a delegate learns of the commit from the database.
		if e := &w.entries[at]; spec.Strict && (e.told == txn.OutcomeCommitted || e.marked) {
			r.acknowledged |= 1 << at
		}
	}
	if spec.RestorePoint {
		start := protocol.StartHold{Req: req}
		for _, name := range spec.Resources {
			at := &w.resources[w.sc.resource(name)]
			start.Databases = append(start.Databases,
				txn.Snapshot{Resource: name, Identity: at.identity, Timeline: at.timeline})
		}
		w.ask(i, req, start)
		return
	}
	w.ask(i, req, protocol.StartRead{Req: req, Request: txn.ReadStart{Resources: spec.Resources,
		Hold: spec.Hold && w.sc.Flaw != HoldDropped}})
}

func (w *world) openSnapshot(i, at int) {
	r := &w.resources[w.sc.resource(w.sc.Reads[i].Resources[at])]
	s := r.takeSnapshot()
	w.readers[i].snapshots[at] = s
	if len(s.Running) > 0 {
		w.sights.add("snapshot lists a running transaction")
	}
	if w.trace != nil {
		w.trace.say("reader %d opens a snapshot of %s: %s", i+1, r.name, describeVisible(s))
	}
}

func (w *world) submitSnapshots(i int) {
	r, spec, req := &w.readers[i], w.sc.Reads[i], w.newReq()
	check := txn.ReadCheck{Token: r.token, Strict: spec.Strict && w.sc.Flaw != StrictDropped}
	for _, s := range r.snapshots {
		check.Snapshots = append(check.Snapshots, s.Snapshot)
	}
	if spec.Hold || spec.RestorePoint {
		w.recordHeldWork()
	}
	r.isWaiting = true
	if spec.RestorePoint {
		w.ask(i, req, protocol.ConfirmHold{Req: req, Token: r.token})
	} else {
		w.ask(i, req, protocol.CheckRead{Req: req, Request: check})
	}
	if spec.Hold && len(w.readers) == 1 && !w.deposed {
		w.checkCommitsResumed()
	}
	switch {
	case !r.isWaiting:
	case w.deposed:
		w.sights.add("check waits at a deposed owner")
	case len(w.confirms) == 0:
		w.sights.add("check waits for a transaction")
	}
}

// recordHeldWork adds to the sights what waits for nothing but the end of a hold.
func (w *world) recordHeldWork() {
	if len(w.inflight)+len(w.calls) > 0 {
		return
	}
	for i := range w.entries {
		switch e := &w.entries[i]; {
		case e.unheard && !e.aborted:
			w.sights.add("hold delays a Begin")
		case e.asking && w.sc.Transactions[e.client].AsksForGrant && !w.clients[e.client].hasGrant:
			w.sights.add(sightHeldGrant)
		case e.committed && e.isPrepared(e.listed):
			w.sights.add("hold delays a commit")
		}
	}
}

// onReadReply takes the answer to StartRead or CheckRead.
func (w *world) onReadReply(i int, rep protocol.Reply) {
	r, spec := &w.readers[i], w.sc.Reads[i]
	r.isWaiting = false
	switch {
	case rep.Err != nil:
		w.retryRead(i, nil)
	case rep.Read.Token != "":
		r.token = rep.Read.Token
	case len(rep.Read.Behind) == 0:
		w.checkAcceptedRead(i)
		*r = reader{isDone: true}
	case spec.Hold:
		w.checkStaleUnderHold(i)
		w.retryRead(i, nil)
	default:
		w.sights.add("snapshot is stale")
		w.retryRead(i, rep.Read.Behind)
	}
}

// retryRead closes the stale snapshots. Without any, the read starts again with a new token.
func (w *world) retryRead(i int, stale []string) {
	r := &w.readers[i]
	switch {
	case r.retries == w.sc.Reads[i].Retries:
		*r = reader{isDone: true}
	case len(stale) == 0:
		*r = reader{retries: r.retries + 1, snapshots: make([]snapshot, len(r.snapshots))}
	default:
		r.retries++
		for _, name := range stale {
			r.snapshots[slices.Index(w.sc.Reads[i].Resources, name)] = snapshot{}
		}
	}
}
