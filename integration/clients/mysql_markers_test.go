//go:build integration || soak

package clients

import (
	"cmp"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// These rows need a layout with "+markers". The first bank at MySQL or MariaDB is the delegate.

// markerSchema remembers each marker, because the coordinator removes them.
var markerSchema = []string{
	`CREATE TABLE gavel.marked (txid CHAR(36) PRIMARY KEY)`,
	`CREATE TRIGGER gavel.mark AFTER INSERT ON gavel.marker FOR EACH ROW
		INSERT IGNORE INTO gavel.marked SELECT NEW.txid FROM DUAL WHERE NEW.decision IS NOT NULL`,
}

const (
	// markerDrivers has one bare driver of each language, including Go.
	markerDrivers = mysqlDrivers + " pgx"
	// keyedDrivers pass the key of a transaction step to the client.
	keyedDrivers = "pgx jdbc pymysql psycopg pg"
)

// markerRow runs a check at the delegate.
func markerRow(name, only string, check func(c *trial, bank string)) behaviour {
	return behaviour{name: "markers-" + name, only: only, check: func(c *trial) {
		check(c, c.delegateBank())
	}}
}

// withFront marks a row that intercepts calls of the coordinator.
func (b behaviour) withFront() behaviour {
	b.unless = callsOverGRPC
	return b
}

// withCaughtErrors marks a row that commits after a statement has failed.
func (b behaviour) withCaughtErrors() behaviour {
	b.unless = failsAtErrors
	return b
}

func markerBehaviours() []behaviour {
	return slices.Concat([]behaviour{
		markerRow("commits", "", markersCommit),
		markerRow("row", markerDrivers, markersRow),
		markerRow("others-prepare", "", markersOthersPrepare).withFront(),
		markerRow("alone", "", markersAlone).withFront(),
		markerRow("alone-in-doubt", markerDrivers, markersAloneInDoubt),
		markerRow("service", mysqlCallees, markersService),
		markerRow("key", keyedDrivers, markersKey),
		markerRow("hidden-commit", "", markersHiddenCommit),
		markerRow("conflict-after-call", markerDrivers, markersConflictAfterCall),
		markerRow("hidden-rollback", "", markersHiddenRollback),
		markerRow("no-grant", "", markersNoGrant).withFront(),
		markerRow("no-privilege", markerDrivers, markersNoPrivilege),
		markerRow("undone", "", markersUndone),
		markerRow("import", markerDrivers, importSkipsRows),
		markerRow("import-with-xa", "pgx", importWithoutMarkers),
		markerRow("import-before-join", "", importBeforeJoin).withCaughtErrors(),
		markerRow("texts", markerDrivers, markersTexts),
	}, markerOutcomeBehaviours(), markerFaultBehaviours())
}

// TestSampledMarkers is the gate's part of TestMarkersContract.
func TestSampledMarkers(t *testing.T) {
	t.Parallel()
	sample := strings.Fields(`markers-commits markers-alone markers-hidden-rollback
		markers-hidden-commit markers-disguised-commit markers-other-server markers-aria
		markers-switchover-before-commit markers-switchover-after-commit markers-unproven-refusal
		markers-lost-connection-before-commit markers-lost-connection-after-commit
		markers-import markers-import-with-xa markers-import-before-join markers-texts`)
	newMixedWorld(t, "mariadb-postgres+markers").runRows(t, markerBehaviours(),
		func(l *library, b behaviour) bool {
			return l.isIn("pgx jdbc pg pymysql") && l.can(b) && slices.Contains(sample, b.name)
		})
}

// markerMutants show that the rows detect a wrong client, with Python as the example.
func markerMutants() []mutant {
	const branch, commit, sql = "_mysql/branch", "_core/commit", "_mysql/branch_sql"
	const unknown, half = `{**vote, "vote": "VOTE_UNKNOWN"}`, "the balances changed by"
	m := func(row, file, old, new, says string) mutant {
		return pythonMySQLMutant("markers-"+row, file, old, new, says)
	}
	return []mutant{
		m("commits", commit, "can_grant and branch.may_delegate()", "False", "has a marker"),
		m("hidden-commit", "_mysql/ordinary", "!= self.counts", "is None", "in a procedure"),
		m("hidden-commit", sql, "'temporary|savepoint", "'set_|temporary|savepoint", "autocommit"),
		m("no-privilege", "_mysql/driver", "sql.IDENTIFY_WITHOUT_OPT_IN", "sql.IDENTIFY", half),
		m("hidden-rollback", branch, "self.run_internal(delegate.try_end)", "True", half),
		m("no-grant", commit, "self._service.xa_resources.add(resource)", "", half),
		m("no-privilege", "_mysql/driver", "self.run(sql.CAN_DELEGATE)", `["1"]`, half),
		m("sync-binlog", sql, "_commit = 1 AND (NOT", "_commit = 1 AND (TRUE OR NOT", half),
		m("lost-connection-after-commit", branch, unknown, `{**vote, "vote": "VOTE_NO"}`, half),
		m("lost-connection-before-commit", branch, unknown, "vote", half),
	}
}

func (w *world) delegateBank() string {
	if w.mysql[bankA] != nil {
		return bankA
	}
	if w.mysql[bankB] != nil && w.hasMarkers {
		return bankB
	}
	return cmp.Or(w.delegate, bankB)
}

// hasDelegate reports whether a transfer commits one bank with a marker.
func (w *world) hasDelegate() bool { return w.hasMarkers || w.delegate != "" }

func otherBank(bank string) string { return banks[1-slices.Index(banks[:], bank)] }

// findBranch returns the name of the last open or committed branch that has changed an account and
// written gavel's row.
func (c *trial) findBranch(bank, account string) (name txn.Name, found bool) {
	texts, err := readUncommitted(c.t.Context(), c.mysql[bank],
		toMySQL(`SELECT name FROM gavel.touched WHERE account = $1`, account))
	if c.must(err); len(texts) == 0 {
		return name, false
	}
	name, err = txn.ParseName(texts[len(texts)-1])
	c.must(err)
	return name, err == nil
}

// hasMarker reports whether the transaction that changed the account has committed a marker.
func (c *trial) hasMarker(bank string) bool {
	name, found := c.findBranch(bank, c.account)
	return found &&
		c.number(bank, `SELECT count(*) FROM gavel.marked WHERE txid = $1`, name.ID()) == 1
}

func (c *trial) expectMarker(bank string, want bool) {
	if has := c.hasMarker(bank); has != want {
		c.errorf("the transaction has a marker at %s: %v, want %v", bank, has, want)
	}
}

// expectDelegation commits a transfer with a marker, and opens a new account.
func (c *trial) expectDelegation(bank string) {
	c.expectCommit(c.attemptOnly(c.transferThen()))
	c.expectMarker(bank, true)
	c.openAccount()
}

// transferUntil repeats transfers until one commits with a marker, or without one. It passes each
// outcome to check.
func (c *trial) transferUntil(bank string, wantsMarker bool, check func(outcome)) {
	if !testmain.Poll(c.limit, func() bool {
		c.openAccount()
		o := c.attemptOnly(c.transferThen())
		check(o)
		return c.failure() != nil || o.Kind == ok && c.hasMarker(bank) == wantsMarker
	}) {
		c.errorf("no transfer has committed with a marker: %v", wantsMarker)
	}
	c.openAccount()
}

func markersCommit(c *trial, bank string) {
	for _, build := range []func() step{
		func() step { return transaction(c.debit, c.credit) },
		func() step { return c.joinLate() },
	} {
		c.openAccount()
		c.expectCommit(c.attempt(build()))
		c.expectMarker(bank, true)
	}
	c.openAccount()
	c.expectRollback(c.attempt(c.transferThen(fail)), application)
	for _, at := range banks {
		o := c.attempt(c.transferThen(c.update(at, 200_000)))
		c.expectRollback(o, aborted)
		c.expectState(o, "P0001", false)
	}
}

// markersRow: doctor reports XA at a database with markers, unless the branch's row has this value.
func markersRow(c *trial, bank string) {
	const noSession = 1<<32 - 1
	c.expectCommit(c.attemptOnly(c.transferThen()))
	if session := c.number(bank, `SELECT connection FROM gavel.branch JOIN gavel.touched
		USING (name) WHERE account = $1`, c.account); session != noSession {
		c.errorf("the delegate's row names session %d, want %d", session, noSession)
	}
}

// markersOthersPrepare: at the request for the grant, only the other bank is prepared. If that bank
// is also at MySQL or MariaDB, it uses XA despite its markers.
func markersOthersPrepare(c *trial, bank string) {
	var grants atomic.Int32
	c.intercept("CommitTransaction", func(x *exchange) {
		if x.request["delegate"] == nil {
			return
		}
		if grants.Add(1); c.prepared(bank) != "" || c.prepared(otherBank(bank)) == "" {
			c.errorf("at the grant, exactly the branch at %s must be prepared", otherBank(bank))
		}
	})
	c.expectCommit(c.attempt(c.transferThen()))
	if c.expectMarker(bank, true); grants.Load() != 1 {
		c.errorf("the client has asked for %d grants, want 1", grants.Load())
	}
	if c.mysql[otherBank(bank)] != nil {
		c.expectMarker(otherBank(bank), false)
	}
}

// createProcedure returns the call of a new procedure.
func (c *trial) createProcedure(bank, body string) step {
	name := newName()
	c.exec(bank, "CREATE PROCEDURE "+name+"() BEGIN "+body+"; END")
	return sql(bank, "CALL "+name+"()")
}

// markersAlone: one database neither calls the coordinator nor writes a row of gavel.
func markersAlone(c *trial, bank string) {
	var isDown atomic.Bool
	var calls atomic.Int32
	c.useGateway(func(out http.ResponseWriter, r *http.Request) {
		if slices.Contains([]string{"BeginTransaction", "EnlistBranch", "CommitTransaction"},
			path.Base(r.URL.Path)) {
			calls.Add(1)
		}
		if isDown.Load() {
			panic(http.ErrAbortHandler)
		}
		c.serveGateway(out, r)
	})
	c.attemptOnly() // An application may check its coordinator at its start.
	calls.Store(0)
	for _, down := range []bool{false, true} {
		isDown.Store(down)
		c.openAccount()
		call := c.createProcedure(bank, c.update(bank, 10).Text)
		alone := func(rest ...step) outcome {
			steps := []step{c.update(bank, 1), sql(bank, "SET @unused = 1"), call}
			return c.attemptOnly(transaction(append(steps, rest...)...).over(bank))
		}
		c.expect(alone(), "one database", ok)
		c.expect(alone(fail), "one database that fails", application)
		c.expectSum(11)
		if _, found := c.findBranch(bank, c.account); found || calls.Load() != 0 {
			c.errorf("one database has made %d calls, and has a row: %v", calls.Load(), found)
		}
	}
	isDown.Store(false)
	c.transferUntil(bank, true, c.expectCommit)
}

func markersAloneInDoubt(c *trial, bank string) {
	relay, change := c.useMySQLRelay(bank), c.update(bank, 1)
	relay.trap.Store(&trap{[]string{change.Text, "COMMIT"}, true, func() bool { return true }})
	o := c.attempt(transaction(change).over(bank).withRetries(1))
	if c.expect(o, "a commit without a reply", inDoubt); o.Retryable {
		c.errorf("a transaction in doubt is retryable")
	}
	c.expectSum(1)
}

// markersService: the caller is the delegate, and the service uses XA at the same database.
func markersService(c *trial, bank string) {
	c.settings.Registered = true
	url := c.startService()
	for _, r := range []struct {
		end   []step
		want  kind
		moved int
	}{{nil, ok, 30}, {[]step{fail}, application, 0}} {
		c.openAccount()
		theirs := c.newAccount()
		isPrepared := c.call(func() {
			name, err := findXABranch(c.t.Context(), c.mysql[bank], theirs)
			if c.must(err); name == "" {
				c.errorf("the service has not prepared an XA branch")
			}
		})
		steps := []step{c.update(bank, -30), request(url, update(bank, theirs, 30)), isPrepared}
		o := c.attemptOnly(transaction(append(steps, r.end...)...).over(bank))
		c.expect(o, "the call", r.want)
		c.expectSum(-r.moved)
		c.expectMarker(bank, r.want == ok)
		c.account = theirs
		c.awaitFree(bank)
		c.expectSum(r.moved)
	}
}

// markersKey: a key needs the coordinator, so even one database writes a marker.
func markersKey(c *trial, bank string) {
	keyed := func(rest ...step) step {
		tx := transaction(append([]step{c.update(bank, 1)}, rest...)...).over(bank)
		tx.Key = c.account
		return tx
	}
	c.expect(c.attemptOnly(keyed(fail)), "a failure with the key", application)
	c.expect(c.attemptOnly(keyed()), "the first commit", ok)
	c.expectMarker(bank, true)
	c.expect(c.attempt(keyed()), "the repetition", ok, committed)
	c.expectSum(1)
}

// deadlockVictim is the part of a procedure that imitates a deadlock.
const deadlockVictim = "ROLLBACK; SIGNAL SQLSTATE '40001' SET MYSQL_ERRNO = 1213"

// markersHiddenCommit: a procedure commits the delegate's update. The client can only report that.
func markersHiddenCommit(c *trial, bank string) {
	harmless := c.createProcedure(bank, "DO 1")
	c.expectRollback(c.attempt(c.transferThen(harmless, fail)), application)
	c.expectCommit(c.attempt(c.transferThen(harmless)))
	const dynamic = "PREPARE s FROM 'SET autocommit = 1, autocommit = 0'; EXECUTE s"
	bodies := []string{"COMMIT", "START TRANSACTION", "DROP TABLE IF EXISTS absent",
		"SET autocommit = 1; SET autocommit = 0", "SET autocommit = 1, autocommit = 0",
		dynamic, dynamic + "; DO (SELECT count(*) FROM acct); " + deadlockVictim}
	if c.library.isIn(markerDrivers) { // A framework's pool would keep the setting.
		bodies = append(bodies, "SET autocommit = 1")
	}
	for _, body := range bodies {
		call := c.createProcedure(bank, body)
		for _, end := range []step{fail, sql(bank, "DO 1"), refuseWith(bank, "40001")} {
			c.openAccount()
			rest := []step{call, end, c.update(bank, 7)}
			transactions := []step{c.transferThen(rest...)}
			// In a framework, one database behaves as it does without gavel.
			if c.library.isIn(markerDrivers) {
				transactions = append(transactions, transaction(
					append([]step{c.update(bank, 1)}, rest...)...).over(bank))
			}
			for _, tx := range transactions {
				what := body + " in a procedure, and then " + end.Do + " " + end.Text
				o := c.attempt(tx.withRetries(1))
				if c.expect(o, what, heuristic); o.Retryable {
					c.errorf("%s is retryable", what)
				}
			}
			kept := len(transactions) - 1
			if bank == bankA {
				c.expectChanges(kept-30, 0)
			} else {
				c.expectChanges(0, kept+30)
			}
		}
	}
}

// markersConflictAfterCall: a procedure's SET and temporary table do not commit, so a later
// deadlock is a retryable rollback.
func markersConflictAfterCall(c *trial, bank string) {
	harmless := c.createProcedure(bank, `SET @unused = 1; CREATE TEMPORARY TABLE scratch (n INT);
		DROP TEMPORARY TABLE scratch`)
	deadlock := c.createProcedure(bank, deadlockVictim)
	o := c.attempt(c.transferThen(harmless, sql(bank, "SET @unused = 2"), deadlock))
	c.expectRollback(o)
	c.expectState(o, "40001", true)
	// Within the victim, one SET could have turned autocommit on and off.
	o = c.attempt(c.transferThen(c.createProcedure(bank, "SET @unused = 3; "+deadlockVictim)))
	c.expectRollback(o, heuristic)
	// The check of a procedure keeps the program's savepoints, and the procedure's FOUND_ROWS().
	count := c.createProcedure(bank, `SELECT SQL_CALC_FOUND_ROWS 1 INTO @unused
		FROM (SELECT 1 UNION SELECT 2 UNION SELECT 3) AS a, (SELECT 1 UNION SELECT 2) AS b,
		(SELECT 1 UNION SELECT 2) AS c LIMIT 1`)
	c.expectCommit(c.attempt(c.transferThen(sql(bank, "SAVEPOINT early"), harmless,
		c.update(bank, 1), count, sql(bank, "ROLLBACK TO early"),
		sql(bank, "SELECT IF(FOUND_ROWS() = 12, 0, refuse('P0001'))"))))
}

// markersHiddenRollback: the work after a procedure's ROLLBACK must not commit without the rest.
func markersHiddenRollback(c *trial, bank string) {
	o := c.attempt(c.transferThen(c.createProcedure(bank, "ROLLBACK"), c.update(bank, 1)))
	c.expectRollback(o, append([]kind{heuristic}, rolledBack...)...)
}

// markersNoGrant imitates a coordinator that cannot grant, for a new client.
func markersNoGrant(c *trial, bank string) {
	c.useGateway(c.serveGateway)
	for _, method := range []string{"BeginTransaction", "EnlistBranch"} {
		c.intercept(method, func(x *exchange) {
			branches, _ := x.forward()["branches"].([]any)
			for _, branch := range branches {
				delete(branch.(object), "mayDelegate")
			}
		})
	}
	c.intercept("CommitTransaction", func(x *exchange) {
		if x.request["delegate"] != nil {
			c.errorf("the client has named a delegate without support")
		}
	})
	c.expectFallback(bank)
	c.stopIntercepting()
	c.transferUntil(bank, true, c.expectCommit)
}

// expectFallback runs transfers that begin with the delegate alone. The first fails retryably, and
// the others commit with XA. A framework may name both banks at the start, and avoid the failure.
func (c *trial) expectFallback(bank string) {
	transfer := func() outcome {
		c.openAccount()
		other, amounts := otherBank(bank), map[string]int{bankA: -30, bankB: 30}
		return c.attemptOnly(transaction(c.update(bank, amounts[bank]), join(other),
			c.update(other, amounts[other])).over(bank))
	}
	if o := transfer(); o.Kind != ok || c.library.isIn(markerDrivers) {
		c.awaitFree(banks[:]...)
		c.expectRollback(o, aborted, refused)
		c.expectState(o, "40001", true)
	}
	for range 3 {
		c.expectCommit(transfer())
		c.expectMarker(bank, false)
	}
	c.openAccount()
	c.expect(c.attemptOnly(transaction(c.update(bank, 1)).over(bank)), "one database", ok)
	c.expectSum(1)
}

// markersNoPrivilege: an account that init markers has not named keeps using XA. So does an
// account that may not read the opt-in.
func markersNoPrivilege(c *trial, bank string) {
	for _, mayRead := range []bool{true, false} {
		m, user := c.mysql[bank], newName()
		c.must(m.Exec(c.t.Context(), append([]string{"CREATE USER " + user,
			"GRANT ALL ON " + bank + ".* TO " + user}, xabranch.ApplicationGrants(user)...)...))
		if !mayRead {
			c.must(m.Exec(c.t.Context(), "REVOKE SELECT ON gavel.branch FROM "+user))
		}
		c.settings.Databases[bank] = formatJDBC(m, productOf(m), user, bank)
		c.openAccount()
		c.expectCommit(c.attempt(c.transferThen()))
		c.expectMarker(bank, false)
	}
}

// markersUndone: the operator deletes the opt-in during a transaction, and later restores it.
func markersUndone(c *trial, bank string) {
	c.expectDelegation(bank)
	c.expectCommit(c.attemptOnly(c.transferThen(c.call(func() {
		c.party.meetOnce(func() {
			for _, table := range []string{"branch", "touched"} {
				c.exec(bank, "DELETE FROM gavel."+table+" WHERE name LIKE 'delegate.%'")
			}
			// The coordinator learns of the change while the connections still rely on the row.
			<-time.After(shortTimeout)
		})
	}))))
	c.transferUntil(bank, false, c.expectCommit)
	c.party.meetOnce(func() { c.must(c.mysql[bank].InitMarkers(c.t.Context())) })
	c.transferUntil(bank, true, c.expectCommit)
}
