package core

import (
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// Some requests and replies must wait for a resource call that starts after they arrive. All
// waiters that arrive during one call share the next call. Each shared call is a round.

// roundWaiter is one request or reply that waits.
type roundWaiter struct {
	req protocol.ReqID
	// remaining counts the resources that have yet to answer.
	remaining int
	// answers holds the results so far, with nil for a success.
	answers []error
	onDone  func(answers []error)
}

// round holds the waiters of the running call and of the next call, for one method and resource.
type round struct {
	running, next []*roundWaiter
}

// awaitRound calls onDone after a new call to each resource. The queues must not be empty.
func (c *Core) awaitRound(
	req protocol.ReqID, what What, queues []*resourceQueue, onDone func([]error),
) {
	b := &roundWaiter{req: req, remaining: len(queues), onDone: onDone}
	c.roundWaiters[req] = b
	for _, rq := range queues {
		r := rq.round(what)
		r.next = append(r.next, b)
		c.scheduler.wake(rq)
	}
}

// joinRound is like awaitRound, but also accepts the response to a call that is already running.
func (c *Core) joinRound(
	req protocol.ReqID, what What, queues []*resourceQueue, onDone func([]error),
) {
	c.awaitRound(req, what, queues, onDone)
	for _, rq := range queues {
		if r := rq.round(what); r.running != nil {
			last := len(r.next) - 1
			r.running = append(r.running, r.next[last])
			if r.next = r.next[:last]; last == 0 {
				r.next = nil
			}
		}
	}
}

// Waiting counts the requests and replies that wait for a Confirm or ListLogs call.
func (c *Core) Waiting() int { return len(c.roundWaiters) }

func (rq *resourceQueue) round(what What) *round { return &rq.rounds[what-Confirm] }

// startRounds starts the calls for which callers wait.
func (rq *resourceQueue) startRounds() {
	for _, what := range []What{Confirm, ListLogs} {
		if r := rq.round(what); r.running == nil && r.next != nil {
			r.running, r.next = r.next, nil
			rq.c.startCall(rq.name, what).Paused = rq.mode == txn.ResourcePaused
		}
	}
}

// endRound records a response, and releases the uncancelled waiters that now have all responses.
func (rq *resourceQueue) endRound(what What, err error) {
	r := rq.round(what)
	roundWaiters := r.running
	r.running = nil
	for _, b := range roundWaiters {
		b.answers = append(b.answers, err)
		if b.remaining--; b.remaining == 0 && rq.c.roundWaiters[b.req] == b {
			delete(rq.c.roundWaiters, b.req)
			b.onDone(b.answers)
		}
	}
}

// hasRounds reports whether a caller waits for the queue.
func (rq *resourceQueue) hasRounds() bool {
	for _, r := range rq.rounds {
		if r.running != nil || r.next != nil {
			return true
		}
	}
	return false
}
