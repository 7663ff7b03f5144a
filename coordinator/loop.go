package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// loop owns the core. Other goroutines reach the core only through the mailbox.
type loop struct {
	c       *Coordinator
	core    *core.Core
	waiting map[protocol.ReqID]*pendingRequest
}

// run processes inputs until ctx is done or the coordinator fails.
func (l *loop) run(ctx context.Context) {
	defer l.shutdown()
	timer := time.NewTimer(0)
	defer timer.Stop()
	var inputs []input
	for {
		l.core.Tick(l.c.now())
		l.runCore(ctx)
		timer.Reset(l.untilTimer())
		select {
		case <-ctx.Done():
			return
		case <-l.c.failed.ch:
			return
		case <-l.c.mailbox.wake:
			inputs = l.c.mailbox.takeAll(inputs)
			// The process may have been suspended for a long time. Advance the clock first, so the
			// inputs are not checked against deadlines that have already expired.
			l.core.Tick(l.c.now())
			l.handleInputs(inputs)
		case <-l.c.persisted.wake:
			l.core.Tick(l.c.now())
			l.core.Persisted(l.c.persisted.get())
		case <-timer.C:
		}
	}
}

// idleTick is how often an idle loop checks the clock and the free disk space.
const idleTick = 100 * time.Millisecond

func (l *loop) untilTimer() time.Duration {
	next := l.core.Next()
	if next == 0 {
		return idleTick
	}
	return max(0, min(idleTick, time.Duration(next-l.c.now())))
}

func (l *loop) handleInputs(inputs []input) {
	for i := range inputs {
		in := inputs[i]
		inputs[i] = input{}
		switch {
		case in.do != nil:
			in.do(l)
		case in.canceled:
			l.dropRequest(in.request)
		default:
			if err := in.request.caller.authorize(l.core.Machine(), in.event); err != nil {
				in.request.reply <- protocol.Reply{Err: err}
				continue
			}
			if e, ok := in.event.(protocol.Commit); ok && in.request.trace != nil {
				// After a restart, Commit is the first request that supplies the trace.
				l.core.Traced(e.Request.ID, *in.request.trace)
			}
			in.request.event = l.core.Request(in.event)
			l.waiting[core.ReqOf(in.request.event)] = in.request
		}
	}
}

// dropRequest removes a cancelled request from the loop and the state machine. It does nothing if
// the reply was already sent.
func (l *loop) dropRequest(pending *pendingRequest) {
	req := core.ReqOf(pending.event)
	if l.waiting[req] != nil {
		delete(l.waiting, req)
		l.core.Cancel(pending.event)
	}
}

// runCore dispatches the core's pending work. It blocks the loop only if the log's buffer is full.
func (l *loop) runCore(ctx context.Context) {
	for {
		w, err := l.core.Work()
		l.dispatchWork(w)
		switch {
		case err == nil:
			return
		case !errors.Is(err, txlog.ErrBacklog):
			l.c.fail(fmt.Errorf("append to the log: %w", err))
			return
		case !l.waitForDisk(ctx):
			return
		}
		l.core.Persisted(l.c.persisted.get())
	}
}

func (l *loop) dispatchWork(w core.Work) {
	for _, line := range w.Lines {
		l.c.cfg.Logger.Log(context.Background(), line.Level, line.Message, line.Attrs...)
	}
	for _, call := range w.Calls {
		l.c.registry.poolOf(call.Resource).calls <- call
	}
	for _, rep := range w.Replies {
		if pending := l.waiting[rep.Req]; pending != nil {
			if b := rep.Begun; b != nil && b.Existing == nil && pending.trace != nil {
				l.core.Traced(b.ID, *pending.trace)
			}
			delete(l.waiting, rep.Req)
			pending.reply <- rep
		}
	}
	for _, n := range w.Notes {
		l.c.observeNote(n)
		if t := l.c.cfg.Tracer; t != nil && n.Kind == protocol.NoteDone {
			d, begun := l.core.Details(*n.Result)
			d.Begun = l.c.start.Add(time.Duration(begun))
			t.Ended(d, traceOf(n), l.core.Recovers(d.ID))
		}
	}
	if w.Snapshot != nil {
		l.c.logUsers.Go(func() { l.c.writeSnapshot(w.Snapshot) })
	}
	if w.Failed != nil {
		l.c.failDeposed(w.Failed)
	}
}

// waitForDisk waits until more records are durable. It is false if the log failed or ctx is done.
func (l *loop) waitForDisk(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-l.c.persisted.wake:
		return true
	case <-l.c.failed.ch:
		return false
	}
}

// workerPool executes the calls to one resource, and posts the responses to the loop.
type workerPool struct {
	c        *Coordinator
	resource participant.Resource
	// calls can buffer all calls that the core allows at once, so the loop never blocks on it.
	calls chan *core.Call
	// epochAccepted is set once the resource has accepted a call of this epoch.
	epochAccepted atomic.Bool
	// helloLock is a one-slot semaphore, held while a call sends the first Hello.
	helloLock chan struct{}
	// describeTimeout is the extended timeout of the next Describe in nanoseconds, or zero.
	describeTimeout atomic.Int64
	adopted         adoptedSessions
	// stop terminates the workers once their current calls return.
	stop context.CancelFunc
}

// extraCalls is the number of calls that may run in addition to Config.Workers: a listing or
// registration, RemoveMarkers, FindMarkers, Confirm, ListLogs and pings.
const extraCalls = 5 + core.MaxPings

// newWorkerPool sizes the call queue for the coordinator's own log and each adopted log.
func newWorkerPool(c *Coordinator, r Resource, adopted int) *workerPool {
	return &workerPool{c: c, resource: r.Manager, helloLock: make(chan struct{}, 1),
		adopted: adoptedSessions{logs: map[txn.LogID]*adoptedSession{}},
		calls:   make(chan *core.Call, c.cfg.Workers*(1+adopted)+extraCalls)}
}

