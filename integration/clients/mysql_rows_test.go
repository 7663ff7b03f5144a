//go:build integration || soak

package clients

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gavel-tx/gavel/txn"
)

// mysqlBehaviours returns the rows that exist only for MySQL and MariaDB.
func mysqlBehaviours() []behaviour {
	return slices.Concat(attachedBehaviours(), nativeBehaviours(), []behaviour{
		{name: "mysql-timeout", check: atEachMySQL(mysqlTimeout)},
		{name: "mysql-isolation", check: atEachMySQL(mysqlIsolation)},
		{name: "mysql-refusals", check: atEachMySQL(mysqlRefusals)},
		{name: "mysql-deadlock", check: atEachMySQL(mysqlDeadlock), only: mysqlDrivers},
		{name: "mysql-backup-lock", check: atEachMySQL(mysqlBackupLock), only: mysqlDrivers},
		{name: "mysql-keeps-session", check: atEachMySQL(mysqlKeepsSession), only: mysqlSessions},
		{name: "mysql-hidden-commit", check: atEachMySQL(mysqlHiddenCommit), only: mysqlDrivers},
		{name: "mysql-addresses", check: atEachMySQL(mysqlAddresses), only: mysqlDrivers},
		{name: "mysql-lost-prepare", check: atEachMySQL(mysqlLostPrepare), only: mysqlDrivers},
		{name: "mysql-session", check: atEachMySQL(mysqlSession), only: mysqlSessions},
		{name: "mysql-metadata-locks", check: atEachMySQL(mysqlMetadataLocks), only: mysqlSessions},
		{name: "mysql-reuse-in-doubt", check: atProduct("mysql", mysqlReuseInDoubt),
			only: mysqlSessions},
		{name: "mysql-killed-after-decision", check: mysqlKilledAfterDecision, only: mysqlDrivers},
		// It changes the server's settings, so only one library can run it.
		{name: "mysql-settings", check: atEachMySQL(mysqlSettings), only: mysqlDrivers},
		{name: "mysql-barrier-waits", check: mysqlBarrierWaits, unless: hiddenCalls},
		{name: "mysql-reader", check: mysqlReader},
		{name: "mysql-alone", check: atEachMySQL(mysqlAlone),
			only: mysqlDrivers + " template-boot4"},
		{name: "mysql-services", check: mysqlServices, only: mysqlCallees},
		{name: "starter-reports", check: starterReports, only: oneOfEachStarter},
	})
}

// mysqlServices: the application calls itself, because the driver for Go supports only PostgreSQL.
func mysqlServices(c *trial) {
	c.settings.Registered = true
	p := &pair{trial: c, caller: c, callee: c, url: c.startService()}
	p.goURL = p.url
	callsCommit(p)
	c.openAccount()
	callsFail(p)
}

func atEachMySQL(check func(c *trial, bank string)) func(*trial) {
	return func(c *trial) {
		for _, bank := range banks {
			if c.mysql[bank] != nil && c.failure() == nil {
				c.openAccount()
				check(c, bank)
			}
		}
	}
}

// transferThen is a transaction that sends both updates, and then runs more steps.
func (c *trial) transferThen(rest ...step) step {
	return transaction(append([]step{c.update(bankA, -30), c.update(bankB, 30)}, rest...)...)
}

// mysqlTimeout: a lock wait outlasts its closed connection, and keeps the branch's other rows.
func mysqlTimeout(c *trial, bank string) {
	held := update(bank, c.newAccount(), 1)
	job, err := c.mysql[bank].AdminSQL.BeginTx(c.t.Context(), nil)
	if err != nil {
		c.must(err)
		return
	}
	_, err = job.ExecContext(c.t.Context(), held.Text)
	c.must(err)
	c.expectRollback(c.attempt(c.transferThen(held).within(shortTimeout)))
	c.must(job.Rollback())
}

// mysqlIsolation: a plain read locks its row only at SERIALIZABLE.
func mysqlIsolation(c *trial, bank string) {
	for _, level := range []string{"serializable", ""} {
		tx := transaction(c.expectBalance(bank, 0, ""), c.call(func() {
			if isFree := c.isFree(bank); isFree != (level == "") {
				c.errorf("level %q: the row is free: %v", level, isFree)
			}
		})).over(bank)
		tx.Isolation = level
		c.expect(c.attempt(tx), "a read", ok)
	}
}

