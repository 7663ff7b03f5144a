package coordinator

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/coordinator/core"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// loop owns the core. Everything else talks to it through the mailbox.
type loop struct {
	c       *Coordinator
	core    *core.Core
	waiting map[protocol.ReqID]*call
}

// run is the loop. It ends when ctx does.
func (l *loop) run(ctx context.Context) {
	defer l.end()
	timer := time.NewTimer(0)
	defer timer.Stop()
	var inputs []input
	for {
		l.core.Tick(l.c.now())
		l.work(ctx)
		timer.Reset(l.untilTimer())
		select {
		case <-ctx.Done():
			return
		case <-l.c.failed.ch:
			return
		case <-l.c.mail.wake:
			inputs = l.c.mail.take(inputs)
			// The process may have been stopped for long: what has expired meanwhile must not be
			// decided on the time of the last tick.
			l.core.Tick(l.c.now())
			l.take(inputs)
		case <-l.c.persisted.wake:
			l.core.Tick(l.c.now())
			l.core.Persisted(l.c.persisted.get())
		case <-timer.C:
		}
	}
}

// idleTick is how often the loop looks at the clock and at the disk's room when nothing happens.
const idleTick = 100 * time.Millisecond

func (l *loop) untilTimer() time.Duration {
	next := l.core.Next()
	if next == 0 {
		return idleTick
	}
	return max(0, min(idleTick, time.Duration(next-l.c.now())))
}

func (l *loop) take(inputs []input) {
	for i := range inputs {
		in := inputs[i]
		inputs[i] = input{}
		switch {
		case in.do != nil:
			in.do(l)
		case in.gone:
			l.forget(in.call)
		default:
			if err := in.call.caller.refuse(l.core.Machine(), in.event); err != nil {
				in.call.reply <- protocol.Reply{Err: err}
				continue
			}
			if e, ok := in.event.(protocol.Commit); ok && in.call.trace != nil {
				// After a restart it is the first request that tells.
				l.core.Traced(e.Request.ID, *in.call.trace)
			}
			in.call.asked = l.core.Request(in.event)
			l.waiting[core.ReqOf(in.call.asked)] = in.call
		}
	}
}

// forget drops a caller that has gone away, here and in the machine. One that was answered
// meanwhile has left nothing behind.
func (l *loop) forget(c *call) {
	req := core.ReqOf(c.asked)
	if l.waiting[req] != nil {
		delete(l.waiting, req)
		l.core.Cancel(c.asked)
	}
}

// work carries out what the core wants. It waits for the disk only when the log's own memory is
// full, and then everything waits with it.
func (l *loop) work(ctx context.Context) {
	for {
		w, err := l.core.Work()
		l.carry(w)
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

func (l *loop) carry(w core.Work) {
	for _, line := range w.Lines {
		l.c.cfg.Logger.Log(context.Background(), line.Level, line.Message, line.Attrs...)
	}
	for _, call := range w.Calls {
		l.c.staff.at(call.Resource).calls <- call
	}
	for _, rep := range w.Replies {
		if c := l.waiting[rep.Req]; c != nil {
			if b := rep.Begun; b != nil && b.Existing == nil && c.trace != nil {
				l.core.Traced(b.ID, *c.trace)
			}
			delete(l.waiting, rep.Req)
			c.reply <- rep
		}
	}
	for _, n := range w.Notes {
		l.c.journal(n)
		if t := l.c.cfg.Tracer; t != nil && n.Kind == protocol.NoteDone {
			d, begun := l.core.Details(*n.Result)
			d.Begun = l.c.start.Add(time.Duration(begun))
			t.Ended(d, traceOf(n), l.core.Recovers(d.ID))
		}
	}
	if w.Snapshot != nil {
		l.c.last.Go(func() { l.c.snapshot(w.Snapshot) })
	}
	if w.Failed != nil {
		l.c.depose(w.Failed)
	}
}

// waitForDisk waits until the log has made something durable. It is false if the log failed, or if
// nobody wants to wait any more.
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

// workers make the calls of one resource and hand the answers to the loop.
type workers struct {
	c *Coordinator
	r participant.Resource
	// calls has room for all that the core lets run at once, so that the loop never waits here.
	calls chan *core.Call
	// knows: the resource has accepted a call of this epoch.
	knows atomic.Bool
	// greeting is held, as its one token, by the call that says Hello first.
	greeting chan struct{}
	// stop ends them between two calls.
	stop context.CancelFunc
}

// newWorkers makes room for the calls that may run: the configured number, each of which is split
// by the adopted logs, a listing or registration, a removal of markers, and the two rounds.
func newWorkers(c *Coordinator, r Resource, adopted int) *workers {
	return &workers{c: c, r: r.Manager, greeting: make(chan struct{}, 1),
		calls: make(chan *core.Call, c.cfg.Workers*(1+adopted)+4)}
}

// run is one worker, until ctx ends. Its last call may go on until calls ends.
func (w *workers) run(ctx, calls context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case call := <-w.calls:
			begun := time.Now()
			a := w.ask(calls, call)
			w.c.called(call, time.Since(begun), a.Err)
			w.c.mail.put(input{do: func(l *loop) { l.core.Answered(call, a) }})
		}
	}
}

