package core

import (
	"errors"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
)

// An application may still reach a database that the coordinator has lost. Its new transactions
// would commit, stay invisible at that database, and fill the prepared slots. So admission follows
// the polls, whose last error is also the verdict's evidence:
//
//	(slow)     a poll has had no response for maxSilence  a Begin waits for any response
//	(failed)   the last poll failed                       a Begin waits for a new poll
//	(silent)   the last poll was slow, and then failed    a Begin is refused at once
//
// So one broken connection refuses no transaction. A busy database is not slow while it responds to
// other calls.
const (
	maxSilence = protocol.Instant(2 * time.Second)
	// minPollInterval limits the polls that waiting Begins request.
	minPollInterval = protocol.Instant(100 * time.Millisecond)
)

// contact is what the polls show about the route to a resource.
type contact struct {
	// isAwaited: a call of the running poll has had no response. quietSince is the start of that
	// call, or the time of a later response to another call.
	isAwaited  bool
	quietSince protocol.Instant
	// hasFailed and isSilent are the rows of the table above.
	hasFailed, isSilent bool
	// polledAt is the start of the latest poll, and lastReq the last request before that.
	polledAt protocol.Instant
	lastReq  protocol.ReqID
}

func (c *contact) isSlow(now protocol.Instant) bool {
	return c.isAwaited && now-c.quietSince >= maxSilence
}

// recordPollEnd takes the poll's error. A resource that fails a check has responded.
func (c *contact) recordPollEnd(err error, now protocol.Instant) {
	_, isMisconfigured := errors.AsType[*setupError](err)
	c.hasFailed = err != nil && !isMisconfigured
	c.isSilent, c.isAwaited = c.hasFailed && c.isSlow(now), false
}

// stage returns the stage of a registered resource for the Begin with this request id.
func (c *contact) stage(req protocol.ReqID, isPolling bool, now protocol.Instant) stage {
	switch {
	case c.isSilent, c.hasFailed && !isPolling && req <= c.lastReq:
		return stageUnavailable
	case c.hasFailed, c.isSlow(now):
		return stageUnknown
	}
	return stageUsable
}

// startPollCall starts a Describe or List. A periodic check is never slow: it opens a new
// connection, which can take seconds while the open connections work.
func (mon *monitor) startPollCall(what What) *Call {
	if !mon.contact.isAwaited && !mon.checkingSetup {
		mon.contact.isAwaited, mon.contact.quietSince = true, mon.c.now
	}
	return mon.c.startCall(mon.resource.Name, what)
}

// recordResponse notes a call that has succeeded.
func (mon *monitor) recordResponse(what What) {
	c := &mon.contact
	hadWaiters := c.hasFailed || c.isSlow(mon.c.now)
	c.quietSince, c.isSilent = mon.c.now, false
	c.isAwaited = c.isAwaited && what != List && what != Describe
	// The poll ends only after the sweep, which can take long after an outage. Without the
	// resolver lock, the poll will fail, because no branch can be finished.
	c.hasFailed = c.hasFailed && (what != List || !mon.helloAccepted)
	if hadWaiters && !c.hasFailed {
		mon.c.retryBegins(mon)
	}
}

// requestPoll starts the next poll early for a Begin that waits after a failed poll.
func (mon *monitor) requestPoll() {
	if mon.contact.hasFailed && mon.described {
		mon.nextPoll = min(mon.nextPoll, mon.contact.polledAt+minPollInterval)
		mon.c.scheduler.wake(mon.queue)
	}
}
