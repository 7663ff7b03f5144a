package core

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// otherLogsMaxAge is how long barriers reuse a ListLogs response. One call per barrier would cost
// the databases as much as the waiting statement.
const otherLogsMaxAge = protocol.Instant(250e6)

// passBarrier sends the reply to a barrier, unless another log uses the transaction's databases. A
// rejection is final for the transaction, so it requires fresh responses from all databases.
func (c *Core) passBarrier(rep protocol.Reply) {
	queues := c.queuesThatListLogs(rep.Passed.Resources)
	isStale := func(rq *resourceQueue) bool { return c.now >= rq.otherLogs.staleAt }
	if !slices.ContainsFunc(queues, isStale) && checkOtherLogs(queues) == nil {
		c.out.Replies = append(c.out.Replies, rep)
		return
	}
	c.joinRound(rep.Req, ListLogs, queues, func(answers []error) {
		err := cmp.Or(answers...)
		if err == nil {
			err = checkOtherLogs(queues)
		}
		if err != nil {
			rep = protocol.Reply{Req: rep.Req, Err: err}
		}
		c.out.Replies = append(c.out.Replies, rep)
	})
}

func (c *Core) startLookup(l protocol.Lookup) {
	name := c.machine.Name(l.RM)
	switch rq := c.byName[name]; {
	case rq == nil:
		c.endLookup(name, nil, errors.New("the resource is not configured"))
	case rq.mode == txn.ResourcePaused:
		c.endLookup(name, nil, errors.New("the resource is paused"))
	default:
		rq.isFindingMarkers = true
		c.startCall(name, FindMarkers).IDs = l.IDs
	}
}

func (rq *resourceQueue) handleFoundMarkers(found []txn.ID, err error) {
	rq.isFindingMarkers = false
	if isDeposed(err) {
		rq.c.fail(fmt.Errorf("resource %s: %w", rq.name, err))
		return
	}
	rq.c.endLookup(rq.name, found, err)
}

func (c *Core) endLookup(name string, found []txn.ID, err error) {
	e := protocol.MarkersFound{RM: c.machine.RM(name)}
	switch {
	case err == nil:
		e.IDs = found
	case errors.Is(err, errors.ErrUnsupported):
		e.Err = txn.Refusef(txn.ReasonInvalid, "", "%q decides transactions, and its "+
			"participant is too old to say which have committed; update it, or do without the "+
			"option Delegate", name).At(name)
	default:
		e.Err = txn.Refusef(txn.ReasonNotReady, "", "the delegate %q cannot be asked which "+
			"transactions it has decided: %s", name, truncateError(err.Error())).At(name)
	}
	c.machine.Step(e)
}
