package core

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// The machine compares snapshots only with the transactions of this log. So a read of several
// databases is refused if another log may have a transaction at two of them:
//
//	(both)      the log has a session or a prepared branch at two of the databases
//	(orphaned)  the log has a prepared branch but no session at a database: it may have
//	            committed the other branch anywhere before its coordinator died
//	(left)      the log has a prepared branch at one database, and has left another database
//	            since it last had no prepared branch
//	(adopted)   this log has adopted the log, which has a prepared branch at a database: the
//	            original may have committed the other branch after the copy was made
//
// The first three rules also apply to an adopted log, because its original may still be running.
//
// CheckRead waits for a ListLogs call that starts after the snapshots were opened. Existing read
// tokens expire if the response has changed, or if a log has connected and left between two calls.

// otherLogs is the result of the last ListLogs call at a resource.
type otherLogs struct {
	participant.Logs
	// departed lists the logs that an earlier call showed and a later call did not.
	departed []txn.LogID
	// staleAt is when barriers need another call.
	staleAt protocol.Instant
}

// maxOtherLogs bounds otherLogs.departed.
const maxOtherLogs = 64

// queuesThatListLogs returns the queues that support ListLogs, or nil for a single resource.
func (c *Core) queuesThatListLogs(resources []string) (queues []*resourceQueue) {
	if len(resources) < 2 {
		return nil
	}
	for _, name := range resources {
		if rq := c.byName[name]; rq != nil && rq.monitor.resource.ListsLogs {
			queues = append(queues, rq)
		}
	}
	return queues
}

// startRead first calls ListLogs if a resource has no cached response, or if the cached responses
// would reject the read.
func (c *Core) startRead(e protocol.StartRead) {
	queues := c.queuesThatListLogs(e.Request.Resources)
	isNew := func(rq *resourceQueue) bool {
		return rq.otherLogs.Arrivals == 0 && !rq.cannotListLogs
	}
	if !slices.ContainsFunc(queues, isNew) && checkOtherLogs(queues) == nil {
		c.machine.Step(e)
		return
	}
	// After a failed call the machine waits for the resource, and CheckRead calls again.
	c.awaitRound(e.Req, ListLogs, queues, func(answers []error) {
		if err := checkOtherLogs(queues); err != nil && cmp.Or(answers...) == nil {
			c.handleReply(protocol.Reply{Req: e.Req, Err: err})
		} else {
			c.machine.Step(e)
		}
	})
}

func (c *Core) checkRead(e protocol.CheckRead) {
	names := make([]string, len(e.Request.Snapshots))
	for i, s := range e.Request.Snapshots {
		names[i] = s.Resource
	}
	queues := c.queuesThatListLogs(names)
	if len(queues) == 0 {
		c.machine.Step(e)
		return
	}
	c.awaitRound(e.Req, ListLogs, queues, func(answers []error) {
		err := cmp.Or(answers...)
		if err == nil {
			err = checkOtherLogs(queues)
		}
		if err != nil {
			c.handleReply(protocol.Reply{Req: e.Req, Err: err})
			c.releaseReadHold(e.Request.Token)
			return
		}
		c.machine.Step(e)
	})
}

func (c *Core) releaseReadHold(token string) {
	c.machine.Step(protocol.CheckRead{Request: txn.ReadCheck{Token: token}})
}

func (rq *resourceQueue) handleListLogs(logs participant.Logs, err error) {
	rq.cannotListLogs = errors.Is(err, errors.ErrUnsupported)
	switch {
	case isDeposed(err):
		rq.c.fail(fmt.Errorf("resource %s: %w", rq.name, err))
		return
	case rq.cannotListLogs:
		err = nil
	case err != nil:
		err = txn.Refusef(txn.ReasonNotReady, "snapshots", "%q cannot be asked which logs work "+
			"there: %s", rq.name, truncateError(err.Error())).At(rq.name)
	default:
		rq.updateOtherLogs(logs)
	}
	if err == nil {
		rq.otherLogs.staleAt = rq.c.now + otherLogsMaxAge
	}
	rq.endRound(ListLogs, err)
}

