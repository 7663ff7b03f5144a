package core

import (
	"errors"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// An application may still reach a database that the coordinator has lost. Its new transactions
// would commit, stay invisible at that database, and fill the prepared slots. So a resource takes
// no new work during an outage, which is also when its status shows an error:
//
//	           begins                                       ends
//	(failing)  polls have failed for restartGrace           a listing arrives
//	(silent)   a call and silentPings pings are unanswered  a listing or a ping's response arrives
//
// A broken connection, a short restart or one slow poll is therefore no outage. A resource that
// supports no pings is never silent; its polls fail at their timeout.
//
//	last response    poll  ping      ping      ping      silent
//	0 s ──────────── 1 ─── 1.25 ──── 1.75 ──── 2.25 ──── 2.75
const (
	restartGrace = protocol.Instant(1500 * time.Millisecond)
	// recheckInterval separates the polls after a failed poll, and the pings before an outage.
	recheckInterval = protocol.Instant(500 * time.Millisecond)
	// The first ping needs quietTime without any response, and a call that has run for slowCall.
	quietTime   = protocol.Instant(1250 * time.Millisecond)
	slowCall    = protocol.Instant(250 * time.Millisecond)
	silentPings = 3
	// outagePingInterval is longer than recheckInterval, because each ping leaves a connection in
	// the accept queue of a paused server.
	outagePingInterval = protocol.Instant(1500 * time.Millisecond)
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
	silentAt            protocol.Instant
	// graceEnd is restartGrace after the first of the consecutive failed polls, or zero.
	graceEnd protocol.Instant
	// polledAt is the start of the latest poll, and respondedAt the time of the latest response.
	polledAt, respondedAt protocol.Instant
	// nextPing is zero while no response is awaited.
	nextPing                      protocol.Instant
	unansweredPings, runningPings int
}

func (c *contact) isLost() bool { return c.isFailing || c.isSilent }

// recordPollEnd takes the result of a poll, and reports whether the status must show that result.
func (mon *monitor) recordPollEnd(err error) bool {
	c, now := &mon.contact, mon.c.now
	_, isMisconfigured := errors.AsType[*setupError](err)
	if err == nil || isMisconfigured || !mon.described {
		if err == nil && c.graceEnd != 0 {
			mon.recordRecovery()
		}
		c.graceEnd, c.isFailing = 0, false
		return err != nil || !c.isSilent
	}
	if c.graceEnd == 0 {
		c.graceEnd = now + restartGrace
	}
	if now-c.polledAt < slowCall {
		c.unansweredPings = 0 // A prompt error is no silence.
	}
	mon.nextPoll = min(mon.nextPoll, now+recheckInterval)
	if _, isOtherDatabase := errors.AsType[identityError](err); isOtherDatabase ||
		now >= c.graceEnd {
		mon.beginOutage()
		c.isFailing = true
	}
	return c.isLost() || !mon.status.Up
}

// recordResponse notes a call that has succeeded.
func (mon *monitor) recordResponse(what What) {
	c := &mon.contact
	if !c.isLost() {
		c.respondedAt, c.nextPing, c.unansweredPings = mon.c.now, 0, 0
		return
	}
	switch {
	case what == List && mon.helloAccepted, what == Ping && c.isSilent:
		// Do not wait for the end of the poll. Its sweep can take long after an outage, and its
		// call may hang on a dead connection.
		mon.endOutage()
	case what == Ping:
		mon.pollNow, c.unansweredPings = true, 0
	}
}

// beginOutage polls the other resources, whose listings show the branches that now wait in vain.
func (mon *monitor) beginOutage() {
	if mon.contact.isLost() {
		return
	}
	for _, other := range mon.c.monitors {
		if other != mon {
			other.pollNow = true
			mon.c.scheduler.wake(other.queue)
		}
	}
}

func (mon *monitor) endOutage() {
	mon.contact = contact{respondedAt: mon.c.now, runningPings: mon.contact.runningPings}
	mon.queue.pending.skipBackoff(mon.c.now)
	mon.setError(mon.fault)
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
		c.nextPing, c.unansweredPings = 0, 0
		return
	case c.nextPing == 0:
		c.nextPing = max(c.respondedAt+quietTime, now+slowCall)
		return
	case now < c.nextPing:
		return
	case now > c.nextPing+maxTimerDelay:
		c.unansweredPings = 0
	case c.unansweredPings >= silentPings && !c.isSilent:
		mon.beginOutage()
		c.isSilent, c.silentAt = true, now
		mon.setError(errSilent)
	}
	if c.nextPing = now + recheckInterval; c.isLost() {
		c.nextPing = now + outagePingInterval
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
		(mon.isPolling || mon.queue.runningCalls > 0 || mon.contact.isLost())
}

// statementGrace is how long an application's statement may wait at a silent resource. Ending a
// transaction costs more than refusing a new one.
const statementGrace = protocol.Instant(3 * time.Second)

// CheckSilence returns a refusal if statements should no longer wait for the resource. A failing
// resource gets none: its statements fail without help, or only its sidecar has stopped.
func (c *Core) CheckSilence(resource string) error {
	rq := c.byName[resource]
	if rq == nil || rq.mode == txn.ResourcePaused {
		return nil
	}
	if k := rq.monitor.contact; !k.isSilent || c.now < k.silentAt+statementGrace {
		return nil
	}
	return rq.monitor.notUsableError()
}

// abortStranded rolls back the transactions of these prepared branches that still need the vote of
// a lost resource.
func (c *Core) abortStranded(prepared []protocol.SweptName) {
	if len(prepared) == 0 {
		return
	}
	for _, mon := range c.monitors {
		// A paused resource gets no calls, so it may have returned unnoticed.
		if !mon.contact.isLost() || mon.queue.mode == txn.ResourcePaused {
			continue
		}
		for _, b := range prepared {
			c.machine.Step(protocol.Stranded{ID: b.Name.ID(), Resource: mon.resource.Name})
		}
	}
}
