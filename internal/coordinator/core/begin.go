package core

import (
	"cmp"
	"container/heap"
	"errors"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// admitBegin passes a Begin to the machine once all of its resources are usable:
//
//	registered, and answered in this epoch  admitted
//	answers, but is misconfigured           refused at once, with the finding and its fix
//	no answer yet in this epoch             waits for an answer
//	answered before, but no longer          admitted until [outageAfter], and then refused
//
// A resource that an earlier epoch registered must also respond, because the response names the
// role that must own its branches. Otherwise the coordinator might be unable to finish a branch.
//
// Applications, coordinator and databases often start together, so a silent resource is probably
// starting. A misconfigured resource stays unusable until an operator fixes it. Waiting for that
// resource would only hide the reason while the application's other branches hold their locks.
//
// A Begin waits until shortly before its caller's deadline, and is then rejected with the reason. A
// resource never delays transactions that do not use it.
func (c *Core) admitBegin(b protocol.Begin, deadline protocol.Instant) {
	// Do not wait for resources if the machine's reply does not depend on them.
	skipResources := b.Request.ID.IsZero() && (c.draining || !c.hasRoom || c.machine.Repeats(b))
	if err := RefuseIfMissing(c.log); err != nil && b.Request.ID.IsZero() && !skipResources {
		c.refuseBegin(b, err)
		return
	}
	for _, name := range b.Request.Resources {
		rq := c.byName[name]
		if rq == nil || skipResources {
			break
		}
		if rq.mode != txn.ResourceNormal {
			c.refuseBegin(b, rq.modeError())
			return
		}
		switch rq.monitor.stage() {
		case stageUnknown:
			c.awaitResource(b, rq.monitor, deadline)
			return
		case stageUnavailable:
			rq.monitor.expeditePoll()
			c.refuseBegin(b, rq.monitor.notUsableError())
			return
		}
	}
	c.machine.Step(b)
}

// RefuseIfMissing returns an error that rejects new work if the log's files are missing, because a
// restart would not find them. Running transactions continue, because only this process can still
// finish them.
func RefuseIfMissing(log Log) error {
	if l, ok := log.(interface{ Missing() error }); ok {
		if err := l.Missing(); err != nil {
			return txn.Refusef(txn.ReasonLogUnreachable, "", "%v", err)
		}
	}
	return nil
}

func (c *Core) refuseBegin(b protocol.Begin, err error) {
	c.out.Replies = append(c.out.Replies, protocol.Reply{Req: b.Req, Err: err})
}

// waiter is a Begin that waits for a resource to become usable, or for a slot of a [slotPool].
type waiter struct {
	begin   protocol.Begin
	monitor *monitor
	// slots is the pool of the resource's server, if the request waits for a slot.
	slots    *slotPool
	resource string
	// deadline is when the request is rejected.
	deadline  protocol.Instant
	heapIndex int
}

// waiterHeap orders waiters by deadline.
type waiterHeap []*waiter

func (w waiterHeap) Len() int           { return len(w) }
func (w waiterHeap) Less(i, j int) bool { return w[i].deadline < w[j].deadline }
func (w waiterHeap) Swap(i, j int) {
	w[i], w[j] = w[j], w[i]
	w[i].heapIndex, w[j].heapIndex = i, j
}
func (w *waiterHeap) Push(x any) {
	x.(*waiter).heapIndex = len(*w)
	*w = append(*w, x.(*waiter))
}
func (w *waiterHeap) Pop() any {
	old := *w
	x := old[len(old)-1]
	old[len(old)-1] = nil
	*w = old[:len(old)-1]
	return x
}

// awaitResource queues a Begin until its resource is usable. A prefetch does not wait, because the
// response to a commit may be waiting for it.
func (c *Core) awaitResource(b protocol.Begin, mon *monitor, deadline protocol.Instant) {
	if c.draining || b.Request.Ahead || deadline <= c.now {
		c.beginOrRefuse(b)
		return
	}
	c.addWaiter(&waiter{begin: b, monitor: mon, deadline: deadline})
}

// addWaiter queues a request, or rejects it if MaxActive requests are already waiting.
func (c *Core) addWaiter(w *waiter) (kept bool) {
	if limit := c.cfg.Machine.MaxActive; len(c.waiters) >= limit {
		c.refuseBegin(w.begin, txn.Refusef(txn.ReasonOverloaded, "",
			"%d transactions already wait for resources (limit %d)", len(c.waiters), limit))
		return false
	}
	c.waiterByReq[w.begin.Req] = w
	heap.Push(&c.waiters, w)
	return true
}

const (
	// defaultBeginWait is the timeout of a Begin whose caller has no deadline.
	defaultBeginWait = protocol.Instant(10e9)
	// maxReplyMargin caps the time reserved for delivering the reply, which is otherwise a tenth of
	// the caller's remaining time.
	maxReplyMargin = protocol.Instant(500e6)
)

// waitDeadline returns a time shortly before the caller's deadline or the transaction's timeout.
func (c *Core) waitDeadline(b protocol.Begin) protocol.Instant {
	left := defaultBeginWait
	if b.Until != 0 {
		left = b.Until - c.now
	}
	if timeout := protocol.Instant(b.Request.Timeout); timeout > 0 {
		left = min(left, timeout)
	}
	return c.now + left - min(left/10, maxReplyMargin)
}

// removeWaiter removes a waiting Begin, and reports whether it existed.
func (c *Core) removeWaiter(req protocol.ReqID) bool {
	w := c.waiterByReq[req]
	if w == nil {
		return false
	}
	delete(c.waiterByReq, req)
	heap.Remove(&c.waiters, w.heapIndex)
	if w.slots != nil {
		w.slots.removeWaiter(w)
	}
	return true
}

func (c *Core) expireWaiters() {
	for len(c.waiters) > 0 && c.waiters[0].deadline <= c.now {
		w := c.waiters[0]
		c.removeWaiter(w.begin.Req)
		if w.slots != nil {
			c.refuseNoSlot(w)
		} else {
			c.beginOrRefuse(w.begin)
		}
	}
}

// beginOrRefuse ends a wait: it refuses the Begin if one of its resources is not usable.
func (c *Core) beginOrRefuse(b protocol.Begin) {
	for _, name := range b.Request.Resources {
		if rq := c.byName[name]; rq != nil && rq.monitor.stage() != stageUsable {
			c.refuseBegin(b, rq.monitor.notUsableError())
			return
		}
	}
	c.machine.Step(b)
}

// retryBegins retries the Begins that wait for mon, in arrival order. A nil mon matches all.
func (c *Core) retryBegins(mon *monitor) {
	var retries []*waiter
	for _, w := range c.waiters {
		if w.slots == nil && (mon == nil || w.monitor == mon) {
			retries = append(retries, w)
		}
	}
	slices.SortFunc(retries, func(a, b *waiter) int {
		return cmp.Compare(a.begin.Req, b.begin.Req)
	})
	for _, w := range retries {
		c.removeWaiter(w.begin.Req)
		c.admitBegin(w.begin, w.deadline)
	}
}

// stage is the readiness of a resource for transactions.
type stage uint8

const (
	// stageUnknown: the resource's next response will decide.
	stageUnknown stage = iota
	// stageUsable: transactions may use the resource.
	stageUsable
	// stageUnavailable: the resource cannot be reached, or an operator must fix it.
	stageUnavailable
)

func (mon *monitor) stage() stage {
	switch _, isMisconfigured := errors.AsType[*setupError](mon.status.Err); {
	case mon.fault != nil, mon.contact.isLost:
		return stageUnavailable
	case mon.status.Err != nil && !isMisconfigured:
		return stageUnknown // No poll has succeeded yet.
	case mon.described && mon.c.machine.Registered(mon.resource.Name):
		return stageUsable
	case isMisconfigured:
		return stageUnavailable
	}
	return stageUnknown
}

// setupError marks an error that prevents registration until an operator fixes the resource.
type setupError struct{ error }

// Unwrap returns the underlying error.
func (e *setupError) Unwrap() error { return e.error }

// isLoginRejected reports whether a database rejected the coordinator's login. SQLSTATE class 28 is
// a bad role or password, 3D000 is an unknown database, and 08P01 comes from a pooler that rejects
// the session settings.
func isLoginRejected(err error) bool {
	state := findSQLState(err)
	return strings.HasPrefix(state, "28") || state == "3D000" || state == "08P01"
}

const sqlStateLockTimeout = "55P03"

func findSQLState(err error) string {
	if e, ok := errors.AsType[interface {
		error
		SQLState() string
	}](err); ok {
		return e.SQLState()
	}
	return ""
}

// notUsableError returns the refusal of a Begin, with the resource's last error.
func (mon *monitor) notUsableError() error {
	why := cmp.Or(mon.fault, mon.status.Err)
	if why == nil {
		why = errors.New("the resource has not answered the coordinator yet")
	}
	refusal := txn.Refusef(txn.ReasonNotReady, "resources",
		"resource %s cannot take part in transactions yet: %v", mon.resource.Name, why)
	refusal.IsOutage = mon.contact.isLost
	return refusal.At(mon.resource.Name)
}
