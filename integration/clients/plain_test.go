//go:build integration || soak

package clients

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/txn"
)

// usePlainCommit always uses the proxy, because each set of settings starts a Spring application.
func (c *trial) usePlainCommit() *proxy.Postgres {
	c.settings.PlainCommit = true
	return c.useProxy()
}

// expectDebit wants success, and 30 taken at the first bank. It opens a new account.
func (c *trial) expectDebit(o outcome) {
	c.expect(o, "the transaction at one database", ok)
	c.expectChanges(-30, 0)
	c.openAccount()
}

// forbidCoordinator fails the trial if the next transaction calls the coordinator.
func (c *trial) forbidCoordinator() {
	for _, method := range []string{"BeginTransaction", "EnlistBranch", "CommitTransaction",
		"RollbackTransaction"} {
		c.intercept(method, func(x *exchange) {
			c.errorf("the client has called the coordinator: %s", method)
			x.reply = refusal(txn.ReasonOtherLog)
		})
	}
}

// expectNotification calls run with a channel, and waits for a notification on it at a bank.
func (c *trial) expectNotification(bank string, run func(channel string)) {
	listener, err := c.admin[bank].Acquire(c.t.Context())
	if err != nil {
		c.must(err)
		return
	}
	conn, channel := listener.Hijack(), newName()
	defer conn.Close(c.t.Context())
	_, err = conn.Exec(c.t.Context(), "LISTEN "+channel)
	c.must(err)
	if run(channel); c.failure() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), c.limit)
	defer cancel()
	if _, err := conn.WaitForNotification(ctx); err != nil {
		c.errorf("the notification was not sent: %w", err)
	}
}

func temporaryTable(at string) step {
	return sql(at, "CREATE TEMPORARY TABLE scratch (n int) ON COMMIT DROP")
}

// plainCommit: PostgreSQL cannot prepare a NOTIFY or a temporary table, so their commit is plain.
func plainCommit(c *trial) {
	c.settings.PlainCommit = false
	var isPrepared atomic.Bool
	c.intercept("CommitTransaction", func(*exchange) { isPrepared.Store(c.prepared(bankA) != "") })
	if c.expectDebit(c.attempt(single(c.debit))); !isPrepared.Load() {
		c.errorf("the commit was plain although the option forbids that")
	}

	c.usePlainCommit()
	c.expectNotification(bankA, func(channel string) {
		notify := sql(bankA, "SELECT 1 FROM pg_notify('"+channel+"', '')")
		c.forbidCoordinator()
		c.expectDebit(c.attempt(single(c.debit, notify, temporaryTable(bankA))))
	})
	c.forbidCoordinator()
	c.expectRollback(c.attempt(single(c.update(bankA, -30), fail)), application)
	plainHooks(c)
	plainMessage(c)
	plainIsolation(c)
	if c.library.isIn(transports) && c.failure() == nil {
		// After 200 ms, a statement of a global transaction would be reported to the coordinator.
		c.useGateway(neverAnswer)
		c.expectDebit(c.attemptOnly(single(c.debit, sql(bankA, "SELECT 1 FROM pg_sleep(0.3)"))))
	}
}

func plainHooks(c *trial) {
	if slices.Contains(c.library.has, hooksBefore) {
		c.expectRollback(c.attempt(single(c.update(bankA, -30), beforeCommit(bankA, fail))))
		c.expectDebit(c.attempt(single(c.update(bankA, 0), beforeCommit(bankA, c.debit))))
	}
	if slices.Contains(c.library.has, hooksAfter) {
		hook := afterCommit(bankA, c.call(func() { c.expectChanges(-30, 0) }), fail)
		c.expectRollback(c.attempt(single(add(bankA, c.account, 200_000), hook)), aborted)
		o := c.attempt(single(c.debit, hook).withRetries(2))
		c.expect(o, "a transaction whose hook fails", committed)
		c.openAccount()
	}
}

func plainMessage(c *trial) {
	message := step{Do: "publish", At: bankA, Topic: newName(), Key: "key", Payload: "payload",
		Headers: map[string]string{"note": "plain"}}
	c.expectDebit(c.run(ignore(single(message, fail)), try("it", single(c.debit, message)))["it"])
	const count = `SELECT count(*) FROM gavel.message WHERE topic = $1`
	if n := c.number(bankA, count, message.Topic); n != 1 {
		c.errorf("the outbox has the message %d times, want once", n)
	}
}

func plainIsolation(c *trial) {
	tx := single(serializable(bankA), c.debit)
	tx.Isolation = "serializable"
	c.serial.Lock()
	defer c.serial.Unlock()
	c.expectDebit(c.attemptOnly(tx))
	c.expectDebit(c.attemptOnly(single(sql(bankA, "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE"),
		serializable(bankA), c.debit)))
}

