package core

import (
	"errors"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// An application may still reach a database that the coordinator has lost. Its new transactions
// would commit, stay invisible at that database, and fill the prepared slots. So a resource takes
// no new work during an outage, which is also when its status shows an error.
//
// Each resource has one clock, which starts at its first failed or unanswered call. The outage
// begins after outageAfter, so work waits out a restart or a snapshot, as it does without gavel.
//
//	           the resource                                 the clock and the outage end when
//	(failing)  fails its polls                              a listing arrives
//	(silent)   leaves a call and its pings unanswered       any response arrives
//
// A resource that supports no pings is never silent; its polls fail at their timeout.
const (
	outageAfter = protocol.Instant(10 * time.Second)
	// urgentPollInterval separates the polls while an outage refuses work.
	urgentPollInterval = protocol.Instant(100 * time.Millisecond)
	// recheckInterval separates the polls after a failed poll, and the first pings.
	recheckInterval = protocol.Instant(500 * time.Millisecond)
	// The first ping needs quietTime without any response, and a call that has run for slowCall.
	quietTime   = protocol.Instant(1250 * time.Millisecond)
	slowCall    = protocol.Instant(250 * time.Millisecond)
	silentPings = 3
	// After lostVotePolls prompt errors, a failed PREPARE no longer keeps other branches locked.
	// Fewer errors may be a broken connection, after which the resource can still give its vote.
	lostVotePolls = 3
	// silentPingInterval is longer than recheckInterval, because each ping leaves a connection in
	// the accept queue of a paused server.
	silentPingInterval = protocol.Instant(1500 * time.Millisecond)
	// A timer that is later than maxTimerDelay shows that this process has stalled. Responses may
	// then be waiting to be read, so the pings so far prove nothing.
	maxTimerDelay = protocol.Instant(250 * time.Millisecond)
)

const (
	// PingTimeout is the time after which the driver must fail a Ping call.
	PingTimeout = 2 * time.Second
	// MaxPings limits the concurrent Ping calls to one resource.
	MaxPings = 4
)

var errSilent = errors.New("the resource responds to no call, not even on a new connection")

// contact is what the calls show about the route to a resource.
type contact struct {
	// isFailing and isSilent are the rows of the table above.
	isFailing, isSilent bool
	// isLost is set during an outage. outageAt is when the clock expires, or zero.
	isLost   bool
	outageAt protocol.Instant
	// promptErrors counts the polls that have failed without a wait since the clock started.
	promptErrors int
	// polledAt is the start of the latest poll, and respondedAt the time of the latest response.
	polledAt, respondedAt protocol.Instant
	// nextPing is zero while no response is awaited.
	nextPing                      protocol.Instant
	unansweredPings, runningPings int
}

func (c *contact) startClock(at protocol.Instant) {
	if c.outageAt == 0 {
		c.outageAt = at + outageAfter
	}
}

// stopWaiting forgets the unanswered calls. The clock of a failing resource keeps running.
func (c *contact) stopWaiting() {
	c.nextPing, c.unansweredPings = 0, 0
	if !c.isFailing && !c.isSilent {
		c.outageAt = 0
	}
}

// classifyListError turns a lasting lock on one of gavel's tables into a set-up error, which the
// status shows. It is no outage while the database finishes branches.
func (mon *monitor) classifyListError(err error) error {
	isLasting := mon.status.Err != nil || mon.contact.isFailing && mon.c.now >= mon.contact.outageAt
	if isLasting && findSQLState(err) == sqlStateLockTimeout && !mon.queue.isDown() {
		return &setupError{err}
	}
	return err
}

// recordPollEnd takes the result of a poll, and reports whether the status must show that result.
func (mon *monitor) recordPollEnd(err error) bool {
	c, now := &mon.contact, mon.c.now
	_, isMisconfigured := errors.AsType[*setupError](err)
	if err == nil || isMisconfigured || !mon.described {
		if c.isFailing && !c.isSilent {
			c.isFailing, c.isLost, c.promptErrors = false, false, 0
			c.stopWaiting()
		}
		return err != nil || !c.isLost
	}
	c.startClock(max(c.polledAt, c.respondedAt))
	if now-c.polledAt < slowCall {
		c.unansweredPings, c.isSilent = 0, false // A prompt error is no silence.
		if c.promptErrors++; c.promptErrors == lostVotePolls {
			mon.pollOthers()
		}
	}
	mon.nextPoll = min(mon.nextPoll, now+recheckInterval)
	// The first failed poll may have timed out while this process was stalled.
	if _, isOtherDatabase := errors.AsType[identityError](err); isOtherDatabase ||
		c.isFailing && now >= c.outageAt {
		mon.beginOutage()
	}
	c.isFailing = true
	return c.isLost || !mon.status.Up
}

// recordResponse notes a call that has succeeded.
func (mon *monitor) recordResponse(what What) {
	switch c := &mon.contact; {
	case c.isSilent, c.isFailing && what == List && mon.helloAccepted:
		// Do not wait for the end of the poll. Its sweep can take long after an outage, and its
		// call may hang on a dead connection.
		mon.regainContact()
	case !c.isLost:
		c.respondedAt = mon.c.now
		c.stopWaiting()
	case what == Ping:
		mon.pollNow, c.unansweredPings = true, 0
	}
}

func (mon *monitor) beginOutage() {
	if !mon.contact.isLost {
		mon.contact.isLost = true
		mon.pollOthers()
	}
}

// pollOthers polls the other resources, whose listings show the branches that now wait in vain.
func (mon *monitor) pollOthers() {
	for _, other := range mon.c.monitors {
		if other != mon {
			other.pollNow = true
			mon.c.scheduler.wake(other.queue)
		}
	}
}

// regainContact stops the clock, and ends an outage.
func (mon *monitor) regainContact() {
	wasLost := mon.contact.isLost
	mon.contact = contact{respondedAt: mon.c.now, runningPings: mon.contact.runningPings}
	mon.queue.pending.skipBackoff(mon.c.now)
	if mon.recordRecovery(); wasLost {
		mon.setError(mon.fault)
	}
}

// refuseSlotWaiters ends the waits for a slot at a lost resource, which frees no slots.
func (mon *monitor) refuseSlotWaiters() {
	if !mon.contact.isLost || mon.queue.slots == nil {
		return
	}
	for _, w := range slices.Clone(mon.queue.slots.waiters) {
		if w.resource == mon.resource.Name {
			mon.c.removeWaiter(w.begin.Req)
			mon.c.refuseBegin(w.begin, mon.notUsableError())
		}
	}
}

// expeditePoll is called for a refused request. The database may already be back.
func (mon *monitor) expeditePoll() {
	if mon.contact.isLost {
		mon.nextPoll = min(mon.nextPoll, mon.contact.polledAt+urgentPollInterval)
		mon.c.scheduler.wake(mon.queue)
	}
}

func (mon *monitor) recordRecovery() {
	mon.recoveredAt = mon.c.now
	mon.nextQuickCheck = 0 // The server may have restarted with other settings.
}

// maybePing sends the next ping if it is due, and detects silence.
func (mon *monitor) maybePing() {
	c, now := &mon.contact, mon.c.now
	switch {
	case !mon.needsPings():
		c.stopWaiting()
		return
	case c.nextPing == 0:
		c.startClock(now)
		c.nextPing = max(c.respondedAt+quietTime, now+slowCall)
		return
	case now < c.nextPing:
		return
	case now > c.nextPing+maxTimerDelay:
		c.unansweredPings = 0
	case c.unansweredPings >= silentPings:
		if c.isSilent = true; now >= c.outageAt && !c.isLost {
			mon.beginOutage()
			mon.setError(errSilent)
		}
	}
	if c.nextPing = now + recheckInterval; c.isLost || c.isSilent {
		c.nextPing = now + silentPingInterval
	}
	if now < c.outageAt {
		c.nextPing = min(c.nextPing, c.outageAt)
	}
	if c.runningPings < MaxPings {
		c.runningPings++
		c.unansweredPings++
		mon.c.startCall(mon.resource.Name, Ping)
	}
}

// needsPings reports whether a response is awaited. No call may overtake the epoch's Hello.
func (mon *monitor) needsPings() bool {
	return mon.resource.Pings && mon.helloAccepted && mon.queue.mode != txn.ResourcePaused &&
		(mon.isPolling || mon.queue.runningCalls > 0 || mon.contact.isLost || mon.contact.isSilent)
}

// CheckSilence returns a refusal if statements should no longer wait for the resource. A failing
// resource gets none: its statements fail without help, or only its sidecar has stopped.
func (c *Core) CheckSilence(resource string) error {
	rq := c.byName[resource]
	if rq == nil || rq.mode == txn.ResourcePaused {
		return nil
	}
	if k := rq.monitor.contact; !k.isSilent || !k.isLost {
		return nil
	}
	return rq.monitor.notUsableError()
}

// abortStranded rolls back the transactions of these prepared branches that still need the vote of
// a lost resource. Before the outage, it spares those whose clients may still send that vote.
func (c *Core) abortStranded(prepared []protocol.SweptName) {
	if len(prepared) == 0 {
		return
	}
	for _, mon := range c.monitors {
		// A paused resource gets no calls, so it may have returned unnoticed.
		k := mon.contact
		if !k.isLost && k.promptErrors < lostVotePolls || mon.queue.mode == txn.ResourcePaused {
			continue
		}
		for _, b := range prepared {
			c.machine.Step(protocol.Stranded{ID: b.Name.ID(), Resource: mon.resource.Name,
				IfRequested: !k.isLost})
		}
	}
}
