//go:build integration || soak

package clients

import "strings"

func commits(c *trial) { c.expectCommit(c.attempt(transaction(c.debit, c.credit))) }

// blockFails: the application gets its own error back.
func blockFails(c *trial) {
	c.expectRollback(c.attempt(transaction(c.update(bankA, -30), c.credit, fail)), application)
}

func statementFails(c *trial) {
	o := c.attempt(transaction(c.update(bankB, 5000), c.update(bankA, -5000)))
	c.expectRollback(o)
	c.expectState(o, "23514", false)
}

// errorIgnored: PostgreSQL answers the PREPARE of a failed transaction with a silent rollback.
func errorIgnored(c *trial) {
	c.expectRollback(c.attempt(transaction(c.update(bankA, -30), c.update(bankB, 30),
		ignore(c.failFatally(bankB)))))
}

// prepareFails at the second bank, when the first may be prepared.
func prepareFails(c *trial) {
	o := c.attempt(transaction(c.debit, add(bankB, c.account, 200_000)))
	c.expectRollback(o, aborted)
	c.expectState(o, "P0001", false)
}

func joinRefuses(c *trial) {
	if len(c.library.refusals) == 0 {
		c.errorf("the library names nothing that must be refused")
	}
	for variant, advice := range c.library.refusals {
		tx := transaction(c.call(func() { c.errorf("%s: the block ran", variant) }), c.debit, fail)
		tx.Variant = variant
		o := c.attempt(tx)
		c.expectRollback(o, other, refused)
		if !strings.Contains(o.Message, advice) || o.Retryable {
			c.errorf("%s: the error is %+v, want a final one with %q", variant, o, advice)
		}
	}
}

// wrongDatabase: each name has the other's connection, so the coordinator would find no branch.
func wrongDatabase(c *trial) {
	at := c.settings.Databases
	at[bankA], at[bankB] = at[bankB], at[bankA]
	outcomes, err := c.send(try("it", transaction(c.debit, c.credit)))
	c.must(err)
	c.awaitFree(banks[:]...)
	c.expectRollback(outcomes["it"], aborted)
	if message := outcomes["it"].Message; !strings.Contains(message, "is registered") {
		c.errorf("the error does not name the registered database: %s", message)
	}
}

// changeBranch edits the second branch in the answer that enlists it.
func (c *trial) changeBranch(edit func(branch object)) {
	for _, method := range []string{"BeginTransaction", "EnlistBranch"} {
		c.intercept(method, func(x *exchange) {
			branches, _ := x.forward()["branches"].([]any)
			for _, b := range branches {
				if branch := b.(object); branch["resource"] == bankB {
					edit(branch)
				}
			}
		})
	}
}

// noFinisher: a branch that the coordinator may not finish would keep its rows indefinitely.
func noFinisher(c *trial) {
	c.changeBranch(func(branch object) { branch["owner"].(object)["finisher"] = "stranger" })
	c.expectRollback(c.attempt(transaction(c.debit, c.credit)), aborted)
}

func readOnlyResource(c *trial) {
	readOnly := func(branch object) { branch["readOnly"] = true }
	c.changeBranch(readOnly)
	c.expectRollback(c.attempt(transaction(c.debit, c.credit)))
	c.changeBranch(readOnly)
	c.expect(c.attempt(transaction(c.debit, sql(bankB, "SELECT 1"))), "a read", ok)
	c.expectChanges(-30, 0)
}

// serializable fails at any other level.
func serializable(at string) step {
	return sql(at, "SELECT 1 / CAST(current_setting('transaction_isolation') = "+
		"'serializable' AS int)")
}

// isolation: the level is that of one transaction. Only one is serializable at a time, because
// those of different libraries would conflict.
func isolation(c *trial) {
	tx := transaction(serializable(bankA), serializable(bankB), c.debit, c.credit)
	tx.Isolation = "serializable"
	c.serial.Lock()
	defer c.serial.Unlock()
	c.expectCommit(c.attempt(tx))
	c.expectState(c.attempt(transaction(serializable(bankA))), "22012", false)
}

func statementList(c *trial) {
	byHand := func(steps ...step) step {
		tx := transaction(steps...)
		tx.Variant = "statements"
		return tx
	}
	c.expectRollback(c.attempt(byHand(c.update(bankA, -30), sql(bankA, "COMMIT"), fail)))
	c.expectRollback(c.attempt(byHand(c.update(bankA, -30), c.update(bankB, 200_000))))
	c.expectCommit(c.attempt(byHand(c.update(bankA, -30), c.update(bankB, 30))))
}
