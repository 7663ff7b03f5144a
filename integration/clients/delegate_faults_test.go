//go:build integration || soak

package clients

import (
	"sync"
	"sync/atomic"

	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// delegatePoints are the commitPoints at PostgreSQL, where one message has the marker and COMMIT.
var delegatePoints = []commitPoint{
	{"before-grant", nil, false, false},
	{"after-grant", nil, true, false},
	{"before-commit", []string{"COMMIT"}, false, false},
	{"after-commit", []string{"COMMIT"}, true, true},
	{"before-report", nil, false, true},
	{"after-report", nil, true, true},
}

// delegateFaultRows has one row for each point, so the libraries meet at the fault.
func delegateFaultRows(name, only string, check func(*trial, commitPoint)) (rows []behaviour) {
	for _, p := range delegatePoints {
		rows = append(rows,
			delegateRow(name+"-"+p.name, only, func(c *trial, _ string) { check(c, p) }))
	}
	return rows
}

func delegateFaultBehaviours() (rows []behaviour) {
	for _, f := range []struct {
		name, only string
		check      func(*trial, commitPoint)
	}{
		{"connection", "", loseDelegateMessage},
		{"coordinator", delegateDrivers, loseDelegateCoordinator},
		{"server", delegateDrivers, loseDelegateServer},
		{"client", delegateDrivers, loseDelegateClient},
	} {
		rows = append(rows, delegateFaultRows("lost-"+f.name, f.only, f.check)...)
	}
	return rows
}

// transferUntilCommit repeats a delegated transfer, which may meet a broken idle connection.
func (c *trial) transferUntilCommit() {
	var o outcome
	if !testmain.Poll(c.limit, func() bool {
		c.openAccount()
		o = c.attemptOnly(c.delegated())
		c.awaitFree(banks[:]...)
		c.expectAtomic(o)
		return c.failure() != nil || o.Kind == ok
	}) {
		c.errorf("no transfer has committed: %+v", o)
	}
	c.openAccount()
}

// injectAtDelegate is injectAt for PostgreSQL. Its result also returns the transaction's id.
func (c *trial) injectAtDelegate(p commitPoint, fault func() bool) (await func() txn.ID) {
	route := c.useProxy()
	c.transferUntilCommit()
	c.party.meet(func() {}) // The start of another library must not use up a timeout.
	var faults sync.WaitGroup
	var hasBegun atomic.Bool
	once := func() bool {
		faults.Add(1)
		defer faults.Done()
		return !hasBegun.Swap(true) && fault()
	}
	findID := sync.OnceValue(func() txn.ID {
		name, err := txn.ParseName(c.prepared(otherBank(c.delegate)))
		c.must(err)
		return name.ID()
	})
	c.watchCommitCalls(func(call commitCall) bool {
		findID()
		return p.isCall() && call.IsGrant != p.isCommitted && call.IsAfter == p.isAfter && once()
	})
	ended := make(chan struct{})
	if !p.isCall() {
		act := map[bool]proxy.Act{false: proxy.HoldRequest, true: proxy.HoldReply}[p.isAfter]
		held := route.Arm(proxy.Fault{Statement: proxy.Commit, Act: act})
		faults.Go(func() {
			defer held.Release()
			select {
			case <-held.Caught():
				if once() {
					route.Cut()
				}
			case <-ended:
				route.Disarm()
			}
		})
	}
	return func() txn.ID {
		if close(ended); !hasBegun.Swap(true) {
			c.errorf("the commit has not reached the point %s", p.name)
		}
		faults.Wait()
		c.stopIntercepting()
		return findID()
	}
}

// delegateWithFault returns the outcome of a transfer, when the fault has ended.
func (c *trial) delegateWithFault(p commitPoint, fault func() bool) outcome {
	await := c.injectAtDelegate(p, fault)
	defer await()
	return c.attemptOnly(c.delegated())
}

// loseDelegateMessage: the client may ask for its grant again. It must repeat its report. After a
// lost COMMIT or reply, only the coordinator knows the outcome.
func loseDelegateMessage(c *trial, p commitPoint) {
	if o := c.delegateWithFault(p, func() bool { return true }); p.isCall() {
		c.expectEitherOutcome(p, o)
	} else {
		c.expectOutcomeAt(p, o)
	}
	c.transferUntilCommit()
}

func loseDelegateCoordinator(c *trial, p commitPoint) {
	c.expectEitherOutcome(p, c.delegateWithFault(p, func() bool {
		c.party.meetOnce(func() { c.must(c.failOver()) })
		return p.isCall()
	}))
	c.transferUntilCommit()
}

func loseDelegateServer(c *trial, p commitPoint) {
	c.expectOutcomeAfterLoss(p, func() error {
		c.server.Kill()
		return c.server.Restart(c.t.Context())
	})
}

// expectOutcomeAfterLoss checks a transfer during which a function replaces the delegate's server.
func (c *trial) expectOutcomeAfterLoss(p commitPoint, replace func() error) {
	o := c.delegateWithFault(p, func() bool {
		c.party.meetOnce(func() {
			c.must(replace())
			c.admin[unregistered].Reset()
		})
		return !p.isCall()
	})
	_, err := c.awaitOwner()
	c.must(err)
	c.expectOutcomeAt(p, o)
	c.transferUntilCommit()
}

// loseDelegateClient: the test requests the rollback, in place of the transaction's long timeout.
func loseDelegateClient(c *trial, p commitPoint) {
	await := c.injectAtDelegate(p, func() bool {
		c.killDuringCommit()
		return true
	})
	if outcomes, err := c.send(try("it", c.delegated())); err == nil {
		c.errorf("the program was not killed, and ended with %+v", outcomes["it"])
	}
	if id := await(); c.failure() == nil {
		c.expectOutcomeAt(p, c.endAbandoned(id))
	}
}

// endAbandoned requests the rollback of a killed client's transaction, and returns its outcome.
func (c *trial) endAbandoned(id txn.ID) outcome {
	_, refusal := c.Conn.Rollback(c.t.Context(), id, "the client is gone")
	transfers := []rig.Transfer{{ID: id}}
	c.must(rig.AwaitOutcomes(c.t.Context(), c.Conn, transfers))
	kinds := map[txn.Outcome]kind{txn.OutcomeCommitted: ok, txn.OutcomeRolledBack: aborted}
	o := outcome{Kind: kinds[transfers[0].Outcome], Message: transfers[0].Outcome.String()}
	if refusal != nil {
		o.Message += ": " + refusal.Error()
	}
	return o
}

// cancelledWaitRow needs a layout with "+standby".
var cancelledWaitRow = delegateRow("cancelled-wait", "", delegateCancelledWait)

// delegateCancelledWait: a failover could lose the marker, so the client must not report a commit.
// The other bank stays prepared until the standby has the marker.
func delegateCancelledWait(c *trial, bank string) {
	standby := c.Database(bank).Standby
	c.transferUntilCommit()
	var canceller sync.WaitGroup
	defer canceller.Wait()
	stop := sync.OnceFunc(func() {
		c.party.meetOnce(standby.Kill)
		canceller.Go(func() { c.cancelWait(bank) })
	})
	restart := sync.OnceFunc(func() {
		c.party.meetOnce(func() { c.must(standby.Restart(c.t.Context())) })
	})
	c.watchCommitCalls(func(call commitCall) bool {
		switch {
		case call.IsGrant && call.IsAfter:
			stop()
		case call.HasCommitted:
			c.errorf("the client has reported a commit that the standby lacks")
			restart()
		case !call.IsGrant:
			restart()
		}
		return false
	})
	o := c.attemptOnly(c.delegated())
	restart()
	c.awaitFree(banks[:]...)
	c.expectCommit(o)
}

// cancelWait cancels the COMMIT that has changed the account, when it waits for the standby.
func (c *trial) cancelWait(bank string) {
	if !testmain.Poll(c.limit, func() bool {
		return c.number(bank, `SELECT count(pg_cancel_backend(pid)) FROM pg_stat_activity
			JOIN acct ON xmax = backend_xid WHERE id = $1 AND wait_event = 'SyncRep'`,
			c.account) > 0
	}) {
		c.errorf("the COMMIT has not waited for the standby")
	}
}
