//go:build integration || soak

package clients

import (
	"testing"
)

// markerOutcomeBehaviours are the endings of a delegate for which all clients give one answer.
func markerOutcomeBehaviours() []behaviour {
	return []behaviour{
		markerRow("disguised-commit", "", markersDisguisedCommit),
		markerRow("other-server", markerDrivers, markersOtherServer),
		markerRow("switchover-before-commit", "", markersSwitchoverBeforeCommit),
		markerRow("switchover-after-commit", "", markersSwitchoverAfterCommit),
		markerRow("unproven-refusal", markerDrivers, markersUnprovenRefusal),
		markerRow("aria", markerDrivers, markersAria),
	}
}

// markersDisguisedCommit: a statement commits, although its text is harmless for every scanner.
func markersDisguisedCommit(c *trial, bank string) {
	const disguise = "DO 'the relay replaces this statement'"
	relay, harmless := c.useMySQLRelay(bank), c.createProcedure(bank, "DO 1")
	commits := sql(bank, disguise)
	for _, rest := range [][]step{{commits, fail}, {commits}, {harmless, commits, fail},
		{harmless, commits}, {commits, harmless, fail}, {commits, sql(bank, "SELECT FROM")}} {
		c.openAccount()
		relay.replaceStatement("DROP TABLE IF EXISTS absent", disguise)
		c.expectHiddenCommit(bank, c.attemptOnly(c.transferThen(rest...).withRetries(1)))
	}
}

// expectHiddenCommit checks a transfer of which only the delegate's half has committed.
func (c *trial) expectHiddenCommit(bank string, o outcome) {
	if c.expect(o, "a transaction with a hidden commit", heuristic); o.Retryable {
		c.errorf("a transaction with a hidden commit is retryable")
	}
	c.awaitFree(banks[:]...)
	if bank == bankA {
		c.expectChanges(-30, 0)
	} else {
		c.expectChanges(0, 30)
	}
}

// markersOtherServer: an operator has accepted a successor since the branch was enlisted. Nothing
// has committed, and the next attempt can reach the successor.
func markersOtherServer(c *trial, bank string) {
	transfer := c.transferThen()
	if c.library == goLibrary { // The front does not see gRPC.
		transfer = transfer.withVariant(grantElsewhere)
	}
	c.intercept("CommitTransaction", func(x *exchange) {
		if grant, isGranted := x.forward()["grant"].(object); isGranted {
			grant["at"].(object)["identity"].(object)["system"] = "1"
		}
	})
	o := c.attempt(transfer)
	c.expectRollback(o, aborted)
	c.expectState(o, "40001", true)
	c.expectMarker(bank, false)
}

func (c *trial) setReadOnly(bank, value string) {
	c.party.meetOnce(func() { c.exec(bank, "SET GLOBAL read_only = "+value) })
}

// switchOverAt returns the outcome of a transfer whose delegate becomes read-only at a point. The
// coordinator cannot ask a read-only server for the marker, so only the client's vote can free the
// other bank's row.
func (c *trial) switchOverAt(bank string, p commitPoint) outcome {
	o := c.attemptWithFault(bank, p, func() bool { c.setReadOnly(bank, "1"); return false })
	c.awaitFree(banks[:]...)
	c.setReadOnly(bank, "0")
	return o
}

// expectWorkAfterSwitchover repeats transfers, because the coordinator may refuse grants until it
// has read the setting again.
func (c *trial) expectWorkAfterSwitchover(bank string) {
	_, err := c.awaitOwner()
	c.must(err)
	c.transferUntil(bank, true, c.expectAtomic)
}

func markersSwitchoverBeforeCommit(c *trial, bank string) {
	o := c.switchOverAt(bank, beforeCommitStatement)
	c.expectRollback(o, aborted)
	c.expectState(o, "40001", true)
	c.expectWorkAfterSwitchover(bank)
}

// markersSwitchoverAfterCommit: SET GLOBAL read_only waits for a running COMMIT, which succeeds.
func markersSwitchoverAfterCommit(c *trial, bank string) {
	c.expectCommit(c.switchOverAt(bank, beforeUnlock))
	c.expectWorkAfterSwitchover(bank)
}

// markersUnprovenRefusal imitates a proxy that repeats a successful COMMIT at a read-only server.
// That session lacks the user lock, so the marker must decide.
func markersUnprovenRefusal(c *trial, bank string) {
	relay := c.useMySQLRelay(bank)
	call := c.createProcedure(bank, `COMMIT; DO RELEASE_ALL_LOCKS();
		SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1290`)
	relay.replaceStatement(call.Text, insertMarker, "COMMIT AND NO CHAIN NO RELEASE")
	o := c.attemptOnly(c.transferThen())
	if relay.trap.Swap(nil) != nil {
		c.errorf("the client has not sent COMMIT")
	}
	c.awaitFree(banks[:]...)
	c.expectCommit(o)
}

