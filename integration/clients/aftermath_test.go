//go:build integration || soak

package clients

import (
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// A failure must not outlive its transaction. In these rows a program changes its sessions, fails,
// and restores the sessions as in a finally block. Then its next transaction must commit, and each
// session must be as it would be without gavel, or new.

// bareConnections has the libraries whose programs own their connections, unless they register
// pools. The client cannot replace such a connection, so the program cleans up after the block.
const bareConnections = `psycopg psycopg-asyncio psycopg2 psycopg2-plain asyncpg psycopg-autocommit
	psycopg-traced debian-psycopg pymysql mysqlclient pg-client pg-wrapper pg-traced bare-jdbc
	sqlalchemy-connection sqlalchemy-asyncio-connection`

// mishap is one kind of failure.
type mishap struct {
	name string
	// steps follow both updates of a transfer.
	steps []step
	// failedAt is the bank whose statement fails. PostgreSQL refuses the cleanup after an error,
	// with or without gavel, so the program leaves the session there unchanged.
	failedAt string
	timeout  time.Duration
	// commits is true if the transfer commits despite the failure.
	commits bool
}

// sessionLock is the number of a lock that lasts until the session releases it.
type sessionLock int64

func newSessionLock() sessionLock { return sessionLock(names.Add(1)) }

func (l sessionLock) name() string { return "lock" + strconv.FormatInt(int64(l), 10) }

func aftermath(c *trial) {
	c.inEachSetting(func() {
		c.expectRecovery(newSessionLock(), mishap{name: "its own error", steps: []step{fail}})
		for _, bank := range banks {
			c.recoverFromStatementErrors(bank)
			lock := newSessionLock()
			kill := c.call(func() { c.killHolder(bank, lock) })
			c.expectRecovery(lock, mishap{name: "a lost connection to " + bank,
				steps: []step{kill, c.update(bank, 1)}})
			c.expectRecovery(newSessionLock(), mishap{name: "a refused PREPARE at " + bank,
				steps: []step{c.update(bank, 200_000)}})
		}
		c.recoverFromGlobalDeadlock()
		c.interceptRetry(loseReply, func(*exchange) {})
		c.expectRecovery(newSessionLock(), mishap{name: "a lost reply", commits: true})
	})
}

// slowAftermath has the failures that take seconds.
func slowAftermath(c *trial) {
	c.inEachSetting(func() {
		expire := c.call(func() { <-time.After(shortTimeout + time.Second/2) })
		c.expectRecovery(newSessionLock(), mishap{name: "a timeout", timeout: shortTimeout,
			steps: []step{expire}})
		restart := sync.OnceFunc(func() { c.party.meetOnce(func() { c.must(c.failOver()) }) })
		c.expectRecovery(newSessionLock(), mishap{name: "a restart of the coordinator",
			steps: []step{c.call(restart)}})
		restart()
	})
}

// inEachSetting repeats a check with the settings that change how a client treats connections.
func (c *trial) inEachSetting(check func()) {
	check()
	if c.failure() == nil && slices.Contains(c.library.has, ambient) {
		c.settings.Registered = true
		check()
	}
}

func (c *trial) recoverFromStatementErrors(bank string) {
	failWith := func(name string, steps ...step) {
		c.expectRecovery(newSessionLock(),
			mishap{name: name + " at " + bank, steps: append(steps, fail), failedAt: bank})
	}
	if c.mysql[bank] == nil {
		failWith("a deadlock", refuseWith(bank, "40P01"))
		failWith("a lock timeout", refuseWith(bank, "55P03"))
		failWith("a killed statement",
			sql(bank, "SELECT pg_cancel_backend(pg_backend_pid()) FROM pg_sleep(0) "+
				"UNION ALL SELECT true FROM pg_sleep(60)"))
		return
	}
	c.withRival(bank, func(held string, closeCycle step) {
		failWith("a lock timeout",
			sql(bank, "SELECT 1 FROM acct WHERE id = '"+held+"' FOR UPDATE NOWAIT"))
		failWith("a deadlock", closeCycle, update(bank, held, 1))
	})
	failWith("a killed statement", sql(bank, "KILL QUERY CONNECTION_ID()"))
}

// recoverFromGlobalDeadlock: the client itself cancels the victim's statement.
func (c *trial) recoverFromGlobalDeadlock() {
	halfway := [2]chan struct{}{make(chan struct{}), make(chan struct{})}
	var both sync.WaitGroup
	for i, bank := range banks {
		meet := c.call(func() {
			close(halfway[i])
			c.waitFor("the other transaction", halfway[1-i])
		})
		m := mishap{name: "a deadlock across databases", failedAt: banks[1-i],
			steps: []step{c.update(bank, 0), meet, c.update(banks[1-i], 0), fail}}
		both.Go(func() { c.expect(c.runMishap(newSessionLock(), m), m.name, rolledBack...) })
	}
	both.Wait()
}

// expectRecovery runs a transfer that meets the mishap.
func (c *trial) expectRecovery(lock sessionLock, m mishap) {
	if c.failure() != nil {
		return
	}
	m.steps = append([]step{c.update(bankA, -30), c.update(bankB, 30)}, m.steps...)
	if o := c.runMishap(lock, m); m.commits {
		c.expectCommit(o)
		c.openAccount()
	} else {
		c.expectRollback(o)
	}
	if c.failure() != nil {
		c.errorf("the failure was %s (registered: %v)", m.name, c.settings.Registered)
	}
}

// runMishap returns the outcome of the mishap's transaction, and checks the program's next work.
func (c *trial) runMishap(lock sessionLock, m mishap) outcome {
	var changes, cleanup, lateCleanup, checks []step
	for _, bank := range banks {
		checks = append(checks, c.checkSession(bank))
		if bank == m.failedAt && c.mysql[bank] == nil {
			continue
		}
		change, restore := c.changeSession(bank, lock)
		changes, cleanup = append(changes, change...), append(cleanup, ignore(restore...))
		if c.library.isIn(bareConnections) && !c.settings.Registered {
			lateCleanup = append(lateCleanup, local(bank, restore...))
		}
	}
	body, end := m.steps, []step{}
	if n := len(body) - 1; body[n].Do == fail.Do {
		body, end = body[:n], body[n:]
	}
	tx := transaction(slices.Concat(changes, []step{ignore(body...)}, cleanup, end)...)
	if m.timeout > 0 {
		tx = tx.within(m.timeout)
	}
	next := c.newAccount()
	outcomes, err := c.send(try("it", tx), try("cleanup", lateCleanup...),
		c.call(func() { c.awaitRelease(lock, m.name) }), try("sessions", checks...),
		try("next", transaction(add(bankA, next, -1), add(bankB, next, 1))))
	if err != nil {
		c.errorf("%w\n%s", err, c.driver.Tail())
	}
	c.expect(outcomes["cleanup"], "the cleanup after the block", ok)
	c.expect(outcomes["sessions"], "the check of the sessions after "+m.name, ok)
	c.expect(outcomes["next"], "the transaction after "+m.name, ok)
	if a, b := c.changes(next); a != -1 || b != 1 {
		c.errorf("the transaction after %s changed %+d and %+d, want -1 and +1", m.name, a, b)
	}
	return outcomes["it"]
}

// changeSession returns statements whose effect survives a rollback, and their cleanup.
func (c *trial) changeSession(bank string, lock sessionLock) (change, restore []step) {
	if c.mysql[bank] == nil {
		return []step{sql(bank, fmt.Sprintf("SELECT pg_try_advisory_lock(%d)", lock))},
			[]step{sql(bank, fmt.Sprintf("SELECT pg_advisory_unlock(%d)", lock))}
	}
	return []step{sql(bank, "DO GET_LOCK('"+lock.name()+"', 0)"),
			sql(bank, "SET foreign_key_checks = 0")},
		[]step{sql(bank, "SET foreign_key_checks = 1"),
			sql(bank, "DO RELEASE_LOCK('"+lock.name()+"')")}
}

// checkSession fails if the session has a setting of the program or of a branch.
func (c *trial) checkSession(bank string) step {
	isClean := "current_setting('statement_timeout') = '0' AND current_user = 'app' AND " +
		"current_setting('idle_in_transaction_session_timeout') = '0'"
	if c.mysql[bank] != nil {
		isClean = "@@foreign_key_checks AND @@wait_timeout = @@global.wait_timeout"
	}
	return local(bank, sql(bank, "SELECT 1 / CAST("+isClean+" AS int)"))
}

// findHolder returns the session that holds the lock, or 0.
func (c *trial) findHolder(bank string, lock sessionLock) int {
	if c.mysql[bank] != nil {
		return c.lockHolder(bank, lock.name())
	}
	return c.number(bank, `SELECT coalesce(min(pid), 0) FROM pg_locks l JOIN pg_database d
		ON d.oid = l.database AND datname = current_database()
		WHERE locktype = 'advisory' AND classid = 0 AND objid::bigint = $1`, int64(lock))
}

func (c *trial) killHolder(bank string, lock sessionLock) {
	var wasFound bool
	if c.mysql[bank] != nil {
		wasFound = c.killMySQLSession(bank, lock.name())
	} else {
		wasFound = c.number(bank, `SELECT pg_terminate_backend($1, 60000)::int`,
			c.findHolder(bank, lock)) == 1
	}
	if !wasFound {
		c.errorf("the session at %s was not found", bank)
	}
}

// releaseLimit is shorter than the time after which any library's pool closes an idle connection.
const releaseLimit = 8 * time.Second

func (c *trial) awaitRelease(lock sessionLock, after string) {
	c.stopIntercepting()
	for _, bank := range banks {
		if !testmain.Poll(releaseLimit, func() bool { return c.findHolder(bank, lock) == 0 }) {
			c.errorf("a session at %s keeps the program's lock after %s", bank, after)
		}
	}
}

// mysqlKeepsSession: without a refused statement, the retry after a deadlock needs no reconnect.
func mysqlKeepsSession(c *trial, bank string) {
	if !c.keepsSession(bank, func() {
		c.withRival(bank, func(held string, closeCycle step) {
			c.expectRollback(c.attemptOnly(c.transferThen(closeCycle, update(bank, held, 1))))
		})
	}) {
		c.errorf("the connection is closed after a deadlock")
	}
}
