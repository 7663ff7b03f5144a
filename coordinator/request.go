package coordinator

import (
	"context"
	"fmt"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/txn"
)

// request sends an event to the loop and waits for its reply.
func (c *Coordinator) request(ctx context.Context, e protocol.Event) (protocol.Reply, error) {
	return c.requestAndNotify(ctx, e, func() {})
}

// requestAndNotify is request, and calls posted once later requests cannot overtake the event.
func (c *Coordinator) requestAndNotify(
	ctx context.Context, e protocol.Event, posted func(),
) (protocol.Reply, error) {
	req := &pendingRequest{reply: make(chan protocol.Reply, 1), caller: CallerOf(ctx)}
	if t := txn.TraceOf(ctx); !t.IsZero() {
		trace := t // The copy limits the heap allocation to traced requests.
		req.trace = &trace
	}
	isPosted := c.mailbox.put(input{event: e, request: req})
	posted()
	if !isPosted {
		return protocol.Reply{}, c.mailboxError()
	}
	for {
		var cause error
		select {
		case r := <-req.reply:
			return r, r.Err
		case <-ctx.Done():
			cause = context.Cause(ctx)
		case <-c.nextSpaceCheck():
			if c.Writable() {
				continue
			}
			cause = errUnwritable
		}
		// Cancel the request in the loop. Otherwise abandoned requests would fill memory, and a
		// Begin would start a transaction without a client.
		c.mailbox.put(input{event: e, request: req, canceled: true})
		return protocol.Reply{}, fmt.Errorf("%w: %w", txn.ErrUnknown, cause)
	}
}

// queryCore runs f in the loop and returns its result.
func queryCore[T any](ctx context.Context, c *Coordinator, f func(*core.Core) T) (T, error) {
	found := make(chan T, 1)
	var none T
	if !c.mailbox.put(input{do: func(l *loop) { found <- f(l.core) }}) {
		return none, c.stoppedError()
	}
	select {
	case v := <-found:
		return v, nil
	case <-c.loopDone:
		return none, c.stoppedError()
	case <-ctx.Done():
		return none, fmt.Errorf("coordinator: %w", context.Cause(ctx))
	}
}

// queryMachine is queryCore for an f that reads the machine.
func queryMachine[T any](
	ctx context.Context, c *Coordinator, f func(*protocol.Machine) T,
) (T, error) {
	return queryCore(ctx, c, func(k *core.Core) T { return f(k.Machine()) })
}
