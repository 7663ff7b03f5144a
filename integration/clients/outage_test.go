//go:build integration || soak

package clients

import (
	"net/http"
	"sync"

	"github.com/gavel-tx/gavel/coordinator/server/web"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/proto/wire"
	"github.com/gavel-tx/gavel/txn"
)

func refuseForOutage(x *exchange) {
	x.reply = http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		web.Refuse(out, r, wire.Status(&txn.Refusal{Reason: txn.ReasonNotReady, Resource: bankB,
			IsOutage: true}))
	})
}

// databaseOutage: only a transaction without rows waits for the end of an outage.
func databaseOutage(c *trial) {
	c.interceptOnce("BeginTransaction", refuseForOutage)
	c.expectMove("the transaction that names both banks")

	joinLate := func() outcome {
		return c.attemptOnly(single(c.update(bankA, -30), join(bankB), c.credit))
	}
	for _, method := range []string{"EnlistBranch", "BeginTransaction"} {
		c.settings.PlainCommit = method == "BeginTransaction"
		c.interceptOnce(method, refuseForOutage)
		o := joinLate()
		if c.expectRollback(o); !o.Retryable {
			c.errorf("a late join in an outage ended with %+v, want a retryable error", o)
		}

		// An operator's pause has the same reason, and is no outage.
		c.interceptOnce(method, func(x *exchange) { x.reply = refusal(txn.ReasonNotReady) })
		c.expectCommit(joinLate())
		c.openAccount()
	}
}

// calleeOutage: the caller can retry, although the callee's only branch was refused.
func calleeOutage(p *pair) {
	if p.callee.library == goLibrary {
		return // Its gRPC calls cannot be intercepted. Package client has the test.
	}
	p.callee.interceptOnce("EnlistBranch", refuseForOutage)
	o := p.debitAnd(ignore(request(p.url, p.credit)))
	p.expectRollback(o)
	p.expectState(o, txn.SerializationFailure, true)
}

// silentDatabase: the coordinator ends a statement's wait, and the other bank's row becomes free.
func silentDatabase(c *trial) {
	route, err := proxy.Listen(c.direct)
	if err != nil {
		c.must(err)
		return
	}
	defer func() { c.must(route.Close()) }()
	c.settings.Databases = banksAt(c.direct)
	c.settings.Databases[bankB] = dsn(route.Addr(), bankB)
	var watcher sync.WaitGroup
	silence := c.call(func() {
		route.Silence(proxy.ToTarget)
		c.intercept("AwaitDeadlock", refuseForOutage)
		watcher.Go(func() {
			c.awaitFree(bankA)
			route.Resume(proxy.ToTarget)
		})
	})
	o := c.attemptOnly(transaction(c.update(bankA, -30), silence, c.update(bankB, 30)))
	watcher.Wait()
	if c.expectRollback(o, aborted); !o.Retryable {
		c.errorf("the wait for a silent database ended with %+v, want a retryable error", o)
	}
}
