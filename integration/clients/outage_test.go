//go:build integration || soak

package clients

import (
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/wire"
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
	takeOver := p.callee.refuseAsRolledBack(txn.CausePresumed)
	for _, refuse := range []func(*exchange){refuseForOutage, takeOver} {
		p.callee.interceptOnce("EnlistBranch", refuse)
		o := p.debitAnd(ignore(request(p.url, p.credit)))
		p.expectRollback(o)
		p.expectState(o, txn.SerializationFailure, true)
	}
}

// routeToBankB gives the programs new pools, which reach the second bank through a relay.
func (c *trial) routeToBankB() *proxy.Relay {
	route, err := proxy.Listen(c.direct)
	if err != nil {
		panic(err) // Loopback has no free port.
	}
	c.settings.Databases = banksAt(c.direct)
	c.settings.Databases[bankB] = dsn(route.Addr(), bankB)
	return route
}

// interruptiblePools are libraries whose wait for a connection a client can end.
const interruptiblePools = "psycopg psycopg-asyncio asyncpg sqlalchemy-asyncio-session pg knex jdbc"

// poolInOutage: an outage that begins during a wait for a connection frees the other bank's row.
func poolInOutage(c *trial) {
	c.settings.Registered = slices.Contains(c.library.has, ambient)
	for _, c.settings.PlainCommit = range []bool{false, true} {
		c.checkPoolInOutage()
	}
}

func (c *trial) checkPoolInOutage() {
	route := c.routeToBankB()
	defer func() { c.must(route.Close()) }()
	var calls atomic.Int32
	refuseLater := func(x *exchange) {
		if calls.Add(1) > 1 {
			refuseForOutage(x)
		}
	}
	var watcher sync.WaitGroup
	silence := c.call(func() {
		route.Silence(proxy.ToTarget)
		c.intercept("BeginTransaction", refuseLater)
		c.intercept("EnlistBranch", refuseLater)
		watcher.Go(func() {
			if c.awaitFree(bankA); !c.library.isIn(interruptiblePools) {
				route.Resume(proxy.ToTarget)
			}
		})
	})
	steps := []step{try("it", single(c.update(bankA, -30), silence, join(bankB), c.credit)),
		c.call(func() { route.Resume(proxy.ToTarget) })}
	if !c.settings.Registered {
		// HikariCP opens its first connection in the caller's thread. This block occupies it.
		steps = []step{local(bankB, steps...)}
	}
	o := c.run(steps...)["it"]
	watcher.Wait()
	if c.expectRollback(o); !o.Retryable || !strings.Contains(o.Message, bankB) {
		c.errorf("the wait for a pool ended with %+v, want a retryable error about %s", o, bankB)
	}
}

// silentDatabase: the coordinator ends a statement's wait, and the other bank's row becomes free.
func silentDatabase(c *trial) {
	route := c.routeToBankB()
	defer func() { c.must(route.Close()) }()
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
