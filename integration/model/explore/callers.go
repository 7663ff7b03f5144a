package explore

import (
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
)

// This file connects readers, lockers and observers with the world. In the requests of the first
// two, the client is a place among the readers or the lockers.

func (w *world) addCallers() {
	w.lockers = make([]locker, len(w.sc.Lockers))
	for _, spec := range w.sc.Reads {
		w.readers = append(w.readers, reader{snapshots: make([]snapshot, len(spec.Resources))})
	}
	if len(w.readers) > 0 || w.sc.hasObservers() {
		w.listAll()
	}
	w.startEarlyObservers()
}

// hasWork reports whether a coordinator has anything to lose by a crash.
func (w *world) hasWork() bool {
	return len(w.entries) > 0 ||
		slices.ContainsFunc(w.readers, func(r reader) bool { return r.token != "" }) ||
		slices.ContainsFunc(w.lockers, func(l locker) bool { return l.calls > 0 })
}

func (w *world) takeCallerStep(a, b int, k kind) {
	switch k {
	case doStartRead:
		w.startRead(a)
	case doSnapshot:
		w.openSnapshot(a, b)
	case doCheckRead:
		w.submitSnapshots(a)
	case doListAll:
		w.listAll()
	case doLockCall:
		w.sendLockCall(a)
	case doAwaitRelease:
		w.awaitRelease(a, b)
	case doBarrier:
		w.callBarrier(a)
	case doObserve:
		w.observeTarget(a)
	case doFindMarkers:
		w.findMarkers(a)
	case doDeliverMarkers:
		w.deliverMarkers(a, nil)
	case doFailLookup:
		w.failLookup(a)
	default:
		w.takeKeys(a, k)
	}
}

// deliverToCaller reports whether a reply is for a reader, a locker or an observer, which then has
// received it.
func (w *world) deliverToCaller(r request, rep protocol.Reply) bool {
	switch e := r.event.(type) {
	case protocol.StartRead, protocol.CheckRead, protocol.StartHold, protocol.ConfirmHold:
		w.onReadReply(r.client, rep)
	case protocol.LockCall:
		w.onLockReply(r.client, e, rep)
	case protocol.AwaitCommits:
		w.onBarrierReply(r.client, rep)
	default:
		return false
	}
	return true
}

// disconnect lets the callers of requests go on that will never be answered.
func (w *world) disconnect(requests ...request) {
	for _, r := range requests {
		switch r.event.(type) {
		case protocol.StartRead, protocol.CheckRead, protocol.StartHold, protocol.ConfirmHold:
			w.sights.add("read loses its answer")
			w.retryRead(r.client, nil)
		case protocol.LockCall:
			w.sights.add("lock call loses its answer")
			w.lockers[r.client].endCall()
		case protocol.AwaitCommits:
			w.clients[r.client].observer = observer{stage: observerDone}
		}
	}
}
