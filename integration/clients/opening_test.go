//go:build integration || soak

package clients

import (
	"slices"
	"strings"
)

const (
	lockAccounts      = "LOCK TABLE acct IN ROW SHARE MODE"
	setRepeatableRead = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ"
	setLockTimeout    = "SET LOCAL lock_timeout = '77s'"
	// readOwnName fails if the session has the tag of a branch without a guard.
	readOwnName = "SELECT 1 / " +
		"CAST(strpos(current_setting('application_name'), 'gavel ') = 0 AS int)"
)

// isolationStatement: the guard is there, although the program's statement came before it.
func isolationStatement(c *trial) {
	set := sql(bankA, "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
	// The branch may begin again within the savepoint, and must keep its name.
	undone := ignore(nested(bankA, sql(bankA, "SET LOCAL app.transaction_id = 5"),
		c.update(bankA, -7), fail))
	c.expectCommit(c.attempt(transaction(undone, c.debit, c.credit)))
	c.openAccount()
	c.serial.Lock()
	defer c.serial.Unlock()
	c.expectRollback(c.attempt(transaction(set, c.update(bankA, -30), sql(bankA, "COMMIT"), fail)))
	c.expectCommit(c.attempt(transaction(set, serializable(bankA), c.debit, c.credit)))
}

// newRow returns a step that commits a row, and a query. The query fails unless its transaction
// sees the row, and has run lockAccounts and setLockTimeout at REPEATABLE READ.
func (c *trial) newRow() (insert step, query string) {
	id := newName()
	return c.call(func() { c.exec(bankA, `INSERT INTO acct VALUES ($1, 0)`, id) }),
		`SELECT 1 / count(*) FROM acct, pg_locks WHERE id = '` + id + `'
			AND pid = pg_backend_pid() AND mode = 'RowShareLock'
			AND current_setting('lock_timeout') = '77s'
			AND current_setting('transaction_isolation') = 'repeatable read'`
}

func repeatableRead(steps ...step) step {
	tx := transaction(steps...)
	tx.Isolation = "repeatable read"
	return tx
}

// expectRareForm wants a transfer to commit, or a refusal with advice where the library takes only
// the plain forms. It opens a new account.
func (c *trial) expectRareForm(o outcome) {
	defer c.openAccount()
	if o.SQLState == "22012" {
		c.errorf("the branch read rows from before its lock: %+v", o)
	}
	if !slices.Contains(c.library.has, plainLeads) {
		c.expectCommit(o)
	} else if c.expectRollback(o); !strings.Contains(o.Message, "must come before the snapshot") {
		c.errorf("the error has no advice: %+v", o)
	}
}

// expectOwnName runs steps that end with readOwnName.
func (c *trial) expectOwnName(steps ...step) {
	if o := c.attempt(repeatableRead(steps...)); o.SQLState == "22012" {
		c.errorf("the program read the tag as its application_name: %+v", o)
	} else if !slices.Contains(c.library.has, plainLeads) {
		c.expect(o, "a query for the session's name", ok)
	}
}

// lockTable: a branch that first locks a table sees what was committed before that, although it has
// joined earlier. It keeps its settings, its lock and its guard, also within a savepoint.
func lockTable(c *trial) {
	lock := sql(bankA, lockAccounts)
	attempt := func(first []step, rest ...step) outcome {
		insert, query := c.newRow()
		return c.attempt(repeatableRead(slices.Concat([]step{sql(bankA, setLockTimeout), insert},
			first, []step{sql(bankA, query)}, rest)...))
	}
	c.expectRollback(attempt([]step{lock}, c.update(bankA, -30), sql(bankA, "COMMIT"), fail))
	failed := ignore(nested(bankA, sql(bankA, "LOCK TABLE missing")))
	for _, first := range [][]step{{nested(bankA, lock)}, {failed, lock}} {
		c.expectRareForm(attempt(first, c.debit, c.credit))
	}
	// The rollback to the savepoint removes a guard that was set after the lock.
	undone := ignore(nested(bankA, lock, c.update(bankA, -7), fail))
	c.expectRollback(c.attempt(repeatableRead(undone, c.update(bankA, -30), sql(bankA, "COMMIT"),
		fail)))
	c.expectRareForm(c.attempt(repeatableRead(undone, c.debit, c.credit)))
	c.expectRollback(c.attempt(repeatableRead(ignore(sql(bankA, "SET LOCAL missing = 1")),
		ignore(lock), c.debit, c.credit)))
	c.expectCommit(attempt([]step{lock}, c.debit, c.credit))
}

// lockAfterNotify: NOTIFY takes no snapshot, and survives a restart of the branch. A later lock
// that cannot precede the snapshot is not refused.
func lockAfterNotify(c *trial) {
	c.usePlainCommit()
	expectCommit := func(level string, steps ...step) {
		c.expectNotification(bankA, func(channel string) {
			notify := sql(bankA, "NOTIFY "+channel)
			tx := single(slices.Concat([]step{notify}, steps, []step{c.debit})...)
			tx.Isolation = level
			c.expectDebit(c.attempt(tx))
		})
	}
	lock := sql(bankA, lockAccounts)
	insert, query := c.newRow()
	expectCommit("repeatable read", sql(bankA, setLockTimeout), insert, lock, sql(bankA, query))
	expectCommit("repeatable read", nested(bankA, lock))

	table := newName()
	c.exec(bankA, "CREATE TABLE "+table+" (); GRANT ALL ON "+table+" TO app")
	c.serial.Lock()
	defer c.serial.Unlock()
	expectCommit("serializable", sql(bankA, "LOCK TABLE "+table))
}

// serializableLock: PostgreSQL would keep the predicate locks of a prepared branch that got its
// number, from an ACCESS EXCLUSIVE lock, before its snapshot.
func serializableLock(c *trial) {
	table := newName()
	c.exec(bankA, "CREATE TABLE "+table+" (); GRANT ALL ON "+table+" TO app")
	lock := sql(bankA, "LOCK TABLE "+table)
	attempt := func(variant string, steps []step) outcome {
		tx := transaction(steps...)
		if tx.Variant = variant; variant == "" {
			tx.Isolation = "serializable"
		}
		return c.attempt(tx)
	}
	expectCommit := func(variant string, first ...step) {
		c.expectCommit(attempt(variant, append(first, c.debit, c.credit)))
		c.openAccount()
	}
	// The block fails at its end, so a mutant cannot harm the server of other tests.
	expectRefusal := func(variant string, first ...step) {
		o := attempt(variant, append(first, c.update(bankA, -30), fail))
		// Drizzle keeps each message of the server in the cause of its own error.
		if !strings.Contains(o.Message, "IN EXCLUSIVE MODE") && c.library.name != "drizzle" {
			c.errorf("no refusal names the other lock mode: %+v", o)
		}
		c.expectState(o, "0A000", false)
		c.expectRollback(o)
	}
	c.serial.Lock()
	defer c.serial.Unlock()
	expectCommit("", sql(bankA, lock.Text+" IN EXCLUSIVE MODE"))
	expectCommit("", c.update(bankA, 0), lock)
	expectRefusal("", lock)
	if slices.Contains(c.library.has, joinsLate) {
		set := sql(bankA, "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
		expectCommit("set-before", set, sql(bankA, "TRUNCATE "+table))
		expectRefusal("set-before", set, lock)
	}
	if slices.Contains(c.library.has, seesAll) {
		expectRefusal("", ignore(nested(bankA, lock, fail)))
	}
}

// firstQuery: above READ COMMITTED a branch sees what was committed between its join and its first
// query, such as the work of the last holder of a lock at the other database.
func firstQuery(c *trial) {
	attempt := func(first step, rest ...step) outcome {
		id := newName()
		return c.attempt(repeatableRead(append([]step{first,
			c.call(func() { c.exec(bankA, `INSERT INTO acct VALUES ($1, 0)`, id) }),
			sql(bankA, `SELECT 1 / count(*) FROM acct WHERE id = '`+id+`'`)}, rest...)...))
	}
	set := sql(bankA, setLockTimeout)
	c.expectRollback(attempt(set, c.update(bankA, -30), sql(bankA, "COMMIT"), fail))
	c.expect(attempt(sql(bankA, lockAccounts)), "a query after a lock", ok)
	c.expectCommit(attempt(set, c.debit, c.credit))
}

// openingInText: LOCK TABLE and SET TRANSACTION come before the snapshot also if their text goes
// on. The rest of the text comes after the guard, whatever its comments and strings look like.
func openingInText(c *trial) {
	for _, first := range []string{setRepeatableRead + " -- ;\n; ",
		setRepeatableRead + `; SET LOCAL application_name = E'\''; /* /* */ */ `} {
		c.openAccount()
		debit := c.update(bankA, -30).Text
		o := c.attempt(transaction(sql(bankA, first+debit+"; COMMIT; SELECT ''"), fail))
		c.expectRollback(o, slices.Concat(rolledBack, []kind{heuristic})...)
	}
	for _, first := range append(drawLeads(), "SAVEPOINT s; ", "/* /* ; */ */ ",
		"SET LOCAL a.b = $$;$$; ", `SET LOCAL a.b = $x$'$$;$x$; SET LOCAL a.c = E'\';'; `) {
		insert, query := c.newRow()
		lock := sql(bankA, first+lockAccounts+"; SELECT 1")
		c.expectRareForm(c.attempt(repeatableRead(insert, lock,
			sql(bankA, setLockTimeout), sql(bankA, query), c.debit, c.credit)))
	}
	failed := ignore(nested(bankA, sql(bankA, "LOCK TABLE missing; SELECT 1")))
	c.expectRareForm(c.attempt(repeatableRead(failed, c.debit, c.credit)))
	c.expectOwnName(sql(bankA, "SAVEPOINT s; "+lockAccounts+"; "+readOwnName))
	c.expectOwnName(sql(bankA, "SAVEPOINT s"), sql(bankA, "SELECT 1"),
		sql(bankA, "ROLLBACK TO s; "+readOwnName))
	// This one cannot run twice, so it goes without the guard, unless its text ends the branch.
	const once = "SET TRANSACTION DEFERRABLE; "
	debit := once + c.update(bankA, -30).Text
	c.expectRollback(c.attempt(transaction(sql(bankA, debit+"; END"), fail)))
	c.expectRollback(c.attempt(transaction(sql(bankA, debit), sql(bankA, "COMMIT"), fail)))
	c.expectRareForm(c.attempt(transaction(sql(bankA, once+"SELECT 1"), c.debit, c.credit)))
	insert, query := c.newRow()
	c.expectCommit(c.attempt(transaction(insert, sql(bankA, "/* it's; */ BEGIN; "+setLockTimeout+
		"; SET LOCAL a.b = ';--';; set transaction isolation level repeatable read; -- \"\n"+
		lockAccounts+"; "+query+"; "+c.update(bankA, -30).Text), c.credit)))
}

// openBeforeJoin: the transaction has run setLockTimeout before it joins, so it cannot begin again.
func openBeforeJoin(c *trial) {
	begun := func(steps ...step) outcome {
		tx := transaction(steps...)
		tx.Variant = "set-before"
		return c.attempt(tx)
	}
	set := sql(bankA, setRepeatableRead)
	debit := c.update(bankA, -30)
	c.expectRollback(begun(set, sql(bankA, lockAccounts+"; "+debit.Text+"; COMMIT"), fail))
	c.expectRollback(begun(set, debit, commit(bankA), fail))
	c.expectRollback(begun(ignore(commit(bankA)), ignore(debit), ignore(commit(bankA)), fail))
	c.expectRollback(begun(ignore(sql(bankA, "LOCK TABLE missing")), sql(bankA, "ROLLBACK; BEGIN"),
		c.debit, c.credit), slices.Concat(rolledBack, []kind{heuristic})...)
	c.expect(begun(set), "a transaction without a query", ok)
	insert, query := c.newRow()
	c.expectCommit(begun(set, insert, sql(bankA, lockAccounts), sql(bankA, query),
		c.debit, c.credit))
}
