package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/internal/base/capability"
	"github.com/gavel-tx/gavel/txn"
)

// registrar enlists a transaction's resources at the coordinator, in parallel with the
// application's SQL. One goroutine sends one request at a time, while any are pending. The first
// request returns the id that later requests need.
type registrar struct {
	decider Decider
	// request is the first request, without its Resources. mu guards request.Delegate.
	request txn.BeginRequest
	// ctx is cancelled by stop when the transaction ends.
	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup
	// outage receives the error of each request.
	outage outageSignal
	// endKeepAlive is set by the first request if the decider is a capability.KeepAliver.
	endKeepAlive func()

	mu struct {
		sync.Mutex
		// sent is true once a request has started, so the coordinator may know the transaction.
		sent    bool
		running bool
		pending []string
		begun   txn.Begun
		err     error
		// idle is closed when nothing is pending. enlist replaces it.
		idle chan struct{}
		// deadline is when an undecided transaction is rolled back, or zero if that is not known.
		deadline time.Time
	}
}

// newRegistrar keeps ctx's values and deadline, so the coordinator can explain a wait before the
// deadline. It ignores the cancellation of ctx, because the client needs the id to notify the
// coordinator of the rollback.
func newRegistrar(ctx context.Context, d Decider, r txn.BeginRequest) *registrar {
	reg := &registrar{decider: d, request: r}
	detached := context.WithoutCancel(ctx)
	if deadline, ok := ctx.Deadline(); ok {
		reg.ctx, reg.stop = context.WithDeadline(detached, deadline)
	} else {
		reg.ctx, reg.stop = context.WithCancel(detached)
	}
	return reg
}

// joinExisting attaches an unused registrar to a transaction that is already registered.
func (r *registrar) joinExisting(id txn.ID, remaining time.Duration) {
	r.mu.begun.ID = id
	r.mu.idle = make(chan struct{})
	close(r.mu.idle)
	r.setDeadline(remaining)
}

// setDeadline sets the deadline if remaining is known. The caller holds the lock.
func (r *registrar) setDeadline(remaining time.Duration) {
	if remaining > 0 {
		r.mu.deadline = time.Now().Add(remaining)
	}
}

// enlist enlists resources asynchronously. With no names, it only registers the transaction.
func (r *registrar) enlist(names ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.pending = append(r.mu.pending, names...)
	r.mu.sent = true
	if !r.mu.running {
		r.mu.running = true
		r.mu.idle = make(chan struct{})
		r.wg.Go(r.run)
	}
}

// clearDelegate drops the request for a delegate, unless that request was already sent.
func (r *registrar) clearDelegate() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.request.Delegate = ""
}

// run sends requests until every pending resource is enlisted, or a request fails. The transaction
// can only roll back then, and resources that are added later are ignored.
func (r *registrar) run() {
	for first := true; ; first = false {
		req, ok := r.nextRequest(first)
		if !ok {
			return
		}
		if k, ok := r.decider.(capability.KeepAliver); ok && req.ID.IsZero() {
			req.Client, r.endKeepAlive = k.KeepAlive()
		}
		begun, err := r.decider.Begin(r.ctx, req)
		switch {
		case err == nil && begun.ID.IsZero():
			err = fmt.Errorf("client: the coordinator returned no transaction id")
		case err == nil && !req.ID.IsZero() && begun.ID != req.ID:
			err = fmt.Errorf("client: the coordinator answered for transaction %s instead of %s",
				begun.ID, req.ID)
		}
		r.outage.record(err)
		r.recordResponse(begun, err)
	}
}

// nextRequest returns the next request. The initial Begin is sent even if it names no resource.
func (r *registrar) nextRequest(first bool) (txn.BeginRequest, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	known := !r.mu.begun.ID.IsZero()
	if r.mu.err != nil || len(r.mu.pending) == 0 && (known || !first) {
		r.mu.running = false
		close(r.mu.idle)
		return txn.BeginRequest{}, false
	}
	req := r.request
	switch {
	case known:
		// With a delegate, only the deciding client may enlist more resources.
		req = txn.BeginRequest{ID: r.mu.begun.ID, Part: r.request.Part,
			Delegate: delegateResource(r.mu.begun)}
	case !slices.Contains(r.mu.pending, req.Delegate):
		req.Delegate = ""
	}
	req.Resources = r.mu.pending
	r.mu.pending = nil
	return req, true
}

// delegateResource returns the delegate's resource name, or "".
func delegateResource(begun txn.Begun) string {
	for _, b := range begun.Branches {
		if b.Branch == begun.Delegate {
			return b.Resource
		}
	}
	return ""
}

func (r *registrar) recordResponse(begun txn.Begun, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.err = cmp.Or(r.mu.err, err); r.mu.err != nil {
		return
	}
	r.mu.begun = begun
	r.setDeadline(begun.Timeout)
}

// abandon cancels a running request, and makes all later requests fail with err. A transaction that
// the coordinator has begun in the meantime expires there.
func (r *registrar) abandon(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.err, r.mu.sent = err, !r.mu.begun.ID.IsZero()
	r.stop()
}

// txID returns the id, or zero if the coordinator has not assigned one.
func (r *registrar) txID() txn.ID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.begun.ID
}

// deadline is when the transaction is rolled back if it is still undecided, or zero if that is not
// known.
func (r *registrar) deadline() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.deadline
}

// hasSent reports whether the coordinator may know the transaction.
func (r *registrar) hasSent() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.sent
}

// wait blocks until every pending resource is enlisted. Only then may the branches be prepared. It
// fails if the coordinator returned an error or ctx has ended.
func (r *registrar) wait(ctx context.Context) (txn.Begun, error) {
	r.mu.Lock()
	idle := r.mu.idle
	r.mu.Unlock()
	select {
	case <-idle:
	case <-ctx.Done():
		return txn.Begun{}, fmt.Errorf("client: wait for the coordinator: %w", context.Cause(ctx))
	}
	return r.response()
}

// response returns the last response of the coordinator, and the error of a failed request.
func (r *registrar) response() (txn.Begun, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.begun, r.mu.err
}

// close cancels a running request and waits for the goroutine.
func (r *registrar) close() {
	r.stop()
	r.wg.Wait()
	if r.endKeepAlive != nil {
		r.endKeepAlive()
	}
}