func mysqlRefusals(c *trial, bank string) {
	for _, r := range []struct{ text, advice string }{
		{"CREATE TABLE scratch (n INT)", "commits implicitly"},
		{"LOCK TABLES ledger READ", "commits implicitly"},
		{"/* comment */ xa end 'x'", "an XA statement"},
		{setRepeatableRead, "use gavel's options"},
		{"USE " + unregistered, "remove USE"},
	} {
		c.expectAdvice(c.attempt(c.transferThen(sql(bank, r.text))), r.advice)
	}
	message := step{Do: "publish", At: bank, Topic: "topic"}
	c.expectAdvice(c.attempt(c.transferThen(message)), "have no outbox")
	c.expectAdvice(c.attempt(locked(newName(), hang, c.transferThen())), "cannot check the token")
}

// mysqlDeadlock: the server rolls back the whole victim, which then returns to a lost savepoint.
func mysqlDeadlock(c *trial, bank string) {
	accounts := [2]string{c.newAccount(), c.newAccount()}
	halfway := [2]chan struct{}{make(chan struct{}), make(chan struct{})}
	var both sync.WaitGroup
	for i := range accounts {
		meet := c.call(sync.OnceFunc(func() {
			close(halfway[i])
			c.waitFor("the other transaction", halfway[1-i])
		}))
		tx := transaction(update(bank, accounts[i], 1), meet,
			ignore(nested(bank, update(bank, accounts[1-i], 1)))).withRetries(3)
		both.Go(func() { c.expect(c.attemptOnly(tx), "a transaction with retries", ok) })
	}
	both.Wait()
	for _, account := range accounts {
		if a, b := c.changes(account); a+b != 2 {
			c.errorf("the balance changed by %+d, want +2", a+b)
		}
	}
}

// recordName returns a function for the prepared name of the next branch at a bank.
func (c *trial) recordName(bank string) func() txn.Name {
	var text atomic.Value
	c.intercept("BeginTransaction", func(x *exchange) {
		branches, _ := x.forward()["branches"].([]any)
		for _, b := range branches {
			if branch := b.(object); branch["resource"] == bank {
				text.Store(branch["preparedName"])
			}
		}
	})
	return func() txn.Name {
		name, err := txn.ParseName(fmt.Sprint(text.Load()))
		c.must(err)
		return name
	}
}

// mysqlHiddenCommit: a procedure that knows the XID commits the branch.
func mysqlHiddenCommit(c *trial, bank string) {
	for _, end := range []step{fail, sql(bank, "SELECT 1")} {
		name, procedure := c.recordName(bank), newName()
		create := c.call(func() {
			c.exec(bank, fmt.Sprintf(
				"CREATE PROCEDURE %s() BEGIN XA END %s; XA COMMIT %[2]s ONE PHASE; END",
				procedure, name().XID()))
		})
		o := c.attempt(c.transferThen(create, sql(bank, "CALL "+procedure+"()"), end))
		c.expect(o, "a transaction whose update remains", heuristic)
	}
}

func mysqlAddresses(c *trial, bank string) {
	m := c.mysql[bank]
	defer c.withMySQL(c.settings.Databases)
	c.settings.Databases[bank] = formatJDBC(m, productOf(m), "app", unregistered)
	c.expectAdvice(c.attemptOnly(c.transferThen()), "is registered")
	c.settings.Databases[bank] = formatJDBC(m, productOf(m), "stranger", bank)
	c.expectAdvice(c.attemptOnly(c.transferThen()),
		"gavel init schema --resource db=env:ADMIN_URL --application 'stranger@")
	const tuned = "&useServerPrepStmts=true&cachePrepStmts=true&useLocalSessionState=true"
	for _, driver := range []string{productOf(m), "mariadb"} {
		c.openAccount()
		c.settings.Databases[bank] = formatJDBC(m, driver, "app", bank) + tuned
		c.expectCommit(c.attempt(transaction(c.debit, c.credit)))
	}
}

// mysqlLostPrepare: the server prepares the branch, and the connection breaks before the reply.
func mysqlLostPrepare(c *trial, bank string) {
	c.withLostReply(bank, "XA PREPARE", func() {
		c.expectRollback(c.attempt(c.transferThen()), aborted)
	})
}

