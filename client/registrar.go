package client

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// registrar tells the coordinator, beside the application's SQL, which resources take part. One
// goroutine does so, while there is something to tell, one request at a time: a Begin first, which
// makes the id that every later request needs.
type registrar struct {
	decider Decider
	// request is the first one, but for its Resources. Its Delegate belongs to mu.
	request txn.BeginRequest
	// ctx ends with the transaction; stop ends it.
	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu struct {
		sync.Mutex
		// sent says that a request has left, so that the coordinator may know the transaction.
		sent    bool
		running bool
		pending []string
		begun   txn.Begun
		err     error
		// idle is closed while nothing is pending; a new one is made when something is.
		idle chan struct{}
		// deadline is when an undecided transaction is rolled back, or zero if that is not known.
		deadline time.Time
	}
}

// newRegistrar keeps the values of ctx and its deadline, before which the coordinator says what it
// waits for. It does not end when ctx is cancelled: to tell the coordinator that the transaction is
// over, its id must arrive.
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

// joinExisting makes the registrar one of a transaction that is known already, before its first
// use.
func (r *registrar) joinExisting(id txn.ID, remaining time.Duration) {
	r.mu.begun.ID = id
	r.mu.idle = make(chan struct{})
	close(r.mu.idle)
	r.setDeadline(remaining)
}

// setDeadline notes what remains. The caller holds the lock.
func (r *registrar) setDeadline(remaining time.Duration) {
	if remaining > 0 {
		r.mu.deadline = time.Now().Add(remaining)
	}
}

// enlist has the resources enlisted. It does not wait. With no names it only makes the transaction
// known.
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

// clearDelegate has the coordinator not be asked to leave the decision to a branch, unless it was.
func (r *registrar) clearDelegate() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.request.Delegate = ""
}

// run sends requests until every pending resource is enlisted, or one failed: the transaction can
// only roll back then, and resources that are added later are ignored.
func (r *registrar) run() {
	for first := true; ; first = false {
		req, ok := r.nextRequest(first)
		if !ok {
			return
		}
		begun, err := r.decider.Begin(r.ctx, req)
		switch {
		case err == nil && begun.ID.IsZero():
			err = fmt.Errorf("client: the coordinator returned no transaction id")
		case err == nil && !req.ID.IsZero() && begun.ID != req.ID:
			err = fmt.Errorf("client: the coordinator answered for transaction %s instead of %s",
				begun.ID, req.ID)
		}
		r.recordResponse(begun, err)
	}
}

// nextRequest is the next request. The first of a run is sent also if it names no resource.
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
		// Only who decides may enlist more, where that was left to a branch.
		req = txn.BeginRequest{ID: r.mu.begun.ID, Part: r.request.Part,
			Delegate: delegateResource(r.mu.begun)}
	case !slices.Contains(r.mu.pending, req.Delegate):
		req.Delegate = ""
	}
	req.Resources = r.mu.pending
	r.mu.pending = nil
	return req, true
}

// delegateResource is the resource to which the decision was left, or empty.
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
	if err != nil {
		r.mu.err = err
		return
	}
	r.mu.begun = begun
	r.setDeadline(begun.Timeout)
}

// txID is the id, if the coordinator has given one.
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

// wait returns once every pending resource is enlisted: from then on, and not earlier, its branches
// may be prepared. An error is the coordinator's, or ctx has ended.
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

// close ends a request that is still under way, and joins the goroutine.
func (r *registrar) close() {
	r.stop()
	r.wg.Wait()
}
