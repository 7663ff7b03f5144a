//go:build integration || soak

package clients

import (
	"regexp"
	"sync/atomic"
)

// late returns a step that spawns a credit, and a step that lets the credit run and waits for it.
func (c *trial) late() (spawned, release step) {
	released, done := make(chan struct{}), make(chan struct{})
	spawned = spawn(c.call(func() { c.waitFor("the release of the late statement", released) }),
		try("late", c.update(bankB, 5000)), ignore(commit(bankB)), c.call(func() { close(done) }))
	return spawned, c.call(func() {
		close(released)
		c.waitFor("the late statement", done)
	})
}

// lateStatement: one half of the work goes on after the transaction has ended.
func lateStatement(c *trial) {
	spawned, release := c.late()
	o := c.run(try("it", transaction(c.debit, spawned, fail)), release)
	c.expectRollback(o["it"], application)
	c.expect(o["late"], "the statement after a rollback", rolledBack...)

	spawned, release = c.late()
	o = c.run(try("it", transaction(c.debit, c.credit, spawned)), release)
	c.expectCommit(o["it"])
	c.expect(o["late"], "the statement after a commit", rolledBack...)
}

// lateStatementInNext: the connection is in another transaction by then, which takes no harm.
func lateStatementInNext(c *trial) {
	spawned, release := c.late()
	o := c.run(ignore(transaction(spawned, fail)),
		try("it", transaction(c.debit, release, c.credit)))
	c.expectCommit(o["it"])
	c.expect(o["late"], "the statement of the first transaction", rolledBack...)
}

// strayAdvice is in the error of a stray COMMIT. Django has its own refusal.
var strayAdvice = regexp.MustCompile(
	`only (the end of the (block|function)|commit and close) may|'atomic' block is active`)

// strayCommit: code that was written for one database commits, ignores errors, and commits again.
func strayCommit(c *trial) {
	for _, stray := range []step{commit(bankA), sql(bankA, "COMMIT")} {
		c.openAccount()
		debit := c.update(bankA, -30)
		o := c.attempt(transaction(debit, stray, fail))
		if c.expectRollback(o); o.Kind != application && !strayAdvice.MatchString(o.Message) {
			c.errorf("the error does not say how to commit: %+v", o)
		}
		c.expectRollback(c.attempt(transaction(debit, ignore(stray), ignore(debit), ignore(stray),
			fail)))
		c.expectAtomic(c.attempt(transaction(debit, ignore(stray), c.credit)))
	}
}

// strayRollback: the work after it must neither commit alone, nor commit without the work before.
func strayRollback(c *trial) {
	debit := c.update(bankA, -30)
	for _, stray := range []step{rollback(bankA), sql(bankA, "ROLLBACK")} {
		kinds := rolledBack
		if stray.Do == "sql" {
			// Not every driver shows what else the text has done.
			kinds = append([]kind{heuristic}, kinds...)
		}
		c.expectRollback(c.attempt(transaction(debit, ignore(stray), c.credit)), kinds...)
		c.expectRollback(c.attempt(transaction(debit, ignore(stray), ignore(debit),
			ignore(commit(bankA)), c.credit)), kinds...)
	}
}

// unprovenRollback: no client can keep such a text from committing, but it must not hide that.
func unprovenRollback(c *trial) {
	for _, end := range []step{fail, sql(bankB, "SELECT 1")} {
		c.openAccount()
		text := "ROLLBACK; " + c.update(bankA, -30).Text + "; COMMIT"
		o := c.attempt(transaction(ignore(sql(bankA, text)), end))
		if a, _ := c.changes(c.account); a != 0 {
			c.expect(o, "a transaction whose debit remains", heuristic)
		} else {
			c.expectRollback(o, append([]kind{heuristic}, rolledBack...)...)
		}
	}
}

func nestedBlock(c *trial) {
	c.expectRollback(c.attempt(transaction(nested(bankA, c.debit), c.credit, fail)), application)
	c.expectCommit(c.attempt(transaction(
		ignore(nested(bankA, c.update(bankA, -500), fail)),
		ignore(nested(bankB, sql(bankB, "SELECT 1/0"))),
		nested(bankA, c.debit), c.credit)))
}

// hookBefore: a hook at the second bank runs while the first is not prepared yet.
func hookBefore(c *trial) {
	unprepared := c.call(func() {
		if c.prepared(bankA) != "" {
			c.errorf("a branch was prepared before the hook ran")
		}
	})
	debit := c.update(bankA, -30)
	c.expectRollback(c.attempt(transaction(debit, c.credit, beforeCommit(bankB, unprepared, fail))))
	c.expectCommit(c.attempt(transaction(debit, beforeCommit(bankB, unprepared, c.credit))))
}

func hookAfter(c *trial) {
	var runs atomic.Int32
	hook := c.call(func() {
		runs.Add(1)
		c.expectChanges(-30, 30)
	})
	c.expectRollback(c.attempt(transaction(c.debit, afterCommit(bankA, hook),
		add(bankB, c.account, 200_000))))
	c.expectCommit(c.attempt(transaction(c.debit, c.credit, afterCommit(bankA, hook))))
	if n := runs.Load(); n != 1 {
		c.errorf("the hook ran %d times for one rollback and one commit", n)
	}
	c.openAccount()
	tx := transaction(c.debit, c.credit, afterCommit(bankA, fail))
	tx.Retries = 2
	o := c.attempt(tx)
	c.expect(o, "a transaction whose hook fails", committed)
	c.expectChanges(-30, 30)
	if o.Retryable {
		c.errorf("a committed transaction is retryable")
	}
}
