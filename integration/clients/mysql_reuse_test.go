//go:build integration || soak

package clients

import (
	"sync/atomic"

	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
)

// mysqlMetadataLocks: the session keeps no metadata lock of its finished branch, with or without
// autocommit. An idle connection would otherwise block a migration.
func mysqlMetadataLocks(c *trial, bank string) {
	if productOf(c.mysql[bank]) != "mariadb" {
		return
	}
	defer c.withMySQL(c.settings.Databases)
	for _, option := range []string{"", "&autocommit=false"} {
		c.settings.Databases[bank] += option
		c.openAccount()
		table := newName()
		c.exec(bank, "CREATE TABLE "+table+" (n INT)")
		insert := sql(bank, "INSERT INTO "+table+" VALUES (1)")
		c.expectCommit(c.attemptOnly(c.transferThen(insert)))
		c.exec(bank, "DROP TABLE "+table+" WAIT 20")
	}
}

// mysqlReuseInDoubt: the session commits other work while its former branch has no decision.
// The later decision affects neither the session nor that work.
func mysqlReuseInDoubt(c *trial, bank string) {
	c.settings.PatienceMS = shortTimeout.Milliseconds()
	for method, moved := range map[string]int{"CommitTransaction": 30, "RollbackTransaction": 0} {
		c.openAccount()
		var lost atomic.Value
		c.intercept("CommitTransaction", func(x *exchange) {
			x.lose = true
			lost.Store(x.request)
		})
		mark, other := "@mark = '"+c.account+"'", c.newAccount()
		isKept := local(bank, sql(bank, "SELECT 1 / CAST("+mark+" AS int)"))
		c.expect(c.attemptOnly(c.transferThen(sql(bank, "SET "+mark))), "the transfer", inDoubt)
		c.expect(c.attemptOnly(isKept, local(bank, update(bank, other, 1))), "the next work", ok)
		request, _ := lost.Load().(object)
		if moved == 0 {
			request = object{"transactionId": request["transactionId"]}
		}
		c.must(c.ask(web.Path+method, request, &object{}))
		c.awaitFree(banks[:]...)
		c.expectChanges(-moved, moved)
		c.expect(c.attemptOnly(isKept), "the session after the decision", ok)
		if a, b := c.changes(other); a+b != 1 {
			c.errorf("the next work changed its balance by %+d, want +1", a+b)
		}
	}
}

// mysqlKilledAfterDecision: the sessions terminate while the coordinator commits.
func mysqlKilledAfterDecision(c *trial) {
	c.intercept("CommitTransaction", func(x *exchange) {
		x.lose = true
		x.request["ackLevel"] = "ACK_LEVEL_DECIDED"
		c.must(c.ask(web.Path+"CommitTransaction", x.request, &object{}))
		c.killDuringCommit()
	})
	if outcomes, err := c.send(try("it", c.transferThen())); err == nil {
		c.errorf("the program was not killed, and ended with %+v", outcomes["it"])
	}
	c.awaitFree(banks[:]...)
	c.expectChanges(-30, 30)
}

// expectAttached checks whether the committed branch's row names a session. Without a session, the
// coordinator commits immediately, which could hide an attached branch.
func (c *trial) expectAttached(bank string, want bool) {
	session := c.number(bank, `SELECT connection FROM gavel.branch JOIN gavel.touched USING (name)
		WHERE account = $1`, c.account)
	if (session != 0) != want {
		c.errorf("the branch's row names session %d, and attached is %v", session, want)
	}
}