// ask makes one call. Its slice belongs to the answer.
func (w *workers) ask(ctx context.Context, call *core.Call) (a core.Answer) {
	ctx, cancel := context.WithTimeout(ctx, w.c.cfg.CallTimeout)
	defer cancel()
	if a.Err = w.greetBefore(ctx, call); a.Err != nil {
		return a
	}
	shown := *call
	shown.Fence = w.fence(call)
	call = &shown
	switch call.What {
	case core.Prepare:
		a.Votes, a.Err = w.r.Prepare(ctx, call.Fence, call.Branches)
	case core.Commit:
		a.Findings, a.Err = w.r.Commit(ctx, call.Fence, call.Branches)
	case core.Rollback:
		a.Findings, a.Err = w.r.Rollback(ctx, call.Fence, call.Branches)
	case core.OnePhase:
		a.Findings, a.Err = w.r.(participant.OnePhaser).
			CommitOnePhase(ctx, call.Fence, call.Branches)
	case core.Inquire:
		a.Findings, a.Err = w.r.Inquire(ctx, call.Fence, call.Branches)
	case core.Decide:
		a.Findings, a.Err = w.decide(ctx, call)
	case core.RemoveMarkers:
		// Only what was described as a Delegate is told to.
		a.Err = w.r.(participant.Delegate).RemoveMarkers(ctx, call.Fence, call.IDs)
	case core.List:
		a.Listing, a.Err = w.r.List(ctx, call.Fence)
	case core.Describe:
		a.Description, a.Err = w.describe(ctx)
	case core.Hello:
		a.Err = w.hello(ctx, call.Fence)
	case core.Confirm:
		a.Err = w.confirm(ctx, call)
		return a
	case core.ListLogs:
		a.Logs, a.Err = w.r.(participant.LogLister).ListLogs(ctx, call.Fence)
		return a
	}
	w.accepted(call, a.Err)
	return a
}

// decide asks for markers. The log may hold questions from a time at which the resource kept some.
// That it does not is its answer, and no reason to take it for one that is away.
func (w *workers) decide(
	ctx context.Context, call *core.Call,
) ([]participant.Finding, error) {
	err := participant.ErrNoMarkers
	if d, ok := w.r.(participant.Delegate); ok {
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

// describe asks who the resource is. It counts as able to do only what it can be asked to.
func (w *workers) describe(ctx context.Context) (participant.Description, error) {
	d, ok := w.r.(participant.Describer)
	if !ok {
		return participant.Description{}, core.ErrNoDescriber
	}
	desc, err := d.Describe(ctx)
	_, can := w.r.(participant.OnePhaser)
	desc.OnePhase = desc.OnePhase && can
	_, can = w.r.(participant.Delegate)
	desc.Delegate = desc.Delegate && can
	return desc, err
}

// snapshot writes a snapshot, beside the loop.
func (c *Coordinator) snapshot(s *core.Snapshot) {
	err := s.Write(c.log, c.keys)
	c.mail.put(input{do: func(l *loop) { l.core.Snapshotted(err) }})
}

// end answers everybody who still waits: what was asked has an unknown result.
func (l *loop) end() {
	// Nobody may go on calling on behalf of a coordinator that has stopped.
	l.c.stop()
	if l.c.Err() != nil {
		l.c.cut()
	}
	for _, in := range l.c.mail.close() {
		if in.call != nil && !in.gone {
			in.call.reply <- protocol.Reply{Err: l.c.stopped()}
		}
	}
	for _, c := range l.waiting {
		c.reply <- protocol.Reply{Err: l.c.stopped()}
	}
	close(l.c.loopDone)
}
