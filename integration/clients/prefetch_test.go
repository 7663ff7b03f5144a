//go:build integration || soak

package clients

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// prefetches follows the transactions that a client receives in the answers to its commits.
type prefetches struct {
	mu sync.Mutex
	// offered, used and returned hold transaction ids.
	offered, used, returned []string
	// isLastPrefetched is about the transaction of the last commit.
	isLastPrefetched bool
}

// check evaluates a condition under the lock.
func (p *prefetches) check(condition func() bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return condition()
}

// recordPrefetches calls onOffer with the id of each such transaction, before the client has it.
func (c *trial) recordPrefetches(onOffer func(id string)) *prefetches {
	p := &prefetches{}
	c.intercept("CommitTransaction", func(x *exchange) {
		id := fmt.Sprint(x.request["transactionId"])
		next, _ := x.forward()["next"].(object)
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.isLastPrefetched = slices.Contains(p.offered, id); p.isLastPrefetched &&
			!slices.Contains(p.used, id) {
			p.used = append(p.used, id)
		}
		if id, found := next["transactionId"].(string); found {
			p.offered = append(p.offered, id)
			onOffer(id)
		}
	})
	c.intercept("RollbackTransaction", func(x *exchange) {
		if x.forward(); x.request["unused"] == true {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.returned = append(p.returned, fmt.Sprint(x.request["transactionId"]))
		}
	})
	return p
}

const (
	burstSize   = 4
	prefetchTTL = 200 * time.Millisecond
)

// burst returns transfers of 1 that follow each other as in a busy application.
func (c *trial) burst() []step {
	return slices.Repeat([]step{transaction(c.update(bankA, -1), c.update(bankB, 1))}, burstSize)
}

// expectBurst wants a burst and a following transfer to commit. The steps run between them.
func (c *trial) expectBurst(what string, last step, between ...step) {
	c.expect(c.attemptOnly(slices.Concat(c.burst(), between, []step{last})...), what, ok)
	c.expectChanges(-30-burstSize, 30+burstSize)
	c.openAccount()
}

// repeatUntilUsed calls run until the client has used a prefetched transaction. On a busy machine,
// many of them expire first.
func (c *trial) repeatUntilUsed(p *prefetches, run func()) {
	if !testmain.Poll(c.limit, func() bool {
		run()
		return c.failure() != nil || p.check(func() bool { return len(p.used) > 0 })
	}) {
		c.errorf("the client has used no prefetched transaction")
	}
}

// nextBegin: the answer to a commit begins the next transaction of a busy client.
func nextBegin(c *trial) {
	c.useGateway(c.serveGateway)
	for _, next := range []any{"text", object{}, object{"transactionId": 5, "branches": 5}} {
		c.intercept("CommitTransaction", func(x *exchange) {
			if answer := x.forward(); answer != nil {
				answer["next"] = next
			}
		})
		c.expectBurst("a transaction with a malformed next", transaction(c.debit, c.credit))
	}
	c.front.allowsPrefetch.Store(true)
	defer c.front.allowsPrefetch.Store(false)
	unusedPrefetch(c)
	returnBehindProxy(c)
	endedPrefetch(c)
	slowCommit(c)
	if c.stopIntercepting(); c.failure() != nil {
		return
	}
	c.useGateway(c.serveGateway)
	// A takeover can end before a prefetched transaction expires. endedPrefetch covers that case.
	c.expectBurst("the transaction after a takeover", transaction(c.debit, c.credit),
		c.call(func() {
			expired := time.After(prefetchTTL)
			c.party.meetOnce(func() { c.must(c.failOver()) })
			<-expired
		}))
}

// unusedPrefetch: an idle client returns its transaction, and operators see no rollback.
func unusedPrefetch(c *trial) {
	c.useGateway(c.serveGateway)
	p := c.recordPrefetches(func(string) {})
	if c.expectMove("the first transaction"); p.check(func() bool { return len(p.offered) > 0 }) {
		c.errorf("the client has prefetched after a single transaction")
	}
	otherTimeout := hang
	c.repeatUntilUsed(p, func() {
		otherTimeout += shortTimeout
		c.expectBurst("a busy client", transaction(c.debit, c.credit).within(otherTimeout))
		if p.check(func() bool { return p.isLastPrefetched }) {
			c.errorf("a transaction was prefetched with another timeout")
		}
	})
	c.awaitReturns(p, "its unused transaction")
	c.expectMove("the transaction after a pause")
	for _, finished := range []bool{false, true} {
		var page struct {
			Transactions []struct{ TransactionID string }
		}
		c.must(c.ask(web.Path+"ListTransactions",
			object{"finished": finished, "pageSize": 1000}, &page))
		for _, listed := range page.Transactions {
			if p.check(func() bool { return slices.Contains(p.returned, listed.TransactionID) }) {
				c.errorf("the coordinator lists the unused transaction %s", listed.TransactionID)
			}
		}
	}
}

// awaitReturns waits until the client has used or returned each prefetched transaction.
func (c *trial) awaitReturns(p *prefetches, what string) {
	isSettled := func() bool { return len(p.used)+len(p.returned) >= len(p.offered) }
	if !testmain.Poll(c.limit, func() bool { return p.check(isSettled) }) {
		c.errorf("the client has not returned %s", what)
	}
}

// returnBehindProxy: a client repeats a return that a standby has refused. A stopping owner would
// otherwise wait for the transaction, because it cannot tell an unused one from a running one.
func returnBehindProxy(c *trial) {
	c.useStandbyFirst("RollbackTransaction")
	p := c.recordPrefetches(func(string) {})
	if !testmain.Poll(c.limit, func() bool {
		c.expectBurst("a busy client behind a proxy", transaction(c.debit, c.credit))
		return c.failure() != nil || p.check(func() bool { return len(p.offered) > len(p.used) })
	}) {
		c.errorf("the client has left no prefetched transaction")
	}
	c.awaitReturns(p, "the transaction whose first return reached a standby")
}

// slowCommit: a client with slow commits does not request transactions that would arrive expired.
func slowCommit(c *trial) {
	c.useGateway(c.serveGateway)
	c.intercept("CommitTransaction", func(x *exchange) {
		if x.forward()["next"] != nil {
			c.errorf("the client has prefetched after a slow commit")
		}
		<-time.After(prefetchTTL + prefetchTTL/4)
	})
	c.expectMove("a slow commit")
	// The rollback makes the client count as busy, without another commit.
	outcomes := c.run(try("rollback", transaction(c.debit, c.credit, fail)),
		try("it", transaction(c.debit, c.credit)))
	c.expect(outcomes["it"], "the transaction after a slow commit", ok)
	c.expectChanges(-30, 30)
	c.openAccount()
}

// endedPrefetch: the coordinator has ended the transaction before its use, as a restart does.
func endedPrefetch(c *trial) {
	c.useGateway(c.serveGateway)
	p := c.recordPrefetches(func(id string) {
		c.must(c.ask(web.Path+"RollbackTransaction", object{"transactionId": id}, &object{}))
	})
	c.repeatUntilUsed(p, func() {
		steps := c.burst()
		for i, tx := range steps {
			steps[i] = try(fmt.Sprint(i), tx)
		}
		outcomes, err := c.send(steps...)
		c.must(err)
		commits := 0
		for _, o := range outcomes {
			if c.expect(o, "a transaction that may have ended", ok, aborted); o.Kind == ok {
				commits++
			}
		}
		c.awaitFree(banks[:]...)
		c.expectChanges(-commits, commits)
		c.openAccount()
	})
}
