package coordinator

import (
	"sync"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// input is a message to the loop: an event with its pending request, the cancellation of a request,
// or a function to run in the loop.
type input struct {
	event    protocol.Event
	request  *pendingRequest
	canceled bool
	do       func(*loop)
}

// pendingRequest is a request whose caller waits for the reply.
type pendingRequest struct {
	// reply is buffered, so the loop never blocks on a caller.
	reply chan protocol.Reply
	// event carries the request id that the core assigned. Only the loop accesses it.
	event protocol.Event
	// caller identifies the client for access control.
	caller Caller
	// trace is the span that the request belongs to, or nil.
	trace *txn.Trace
}

// mailbox is the loop's inbox. maxRequests limits the requests of callers. Other inputs must never
// be rejected, and need no limit: a request is cancelled at most once, and each call to a resource
// has one response. So the loop cannot deadlock on its own mailbox.
type mailbox struct {
	mu struct {
		sync.Mutex
		inputs   []input
		requests int
		closed   bool
	}
	wake chan struct{}
}

// maxRequests bounds the requests that wait for the loop.
const maxRequests = 65_536

func newMailbox() *mailbox { return &mailbox{wake: make(chan struct{}, 1)} }

// put enqueues inputs. It returns false if a request exceeds maxRequests or the mailbox is closed.
func (b *mailbox) put(in ...input) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.closed {
		return false
	}
	for _, i := range in {
		if i.request != nil && !i.canceled {
			if b.mu.requests >= maxRequests {
				return false
			}
			b.mu.requests++
		}
	}
	b.mu.inputs = append(b.mu.inputs, in...)
	select {
	case b.wake <- struct{}{}:
	default:
	}
	return true
}

// takeAll removes and returns all inputs. It reuses buf for the next inputs.
func (b *mailbox) takeAll(buf []input) []input {
	b.mu.Lock()
	defer b.mu.Unlock()
	buf, b.mu.inputs = b.mu.inputs, buf[:0]
	b.mu.requests = 0
	return buf
}

func (b *mailbox) isClosed() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.closed
}

// close rejects all further inputs, and returns the unprocessed inputs.
func (b *mailbox) close() []input {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.closed = true
	left := b.mu.inputs
	b.mu.inputs = nil
	return left
}