func (rq *resourceQueue) updateOtherLogs(current participant.Logs) {
	before := rq.otherLogs.Logs
	rq.otherLogs.Logs = current
	for _, o := range before.Others {
		if !rq.otherLogs.has(o.Log) && !slices.Contains(rq.otherLogs.departed, o.Log) {
			departed := rq.otherLogs.departed
			rq.otherLogs.departed = append(departed[max(0, len(departed)-maxOtherLogs+1):], o.Log)
		}
	}
	isSame := current.Arrivals == before.Arrivals && slices.EqualFunc(current.Others, before.Others,
		func(a, b participant.OtherLog) bool {
			return a.Log == b.Log && a.Connected == b.Connected &&
				(a.Prepared == b.Prepared || !rq.c.hasAdopted(a.Log))
		})
	if rm := rq.c.machine.RM(rq.name); rm != 0 && !isSame {
		rq.c.machine.Step(protocol.ExpireReads{RM: rm})
	}
}

func (o *otherLogs) has(log txn.LogID) bool {
	return slices.ContainsFunc(o.Others, func(o participant.OtherLog) bool { return o.Log == log })
}

// checkOtherLogs returns an error if another log could make a read of these resources inconsistent.
// Otherwise it clears their departed logs.
func checkOtherLogs(queues []*resourceQueue) error {
	refuse := func(rq *resourceQueue, log txn.LogID, where string) error {
		fix := otherLogFix
		if rq.c.hasAdopted(log) {
			fix = adoptedLogFix
		}
		return txn.Refusef(txn.ReasonOtherLog, "resources", "log %s %s, and this coordinator "+
			"runs on log %s: the read could show half of a transaction. %s", log, where,
			rq.c.log.ID(), fix).At(rq.name)
	}
	for _, rq := range queues {
		for _, o := range rq.otherLogs.Others {
			if o.Prepared && rq.c.hasAdopted(o.Log) { // (adopted)
				return refuse(rq, o.Log, fmt.Sprintf("has left prepared branches at %q", rq.name))
			}
			if !o.Connected { // (orphaned)
				return refuse(rq, o.Log, fmt.Sprintf("has left prepared branches at %q, which its "+
					"coordinator or gavel recover has to finish", rq.name))
			}
			for _, second := range queues {
				hasLeft := o.Prepared && slices.Contains(second.otherLogs.departed, o.Log)
				if second != rq && (second.otherLogs.has(o.Log) || hasLeft) { // (both), (left)
					return refuse(rq, o.Log,
						fmt.Sprintf("works at %q and %q", rq.name, second.name))
				}
			}
		}
	}
	for _, rq := range queues {
		rq.otherLogs.departed = nil
	}
	return nil
}

const otherLogFix = "Let all applications of these databases use one coordinator, or " +
	"coordinators that share one log"

const adoptedLogFix = "That log was adopted. Stop its coordinators, and end the transactions " +
	"that gavel tx ls lists with gavel tx resolve. Reads resume a few seconds later"

// reportOtherLogs stores the other logs of a listing in the status, and logs any change.
func (mon *monitor) reportOtherLogs(listing participant.Listing) {
	var logs []txn.LogID
	add := func(log txn.LogID) {
		if log != mon.c.log.ID() && len(logs) < maxOtherLogs && !slices.Contains(logs, log) {
			logs = append(logs, log)
		}
	}
	for _, c := range listing.Coordinators {
		add(c.Log)
	}
	for _, b := range listing.Branches {
		// ResourceStatus.Undecided reports the branches of adopted logs.
		if (b.Ours || b.Blocked != "") && !mon.c.hasAdopted(b.Name.Log) {
			add(b.Name.Log)
		}
	}
	slices.Sort(logs)
	if slices.Equal(logs, mon.status.OtherLogs) {
		return
	}
	if mon.status.OtherLogs = logs; len(logs) == 0 {
		mon.c.logLine(slog.LevelInfo, "no other log works at the resource",
			"resource", mon.resource.Name)
		return
	}
	mon.c.logLine(slog.LevelWarn, "another log works at the resource",
		"resource", mon.resource.Name, "what", mon.status.DescribeOtherLogs(), "fix", otherLogFix)
}

// DescribeOtherLogs describes OtherLogs and their consequences, or returns "" if there are none.
func (s ResourceStatus) DescribeOtherLogs() string {
	if len(s.OtherLogs) == 0 {
		return ""
	}
	names := make([]string, len(s.OtherLogs))
	for i, log := range s.OtherLogs {
		names[i] = log.String()
	}
	return fmt.Sprintf("another log works at %s (%s): commits stay atomic, but locks, idempotency "+
		"keys and the search for deadlocks are not shared, and consistent reads of two databases "+
		"with that log are refused", s.Name, strings.Join(names, ", "))
}