// markersAria: MariaDB refuses savepoints once a transaction has read an Aria table. MySQL uses
// InnoDB for the table.
func markersAria(c *trial, bank string) {
	table := newName()
	c.exec(bank, "CREATE TABLE "+table+" /*M! ENGINE=Aria */ AS SELECT 1 AS n UNION SELECT 2")
	read := sql(bank, "SELECT sum(n) FROM "+table)
	attempt := func(body string, rest ...step) outcome {
		c.openAccount()
		steps := append([]step{read, c.createProcedure(bank, body)}, rest...)
		return c.attemptOnly(c.transferThen(steps...))
	}
	for _, body := range []string{"DO 1", "SET @unused = 1"} {
		c.expectCommit(attempt(body, read))
		c.expectMarker(bank, true)
		c.expectRollback(attempt(body, read, fail), application)
	}
	c.expectCommit(attempt("SELECT SQL_CALC_FOUND_ROWS 1 INTO @unused FROM "+table+
		" AS a, "+table+" AS b, "+table+" AS c, "+table+" AS d, "+table+" AS e LIMIT 1",
		sql(bank, "SELECT IF(FOUND_ROWS() = 32, 0, refuse('P0001'))")))
	o := attempt("DO 1", c.createProcedure(bank, deadlockVictim))
	c.expectRollback(o)
	c.expectState(o, "40001", true)
	for _, body := range []string{"COMMIT", "SET autocommit = 1; SET autocommit = 0"} {
		c.expectHiddenCommit(bank, attempt(body, read))
		c.expectHiddenCommit(bank, attempt(body, read, fail))
		c.expectHiddenCommit(bank, attempt(body, c.createProcedure(bank, deadlockVictim)))
	}
}

// listMarkerOutcomeMutants need a delegate at MariaDB. The mutants of Go are in package mutants.
func listMarkerOutcomeMutants() map[*language][]mutant {
	const hidden, half = "with a hidden commit ended with", "the balances changed by"
	const waits, final = "deadline exceeded", "want SQLSTATE 40001"
	const disguised, otherServer = "markers-disguised-commit", "markers-other-server"
	const before, after = "markers-switchover-before-commit", "markers-switchover-after-commit"
	const unproven, aria = "markers-unproven-refusal", "markers-aria"
	const ordinary, branch, delegate = "_mysql/ordinary", "_mysql/branch", "mysql/delegate"
	const class = "DelegateBranch"
	python, node, java := pythonMySQLMutant, nodeMutant, javaPooled
	return map[*language][]mutant{pythonClient: {
		python(disguised, ordinary, "(self._may_be_rolled_back or", "(True or", hidden),
		python(otherServer, ordinary, `"40001", "the coordinator has granted`,
			`"3D000", "the coordinator has granted`, final),
		python(unproven, branch, "self.watch_call(self.delegate.name.unlock)", "", half),
		python(aria, ordinary, "sql.NO_SAVEPOINTS", "0", half),
		python(aria, ordinary, "not self._has_call_guard", "False", half),
		python(after, "_mysql/branch_sql", "RELEASE_LOCK($1)", "RELEASE_LOCK($1) > @@read_only",
			waits),
		python(before, ordinary, "sql.READ_ONLY", "0", waits),
	}, typeScript: {
		node(disguised, delegate, "!this.#mayBeRolledBack", "false", hidden),
		node(unproven, delegate, "await this.#requireName().unlock();", "", half),
		node(aria, delegate, "text.NO_SAVEPOINTS", "0", half),
		node(before, delegate, "text.READ_ONLY", "0", waits),
	}, javaLanguage: {
		java(disguised, class, "firstError != null || mayBeRolledBack", "true", hidden),
		java(unproven, class, "releaseLock();", "", half),
		java(aria, class, "MysqlSql.NO_SAVEPOINTS", "0", half),
		java(before, class, "MysqlSql.COMMIT, MysqlSql.READ_ONLY", "MysqlSql.COMMIT, 0", waits),
	}}
}

func TestMarkerOutcomeMutantsFit(t *testing.T) {
	for l, mutants := range listMarkerOutcomeMutants() {
		dir := clientFolder(t, l)
		for _, m := range mutants {
			if _, _, err := m.apply(dir); err != nil {
				t.Errorf("%s, %s: %v", l.name, m.behaviour, err)
			}
		}
	}
}
