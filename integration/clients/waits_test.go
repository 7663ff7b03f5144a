//go:build integration || soak

package clients

import (
	"sync"
	"syscall"
	"time"
)

// shortTimeout may be over before a slow driver has reached its place. The rows hold then too.
const shortTimeout = 3 * time.Second

// timeout: the row at the second bank stays locked until the transaction has ended. The statement
// switches the server's limit off, as a library's own timeout might.
func timeout(c *trial) {
	c.expectTimeout(bankB, transaction(c.update(bankA, -30),
		sql(bankB, "SET LOCAL statement_timeout = 0"), c.update(bankB, 30)))
}

// expectTimeout runs a transaction while another session holds the account's row and seat.
func (c *trial) expectTimeout(bank string, tx step) {
	job, err := c.admin[bank].Begin(c.t.Context())
	if err != nil {
		c.must(err)
		return
	}
	endJob := sync.OnceFunc(func() { c.must(job.Rollback(c.t.Context())) })
	defer endJob()
	_, err = job.Exec(c.t.Context(),
		`INSERT INTO seat SELECT id FROM acct WHERE id = $1 FOR UPDATE`, c.account)
	c.must(err)
	c.expectRollback(c.run(try("it", tx.within(shortTimeout)), c.call(endJob))["it"])
}

// pausedProcess: the database frees the rows, and the work after the pause is refused.
func pausedProcess(c *trial) {
	// In a new process, the short timeout could expire before the row is locked.
	c.expectMove("the first transfer")
	c.openAccount()
	signal := func(s syscall.Signal) {
		c.party.meet(func() { c.must(syscall.Kill(c.driver.PID(), s)) })
	}
	pause := sync.OnceFunc(func() {
		signal(syscall.SIGSTOP)
		c.awaitFree(bankA)
		signal(syscall.SIGCONT)
	})
	tx := transaction(c.update(bankA, -30), c.call(pause), c.credit).within(shortTimeout)
	c.expectRollback(c.run(try("it", tx), c.call(pause))["it"])
}

// deadlock: two transfers lock the same rows in opposite orders.
func deadlock(c *trial) {
	c.expectDeadlock(transaction, [2]step{c.update(bankA, -30), c.update(bankB, 30)})
}

// deadlockOfTables: neither branch has had a query, so it may lack the guard's advisory lock. What
// stands in for that is gone at the first query.
func deadlockOfTables(c *trial) {
	table, locks := newName(), [2]step{}
	for i, bank := range banks {
		c.exec(bank, "CREATE TABLE "+table+" (); GRANT ALL ON "+table+" TO app")
		locks[i] = sql(bank, "LOCK TABLE "+table)
	}
	c.expectDeadlock(repeatableRead, locks, sql(bankA, readOwnName), c.debit, c.credit)
}

// expectDeadlock runs two blocks that take the locks in opposite orders, and then do the rest.
func (c *trial) expectDeadlock(block func(...step) step, locks [2]step, rest ...step) {
	var both sync.WaitGroup
	var outcomes [2]outcome
	halfway := [2]chan struct{}{make(chan struct{}), make(chan struct{})}
	for i := range outcomes {
		both.Go(func() {
			meet := c.call(func() {
				close(halfway[i])
				c.waitFor("the other transfer", halfway[1-i])
			})
			steps := append([]step{locks[i], meet, locks[1-i]}, rest...)
			o, err := c.send(try("it", block(steps...)))
			c.must(err)
			outcomes[i] = o["it"]
		})
	}
	both.Wait()
	winner, victim := outcomes[0], outcomes[1]
	if victim.Kind == ok {
		winner, victim = victim, winner
	}
	c.expect(victim, "the victim", rolledBack...)
	c.expectState(victim, "40P01", true)
	if c.failure() == nil {
		c.run()
		c.expectCommit(winner)
	}
}

// lostSession: a session ends while it is idle. The program notices that at its next statement, at
// its commit, or at its rollback.
func lostSession(c *trial) {
	for _, rest := range [][]step{{c.debit, c.credit}, {c.credit}, {fail}} {
		name := newName()
		kill := c.call(func() {
			if !c.killSession(bankA, name) {
				c.errorf("the session was not found")
			}
		})
		c.expectRollback(c.attempt(transaction(append([]step{c.update(bankA, -30),
			sql(bankA, "SET LOCAL application_name = '"+name+"'"), kill}, rest...)...)))
	}
}

// pgbouncer in transaction mode gives each transaction another session, and resets none.
func pgbouncer(c *trial) {
	c.usePooler()
	c.expectRollback(c.attempt(transaction(c.update(bankA, -30), sql(bankA, "COMMIT"), fail)))
	clean := local(bankA, sql(bankA, "SELECT 1 / CAST(current_setting('statement_timeout') = '0' "+
		"AND current_setting('idle_in_transaction_session_timeout') = '0' "+
		"AND current_user = 'app' AS int)"))
	o := c.run(try("it", transaction(c.debit, c.credit)), try("clean", clean))
	c.expectCommit(o["it"])
	c.expect(o["clean"], "a look at the settings of the next session", ok)
}