// runWorker executes calls until ctx is done. Only callCtx cancels a call in progress.
func (w *workerPool) runWorker(ctx, callCtx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case call := <-w.calls:
			begun := time.Now()
			a := w.callResource(callCtx, call)
			w.c.observeCall(call, time.Since(begun), a.Err)
			w.c.mailbox.put(input{do: func(l *loop) { l.core.Answered(call, a) }})
		}
	}
}

// callResource makes one call. The answer owns the slice that the resource returns.
func (w *workerPool) callResource(ctx context.Context, call *core.Call) (a core.Answer) {
	ctx, done := w.withCallTimeout(ctx, call)
	defer done()
	if a.Err = w.ensureEpochAnnounced(ctx, call); a.Err != nil {
		return a
	}
	if slices.Contains(w.c.adoptedLogs, call.Fence.Log) {
		endCall := w.adopted.beginCall(call.Fence.Log)
		defer func() { endCall(a.Err) }()
	}
	fenced := *call
	fenced.Fence = w.capFenceUntilAccepted(call)
	call = &fenced
	switch call.What {
	case core.Prepare:
		a.Votes, a.Err = w.resource.Prepare(ctx, call.Fence, call.Branches)
	case core.Commit:
		a.Findings, a.Err = w.resource.Commit(ctx, call.Fence, call.Branches)
	case core.Rollback:
		a.Findings, a.Err = w.resource.Rollback(ctx, call.Fence, call.Branches)
	case core.OnePhase:
		a.Findings, a.Err = w.resource.(participant.OnePhaser).
			CommitOnePhase(ctx, call.Fence, call.Branches)
	case core.Inquire:
		a.Findings, a.Err = w.resource.Inquire(ctx, call.Fence, call.Branches)
	case core.Decide:
		a.Findings, a.Err = w.callDecide(ctx, call)
	case core.RemoveMarkers:
		// The core sends RemoveMarkers only to a resource that was described as a Delegate.
		a.Err = w.resource.(participant.Delegate).RemoveMarkers(ctx, call.Fence, call.IDs)
	case core.List:
		a.Listing, a.Err = w.resource.List(ctx, call.Fence)
		w.adopted.removeFrom(&a.Listing)
		w.adopted.releaseIdle(w.resource, adoptedSessionSweeps*w.c.cfg.SweepEvery)
	case core.Describe:
		a.Description, a.Err = w.callDescribe(ctx)
	case core.Hello:
		a.Err = w.announceEpoch(ctx, call.Fence)
	case core.Confirm:
		a.Err = w.confirmEpoch(ctx, call)
		return a
	case core.Ping:
		ctx, cancel := context.WithTimeout(ctx, core.PingTimeout)
		defer cancel()
		a.Err = w.resource.(participant.Pinger).Ping(ctx, call.Fence)
		return a
	case core.ListLogs:
		a.Logs, a.Err = w.resource.(participant.LogLister).ListLogs(ctx, call.Fence)
		return a
	case core.FindMarkers:
		a.Err = errors.ErrUnsupported
		if finder, ok := w.resource.(participant.MarkerFinder); ok {
			a.Markers, a.Err = finder.FindMarkers(ctx, call.Fence, call.IDs)
		}
		return a
	}
	w.recordAcceptance(call, a.Err)
	return a
}

// callDecide reads decisions from the resource's markers. The log may contain transactions that
// were delegated to a resource that no longer has markers. Their branches are reported as
// txn.StandingHeld, which needs an operator, because an error would mark the resource as
// unreachable.
func (w *workerPool) callDecide(
	ctx context.Context, call *core.Call,
) ([]participant.Finding, error) {
	err := participant.ErrNoMarkers
	if d, ok := w.resource.(participant.Delegate); ok {
		var found []participant.Finding
		found, err = d.Decide(ctx, call.Fence, call.Branches)
		if !errors.Is(err, participant.ErrNoMarkers) {
			return found, err
		}
	}
	found := make([]participant.Finding, len(call.Branches))
	for i := range found {
		found[i] = participant.Finding{Standing: txn.StandingHeld,
			Reason: err.Error()}
	}
	return found, nil
}

// callDescribe describes the resource. It clears capabilities whose interface is not implemented.
func (w *workerPool) callDescribe(ctx context.Context) (participant.Description, error) {
	d, ok := w.resource.(participant.Describer)
	if !ok {
		return participant.Description{}, core.ErrNoDescriber
	}
	desc, err := d.Describe(ctx)
	_, can := w.resource.(participant.OnePhaser)
	desc.OnePhase = desc.OnePhase && can
	_, can = w.resource.(participant.Delegate)
	desc.Delegate = desc.Delegate && can
	return desc, err
}

// writeSnapshot writes a snapshot, in parallel with the loop.
func (c *Coordinator) writeSnapshot(s *core.Snapshot) {
	err := s.Write(c.log, c.keys)
	c.mailbox.put(input{do: func(l *loop) { l.core.Snapshotted(err) }})
}

// shutdown fails all pending requests with an unknown result.
func (l *loop) shutdown() {
	// Workers must not keep calling resources for a stopped coordinator.
	l.c.stop()
	if l.c.Err() != nil {
		l.c.cancelCalls()
	}
	for _, in := range l.c.mailbox.close() {
		if in.request != nil && !in.canceled {
			in.request.reply <- protocol.Reply{Err: l.c.stoppedError()}
		}
	}
	for _, pending := range l.waiting {
		pending.reply <- protocol.Reply{Err: l.c.stoppedError()}
	}
	close(l.c.loopDone)
}