// plainErrors: PostgreSQL answers the COMMIT of a failed transaction with a silent rollback.
func plainErrors(c *trial) {
	c.usePlainCommit()
	debit := c.update(bankA, -30)
	c.expectRollback(c.attempt(single(debit, ignore(sql(bankA, "SELECT 1/0")))))
	for _, stray := range []step{commit(bankA), sql(bankA, "COMMIT")} {
		tx := single(debit, ignore(stray), ignore(debit), ignore(stray), fail)
		c.expectRollback(c.attempt(tx))
	}
	c.expectRollback(c.attempt(single(debit, ignore(rollback(bankA)), ignore(debit))))
	c.expectRollback(c.attempt(single(debit, ignore(sql(bankA, "ROLLBACK")), ignore(debit))),
		append([]kind{heuristic}, rolledBack...)...)

	o := c.attempt(single(add(bankA, c.account, 200_000)))
	c.expectRollback(o, aborted)
	c.expectState(o, "P0001", false)

	var attempts atomic.Int32
	o = c.attempt(single(c.call(func() { attempts.Add(1) }), debit,
		sql(bankA, "INSERT INTO conflict DEFAULT VALUES")).withRetries(1))
	c.expectRollback(o, aborted)
	if c.expectState(o, "40001", true); attempts.Load() != 2 {
		c.errorf("a conflict at the commit led to %d attempts, want 2", attempts.Load())
	}

	spawned, release := c.late()
	outcomes := c.run(try("it", transaction(c.credit, spawned).over(bankB)), release)
	c.expect(outcomes["it"], "the transaction", ok)
	c.expect(outcomes["late"], "the statement after a commit", rolledBack...)
	c.expectChanges(0, 30)
}

// plainTimeout: no coordinator enforces the timeout, neither in a statement nor between statements.
func plainTimeout(c *trial) {
	c.usePlainCommit()
	debit := c.update(bankA, -30)
	c.expectTimeout(bankA, single(sql(bankA, "SET LOCAL statement_timeout = 0"), debit))
	idle := c.call(func() { c.awaitFree(bankA) })
	c.expectRollback(c.attempt(single(debit, idle).within(shortTimeout / 3)))

	// The deferred constraint waits. PostgreSQL applies no statement_timeout to it within a COMMIT.
	c.expectTimeout(bankA, single(sql(bankA, "INSERT INTO seat VALUES ('"+c.account+"')")))
}

// loseCommitReply runs a debit with retries. Its plain COMMIT succeeds, and the reply is lost.
func (c *trial) loseCommitReply() outcome {
	p := c.usePlainCommit()
	arm := c.call(func() { p.Arm(proxy.Fault{Statement: proxy.Commit, Act: proxy.LoseReply}) })
	tx := single(c.update(bankA, -30), arm).withRetries(2)
	return c.run(try("it", tx), c.call(p.Disarm))["it"]
}

// plainInDoubt: the block must not run again.
func plainInDoubt(c *trial) {
	o := c.loseCommitReply()
	if c.expect(o, "a transaction without a reply to its COMMIT", inDoubt); o.Retryable {
		c.errorf("a transaction in doubt is retryable")
	}
	c.expectChanges(-30, 0)
}

func plainLock(c *trial) {
	c.usePlainCommit()
	name := newName()
	succeed := c.call(func() {
		c.exec(bankA, `UPDATE gavel.fence SET token = token + 1 WHERE name = $1`, name)
	})
	o := c.run(try("lock", locked(name, hang,
		try("it", single(c.debit)), succeed, try("stale", single(c.debit)))))
	c.expect(o["stale"], "a transaction under an old token", lockLost)
	c.expectDebit(o["it"])
}

// lateJoin: the first branch has begun without the coordinator, and needs every protection now.
func lateJoin(c *trial) {
	c.usePlainCommit()
	late := func(rest ...step) step {
		return single(append([]step{c.update(bankA, -30), join(bankB)}, rest...)...)
	}
	c.expectRollback(c.attempt(late(add(bankB, c.account, 200_000))), aborted)
	c.expectRollback(c.attempt(late(c.credit, add(bankA, c.account, 200_000))), aborted)
	c.expectRollback(c.attempt(late(c.update(bankB, 30), sql(bankA, "COMMIT"), fail)))
	c.changeBranch(func(branch object) { branch["readOnly"] = true })
	c.expectRollback(c.attempt(transaction(c.update(bankB, 30), join(bankA), c.debit).over(bankB)))

	// The rollback to the savepoint undoes the settings and locks that the join has added.
	c.expectCommit(c.attempt(single(c.update(bankA, -30), sql(bankA, "SAVEPOINT s"), join(bankB),
		c.update(bankB, 30), sql(bankA, "ROLLBACK TO s"))))

	c.openAccount()
	c.expectDeadlock(func(steps ...step) step {
		return transaction(slices.Insert(steps, 2, join(steps[2].At))...).over(steps[0].At)
	}, [2]step{c.update(bankA, -30), c.update(bankB, 30)})

	if !slices.Contains(c.library.has, hiddenCalls) {
		c.openAccount()
		barriers := c.recordBarriers(func(string) {})
		c.expectCommit(c.attempt(late(c.update(bankB, 30)).withLevel(readCommitted)))
		if got := barriers(); got != "2" {
			c.errorf("the barriers were at %q, want one at the second branch", got)
		}
	}
}
