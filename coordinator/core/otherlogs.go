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
//	(both)      it has a session or a prepared branch at two of them
//	(orphaned)  it has a prepared branch at one, and no session there: it may have committed the
//	            other branch anywhere before it died
//	(left)      it has a prepared branch at one, and has left another since it last had none
//
// CheckRead waits for a look that begins after the snapshots were opened. If a look differs from
// the one before, or a log has come and gone in between, older tokens expire.

// otherLogs is what the last look at a resource has found.
type otherLogs struct {
	participant.Logs
	// left are the logs that were there at an earlier look.
	left []txn.LogID
}

// maxLeft bounds otherLogs.left.
const maxLeft = 64

// logLanes returns the lanes of a read that can be asked for other logs.
func (c *Core) logLanes(resources []string) (lanes []*lane) {
	if len(resources) < 2 {
		return nil
	}
	for _, name := range resources {
		if l := c.byName[name]; l != nil && l.keeper.res.ListsLogs {
			lanes = append(lanes, l)
		}
	}
	return lanes
}

// startRead looks first if a resource has had no look, or if the last ones would refuse the read.
func (c *Core) startRead(e protocol.StartRead) {
	lanes := c.logLanes(e.Request.Resources)
	isNew := func(l *lane) bool { return l.others.Arrivals == 0 && !l.cannotList }
	if !slices.ContainsFunc(lanes, isNew) && refuseOtherLogs(lanes) == nil {
		c.m.Step(e)
		return
	}
	// After a failed look the machine waits for the resource, and CheckRead looks again.
	c.awaitRound(e.Req, ListLogs, lanes, func(answers []error) {
		if err := refuseOtherLogs(lanes); err != nil && cmp.Or(answers...) == nil {
			c.reply(protocol.Reply{Req: e.Req, Err: err})
		} else {
			c.m.Step(e)
		}
	})
}

func (c *Core) checkRead(e protocol.CheckRead) {
	names := make([]string, len(e.Request.Snapshots))
	for i, s := range e.Request.Snapshots {
		names[i] = s.Resource
	}
	lanes := c.logLanes(names)
	if len(lanes) == 0 {
		c.m.Step(e)
		return
	}
	c.awaitRound(e.Req, ListLogs, lanes, func(answers []error) {
		err := cmp.Or(answers...)
		if err == nil {
			err = refuseOtherLogs(lanes)
		}
		if err != nil {
			c.reply(protocol.Reply{Req: e.Req, Err: err})
			// This only ends the hold of the read.
			e = protocol.CheckRead{Request: txn.ReadCheck{Token: e.Request.Token}}
		}
		c.m.Step(e)
	})
}

// takeLogs takes the answer to ListLogs.
func (l *lane) takeLogs(now participant.Logs, err error) {
	l.cannotList = errors.Is(err, errors.ErrUnsupported)
	switch {
	case deposed(err):
		l.c.fail(fmt.Errorf("resource %s: %w", l.name, err))
		return
	case l.cannotList:
		err = nil
	case err != nil:
		err = txn.Refusef(txn.ReasonNotReady, "snapshots", "%q cannot be asked which logs work "+
			"there: %s", l.name, short(err.Error())).At(l.name)
	default:
		l.noteLogs(now)
	}
	l.endRound(ListLogs, err)
}

func (l *lane) noteLogs(now participant.Logs) {
	now.Others = slices.DeleteFunc(now.Others, func(o participant.OtherLog) bool {
		return l.c.adopts(o.Log)
	})
	before := l.others.Logs
	l.others.Logs = now
	for _, o := range before.Others {
		if !l.others.has(o.Log) && !slices.Contains(l.others.left, o.Log) {
			l.others.left = append(l.others.left[max(0, len(l.others.left)-maxLeft+1):], o.Log)
		}
	}
	isSame := now.Arrivals == before.Arrivals && slices.EqualFunc(now.Others, before.Others,
		func(a, b participant.OtherLog) bool {
			return a.Log == b.Log && a.Connected == b.Connected
		})
	if rm := l.c.m.RM(l.name); rm != 0 && !isSame {
		l.c.m.Step(protocol.ExpireReads{RM: rm})
	}
}

func (o *otherLogs) has(log txn.LogID) bool {
	return slices.ContainsFunc(o.Others, func(o participant.OtherLog) bool { return o.Log == log })
}

// refuseOtherLogs names a log by which a read of the lanes could be wrong. If there is none, it
// forgets the logs that have left them.
func refuseOtherLogs(lanes []*lane) error {
	refuse := func(l *lane, log txn.LogID, where string) error {
		return txn.Refusef(txn.ReasonOtherLog, "resources", "log %s %s, and this coordinator "+
			"runs on log %s: the read could show half of a transaction. %s", log, where,
			l.c.log.ID(), otherLogCure).At(l.name)
	}
	for _, l := range lanes {
		for _, o := range l.others.Others {
			if !o.Connected { // (orphaned)
				return refuse(l, o.Log, fmt.Sprintf("has left prepared branches at %q, which its "+
					"coordinator or gavel recover has to finish", l.name))
			}
			for _, second := range lanes {
				hasLeft := o.Prepared && slices.Contains(second.others.left, o.Log)
				if second != l && (second.others.has(o.Log) || hasLeft) { // (both), (left)
					return refuse(l, o.Log, fmt.Sprintf("works at %q and %q", l.name, second.name))
				}
			}
		}
	}
	for _, l := range lanes {
		l.others.left = nil
	}
	return nil
}

const otherLogCure = "Let all applications of these databases use one coordinator, or " +
	"coordinators that share one log"

// listOtherLogs notes for operators which other logs a listing shows.
func (k *keeper) listOtherLogs(l participant.Listing) {
	var logs []txn.LogID
	add := func(log txn.LogID) {
		if log != k.c.log.ID() && len(logs) < maxLeft && !slices.Contains(logs, log) &&
			!k.c.adopts(log) {
			logs = append(logs, log)
		}
	}
	for _, c := range l.Coordinators {
		add(c.Log)
	}
	for _, b := range l.Branches {
		if b.Ours || b.Blocked != "" {
			add(b.Name.Log)
		}
	}
	slices.Sort(logs)
	if slices.Equal(logs, k.status.OtherLogs) {
		return
	}
	if k.status.OtherLogs = logs; len(logs) == 0 {
		k.c.line(slog.LevelInfo, "no other log works at the resource", "resource", k.res.Name)
		return
	}
	k.c.line(slog.LevelWarn, "another log works at the resource", "resource", k.res.Name,
		"what", k.status.DescribeOtherLogs(), "fix", otherLogCure)
}

// DescribeOtherLogs says which other logs work at the resource and what that means, or nothing.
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