// mysqlSession: a connection that stays open has its earlier settings, and no lock of the branch.
func mysqlSession(c *trial, bank string) {
	isClean := local(bank, sql(bank, "SELECT 1 / CAST(@@autocommit AND RELEASE_ALL_LOCKS() = 0 "+
		"AND NOT @@pseudo_slave_mode AND @@wait_timeout = @@global.wait_timeout AS int)"))
	isKept := local(bank, sql(bank, "SELECT 1 / CAST(@mark = '"+c.account+"' AS int)"))
	mark := sql(bank, "SET @mark = '"+c.account+"'")
	o := c.attemptOnly(ignore(c.transferThen(mark, fail)), isClean, isKept)
	c.expect(o, "the session after a rollback", ok)
	setKey := sql(bank, "SET @last_key = LAST_INSERT_ID(987654321)")
	// A slow commit closes the connection, and a new session has no key.
	hasKey := local(bank, sql(bank, "SELECT 1 / CAST(LAST_INSERT_ID() = "+
		"COALESCE(@last_key, 0) AND @gavel_insert_id IS NULL AS int)"))
	c.expectKeptSession(bank, "a commit", func() {
		c.expectCommit(c.attemptOnly(c.transferThen(setKey), isClean, hasKey))
	})
	isDelegate := c.hasMarkers && bank == c.delegateBank()
	if !isDelegate { // See markers-row.
		c.expectAttached(bank, productOf(c.mysql[bank]) == "mariadb")
	}
	c.openAccount()
	attach := "SET xa_detach_on_prepare = OFF"
	if productOf(c.mysql[bank]) == "mariadb" {
		attach = "CREATE TEMPORARY TABLE scratch SELECT 1"
	}
	c.expectCommit(c.attemptOnly(autocommit(bank, attach), c.transferThen()))
	isNew := local(bank, sql(bank, "SELECT 1 / CAST(@mark IS NULL AS int)"))
	if productOf(c.mysql[bank]) == "mariadb" {
		isNew = isClean // The temporary table may stay.
	}
	if isDelegate {
		isNew = isClean // The branch is never prepared.
	}
	c.expect(c.attemptOnly(isNew), "the session after an attached branch", ok)
	c.expectAttached(bank, true)

	c.openAccount()
	o = c.attemptOnly(ignore(c.transferThen(fail)),
		autocommit(bank, "BEGIN"), autocommit(bank, c.update(bank, 1).Text), c.transferThen())
	c.expectAdvice(o, "join before the first statement")
	c.expect(c.attemptOnly(autocommit(bank, "ROLLBACK"), isClean), "the rollback", ok)
}

// mysqlSettings: an operator changes a setting while the branch is open.
func mysqlSettings(c *trial, bank string) {
	for _, r := range []struct{ setting, bad, good, advice string }{
		{"innodb_flush_log_at_trx_commit", "2", "1", "a crash could lose"},
		{"binlog_format", "'STATEMENT'", "'ROW'", "set it to ROW"},
		{"read_only", "1", "0", "at the primary"},
	} {
		if r.setting == "binlog_format" && !c.hasBinlog(bank) {
			continue
		}
		set := func(value string) { c.exec(bank, "SET GLOBAL "+r.setting+" = "+value) }
		o := c.attemptOnly(c.transferThen(c.call(func() { set(r.bad) })))
		set(r.good)
		c.expectAdvice(o, r.advice)
		_, err := c.awaitOwner()
		c.must(err)
	}
}

// mysqlBarrierWaits: since MariaDB 11.6, the row's locking read would fail with error 1020.
func mysqlBarrierWaits(c *trial) {
	if m := c.mysql[bankA]; m != nil && productOf(m) == "mariadb" {
		c.settings.Databases[bankA] += "&sessionVariables=innodb_snapshot_isolation=OFF"
	}
	barrierWaits(c)
}

// mysqlReader: a read-only branch keeps its locks until the client has the outcome.
func mysqlReader(c *trial) {
	if c.mysql[bankB] == nil {
		readerEndsLast(c)
		return
	}
	c.changeBranch(func(branch object) { branch["readOnly"] = true })
	c.intercept("CommitTransaction", func(x *exchange) {
		if x.forward() != nil && c.isFree(bankB) {
			c.errorf("the reader's lock was free before the client had the outcome")
		}
	})
	c.expectDebit(c.attempt(transaction(c.expectBalance(bankB, 0, "LOCK IN SHARE MODE"), c.debit)))
}

// mysqlAlone: without plain commit, the coordinator decides for one database too.
func mysqlAlone(c *trial, bank string) {
	c.settings.PlainCommit = false
	var isPrepared atomic.Bool
	c.intercept("CommitTransaction", func(*exchange) { isPrepared.Store(c.prepared(bank) != "") })
	c.expect(c.attempt(transaction(c.update(bank, 30)).over(bank)), "the transaction", ok)
	if a, b := c.changes(c.account); a+b != 30 || !isPrepared.Load() {
		c.errorf("the balance changed by %+d, and prepared is %v", a+b, isPrepared.Load())
	}
}
