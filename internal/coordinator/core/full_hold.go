package core

import (
	"cmp"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// stepIfOnlyLog passes StartHold or ConfirmHold to the machine, after a new ListLogs call has shown
// no other log at any PostgreSQL resource. The rule is stricter than the rule for reads, because a
// restore affects the whole server, and rolls back every prepared branch.
func (c *Core) stepIfOnlyLog(e protocol.Event) {
	finish := func(err error) {
		if err == nil {
			c.machine.Step(e)
			return
		}
		c.handleReply(protocol.Reply{Req: ReqOf(e), Err: err})
		if confirm, ok := e.(protocol.ConfirmHold); ok {
			c.releaseReadHold(confirm.Token)
		}
	}
	queues, err := c.queuesToHold()
	if len(queues) == 0 {
		finish(err)
		return
	}
	c.awaitRound(ReqOf(e), ListLogs, queues, func(answers []error) {
		finish(cmp.Or(cmp.Or(answers...), checkNoOtherLog(queues)))
	})
}

func (c *Core) queuesToHold() (queues []*resourceQueue, _ error) {
	for _, rq := range c.queues {
		if c.machine.RM(rq.name) == 0 {
			return nil, txn.Refusef(txn.ReasonNotReady, "", "%q has never answered, and may be a "+
				"PostgreSQL database", rq.name).At(rq.name)
		}
	}
	for _, name := range c.machine.HoldResources() {
		rq := c.byName[name]
		if rq == nil || !rq.monitor.resource.ListsLogs {
			return nil, cannotListLogsError(name)
		}
		queues = append(queues, rq)
	}
	return queues, nil
}

func checkNoOtherLog(queues []*resourceQueue) error {
	for _, rq := range queues {
		if rq.cannotListLogs {
			return cannotListLogsError(rq.name)
		}
		if others := rq.otherLogs.Others; len(others) > 0 {
			return txn.Refusef(txn.ReasonOtherLog, "", "log %s has a session or a prepared branch "+
				"at %q, and this coordinator cannot hold its commits", others[0].Log,
				rq.name).At(rq.name)
		}
	}
	return nil
}

func cannotListLogsError(name string) error {
	return txn.Refusef(txn.ReasonNotReady, "", "%q does not report which logs work there; if it "+
		"has a sidecar, update the sidecar", name).At(name)
}
