//go:build integration || soak

package clients

import (
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// nativeBehaviours returns the rows in which the server must behave as it does without gavel.
func nativeBehaviours() []behaviour {
	row := func(name, only string, check func(*trial, string)) behaviour {
		return behaviour{name: name, only: only, check: atEachMySQL(check)}
	}
	return []behaviour{
		row("native-caught-error", "template-boot4 "+mysqlDrivers, inEachMode(nativeCaughtError)),
		row("native-deadlock", mysqlDrivers, inEachMode(nativeDeadlock)),
		row("native-lock-timeout", mysqlDrivers, inEachMode(nativeLockTimeout)),
		row("native-lost-session", mysqlDrivers, inEachMode(nativeLostSession)),
		row("native-implicit-commit", mysqlDrivers, inEachMode(nativeImplicitCommit)),
		row("native-hidden-error", mysqlDrivers, nativeHiddenError),
		row("native-import", mysqlDrivers, importSkipsRows),
		row("native-alone", "", nativeAlone),
		row("native-names", mysqlDrivers, nativeNames),
		row("native-no-coordinator", mysqlDrivers, nativeNoCoordinator),
		row("native-overloaded", mysqlDrivers, nativeOverloaded),
		row("native-draining", mysqlDrivers, nativeDraining),
		row("native-retry", mysqlDrivers, nativeRetry),
		{name: "mysql-reused-deadlock", only: "jdbc " + mysqlSessions, check: reusedDeadlock},
	}
}

// mode builds a transaction that adds 1 to the account at a bank, and then runs the steps.
type mode func(steps ...step) step

// inEachMode runs a check with two phases, with one database, and without a coordinator.
func inEachMode(check func(*trial, string, mode)) func(*trial, string) {
	return func(c *trial, bank string) {
		defer func() { c.settings.Coordinators = c.front.urls }()
		for i, resources := range [][]string{banks[:], {bank}, {bank}} {
			if c.openAccount(); i == 2 {
				c.useGateway(func(http.ResponseWriter, *http.Request) {
					panic(http.ErrAbortHandler)
				})
			}
			check(c, bank, func(steps ...step) step {
				steps = append([]step{c.update(bank, 1)}, steps...)
				return transaction(steps...).over(resources...)
			})
		}
	}
}

func (c *trial) expectSum(want int) {
	if a, b := c.changes(c.account); a+b != want {
		c.errorf("the balance changed by %+d, want %+d", a+b, want)
	}
}

func nativeCaughtError(c *trial, bank string, tx mode) {
	duplicate := ignore(sql(bank, "INSERT INTO acct VALUES ('"+c.account+"', 0)"))
	c.expect(c.attemptOnly(tx(duplicate, c.update(bank, 10), duplicate)), "a caught error", ok)
	c.expectSum(11)
}

// withRival runs a function while another transaction holds a new account. That transaction has
// written more rows than the test's, so it wins a deadlock. The step makes it request the account.
func (c *trial) withRival(bank string, run func(held string, closeCycle step)) {
	held := c.newAccount()
	rival, err := c.mysql[bank].AdminSQL.BeginTx(c.t.Context(), nil)
	if err != nil {
		c.must(err)
		return
	}
	write := func(account string) {
		_, err := rival.ExecContext(c.t.Context(), update(bank, account, 1).Text)
		c.must(err)
	}
	for range 20 {
		write(held)
	}
	var waiter sync.WaitGroup
	run(held, c.call(func() { waiter.Go(func() { write(c.account) }) }))
	waiter.Wait()
	c.must(rival.Rollback())
}

// expectNoRest catches the last step's error, and tries to write more. Nothing may commit.
func (c *trial) expectNoRest(bank string, tx mode, steps ...step) outcome {
	rest := c.newAccount()
	o := c.attemptOnly(tx(ignore(steps...), ignore(update(bank, rest, 10))))
	if a, b := c.changes(rest); a+b != 0 {
		c.errorf("the work after the error has committed")
	}
	c.expectRollback(o)
	return o
}

func nativeDeadlock(c *trial, bank string, tx mode) {
	c.withRival(bank, func(held string, closeCycle step) {
		c.expectState(c.expectNoRest(bank, tx, closeCycle, update(bank, held, 1)), "40001", true)
	})
}

// nativeLockTimeout: only the second bank has innodb_rollback_on_timeout.
func nativeLockTimeout(c *trial, bank string, tx mode) {
	defer c.withMySQL(c.settings.Databases)
	c.settings.Databases[bank] += "&sessionVariables=innodb_lock_wait_timeout=1"
	c.withRival(bank, func(held string, _ step) {
		wait := update(bank, held, 1)
		if bank == bankB {
			c.expectState(c.expectNoRest(bank, tx, wait), "40001", true)
			return
		}
		outcomes, err := c.send(tx(try("wait", wait), c.update(bank, 10)))
		c.must(err)
		c.expectState(outcomes["wait"], "40001", true)
		c.expectSum(11)
	})
}

// nativeLostSession: the driver must not continue in a new session.
func nativeLostSession(c *trial, bank string, tx mode) {
	defer c.withMySQL(c.settings.Databases)
	c.settings.Databases[bank] += "&autoReconnect=true"
	name := newName()
	c.expectNoRest(bank, tx, sql(bank, "DO GET_LOCK('"+name+"', 0)"),
		ignore(sql(bank, "SELECT 1/0")),
		c.call(func() { c.killSession(bank, name) }), c.update(bank, 100))
}

func nativeImplicitCommit(c *trial, bank string, tx mode) {
	for _, text := range []string{"COMMIT", "CREATE TABLE " + newName() + " (n INT)"} {
		c.expectNoRest(bank, tx, sql(bank, text))
	}
}

// nativeHiddenError: a procedure catches a deadlock and writes again, as a driver's batch does.
func nativeHiddenError(c *trial, bank string) {
	c.withRival(bank, func(held string, closeCycle step) {
		procedure, rest := newName(), c.newAccount()
		c.exec(bank, "CREATE PROCEDURE "+procedure+"() BEGIN DECLARE CONTINUE HANDLER FOR "+
			"SQLEXCEPTION BEGIN END; "+update(bank, held, 1).Text+"; "+
			update(bank, rest, 1).Text+"; END")
		o := c.attemptOnly(transaction(c.update(bank, 1), closeCycle,
			ignore(sql(bank, "CALL "+procedure+"()")), ignore(update(bank, rest, 10))).over(bank))
		c.expectRollback(o)
		if a, b := c.changes(rest); a+b != 0 {
			c.errorf("%+d has committed after the deadlock", a+b)
		}
	})
}

// nativeAlone: one database writes no row of gavel, and a second database can still join.
func nativeAlone(c *trial, bank string) {
	alone := transaction(c.update(bank, 1)).over(bank)
	c.expect(c.attemptOnly(alone), "one database", ok)
	c.expectSum(1)
	isUnsafe := productOf(c.mysql[bank]) == "mariadb" && c.hasBinlog(bank)
	rows := c.number(bank, `SELECT count(*) FROM gavel.touched WHERE account = $1`, c.account)
	if (rows != 0) != isUnsafe {
		c.errorf("the lone branch wrote %d rows, and one phase is unsafe: %v", rows, isUnsafe)
	}
	if c.library.isIn(mysqlDrivers) && !isUnsafe {
		c.withLostReply(bank, "ONE PHASE", func() {
			c.expect(c.attemptOnly(alone), "a commit without a reply", inDoubt)
		})
	}
	c.openAccount()
	c.expectCommit(c.attempt(c.joinLate()))
}

// nativeNames: a busy client never writes one XID into the binary log twice.
func nativeNames(c *trial, bank string) {
	c.useGateway(c.serveGateway)
	c.front.allowsPrefetch.Store(true)
	defer c.front.allowsPrefetch.Store(false)
	var begins atomic.Int32
	c.intercept("BeginTransaction", func(*exchange) { begins.Add(1) })
	const burst = 10
	total := 0
	// Only the name of a prefetched transaction can repeat. On a busy machine, many of those expire
	// before their use.
	if !testmain.Poll(hang, func() bool {
		c.openAccount() // Repeated transfers would overdraw one account.
		steps := slices.Repeat([]step{transaction(c.update(bank, 1)).over(bank)}, burst)
		c.expect(c.attemptOnly(append(steps, c.joinLate())...), "a busy client", ok)
		c.expectSum(burst)
		total += burst
		return c.failure() != nil || total >= 50 && total-int(begins.Load()) >= burst
	}) {
		c.errorf("the client has begun %d transactions without prefetching", begins.Load())
	}
	if !c.hasBinlog(bank) {
		return
	}
	events, err := readBinlog(c.t.Context(), c.mysql[bank])
	c.must(err)
	seen := map[string]bool{}
	for _, event := range events {
		if strings.HasPrefix(event, "XA START") && seen[event] {
			c.errorf("the binary log repeats %s", event)
		}
		seen[event] = true
	}
}

// nativeNoCoordinator: one database commits during an outage, and two commit again after it.
func nativeNoCoordinator(c *trial, bank string) {
	var isUp atomic.Bool
	var begins atomic.Int32
	c.useGateway(func(out http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "BeginTransaction") {
			begins.Add(1)
		}
		if !isUp.Load() {
			panic(http.ErrAbortHandler)
		}
		c.serveGateway(out, r)
	})
	alone := func(rest ...step) outcome {
		return c.attemptOnly(transaction(append([]step{c.update(bank, 1)}, rest...)...).over(bank))
	}
	joinOther := join(banks[1-slices.Index(banks[:], bank)])
	c.expect(alone(), "the first transaction", ok)
	begins.Store(0)
	o := alone(joinOther)
	if c.library.isIn("jdbc") {
		c.expect(o, "a second database", refused)
	} else {
		c.expect(o, "a second database", aborted)
	}
	c.expect(alone(sql(bank, "DO 1; COMMIT")), "a second statement", rolledBack...)
	c.expectState(o, "08001", true)
	c.expectSum(1)
	if begins.Load() != 0 {
		c.errorf("a later transaction has waited for the coordinator")
	}
	defer c.withMySQL(c.settings.Databases)
	c.settings.Databases[bank] += "&sessionVariables=sql_mode=NO_BACKSLASH_ESCAPES"
	const hidden = `DO '\'; COMMIT`
	c.expect(alone(sql(bank, hidden)), "a hidden commit", heuristic)
	c.expect(alone(sql(bank, hidden+"; not SQL")), "an error after a commit", heuristic)
	isUp.Store(true)
	if !testmain.Poll(c.limit, func() bool { return alone(joinOther).Kind == ok }) {
		c.errorf("two databases still fail after the outage")
	}
}

// nativeOverloaded: the refusal of one Begin is no outage, so the next transaction needs no probe.
func nativeOverloaded(c *trial, bank string) {
	c.useGateway(c.serveGateway)
	c.intercept("GetTransaction", func(x *exchange) { x.lose = true })
	c.intercept("BeginTransaction",
		c.replyWith(http.StatusTooManyRequests, refusalBody("resource_exhausted", "OVERLOADED")))
	c.expect(c.attemptOnly(transaction(c.update(bank, 0)).over(bank)), "one database", ok)
	c.intercept("BeginTransaction", func(*exchange) {})
	c.expectCommit(c.attemptOnly(c.joinLate()))
}

// nativeDraining: an ordinary transaction does not bypass the refusal of a resource.
func nativeDraining(c *trial, bank string) {
	c.useGateway(c.serveGateway)
	c.intercept("BeginTransaction", c.replyWith(http.StatusServiceUnavailable,
		refusalBody("unavailable", "RESOURCE_UNAVAILABLE")))
	c.expect(c.attemptOnly(transaction(c.update(bank, 1)).over(bank)), "one database", refused)
	c.intercept("BeginTransaction", func(*exchange) {})
	c.expectSum(0)
}

// nativeRetry: the retry of a transfer asks the coordinator, although no probe has succeeded.
func nativeRetry(c *trial, bank string) {
	other, amount := bankB, -30
	if bank == bankB {
		other, amount = bankA, 30
	}
	var isUp atomic.Bool
	c.useGateway(func(out http.ResponseWriter, r *http.Request) {
		if !isUp.Load() || strings.HasSuffix(r.URL.Path, "GetTransaction") {
			panic(http.ErrAbortHandler)
		}
		c.serveGateway(out, r)
	})
	c.expectCommit(c.attemptOnly(transaction(c.update(bank, amount),
		c.call(func() { isUp.Store(true) }), join(other), c.update(other, -amount),
	).over(bank).withRetries(1)))
}

// reusedDeadlock: later rounds run on the sessions of earlier branches, and begin with one bank.
func reusedDeadlock(c *trial) {
	for range 3 {
		c.openAccount()
		c.expectDeadlock(func(steps ...step) step {
			return transaction(steps[0], steps[1], join(steps[2].At), steps[2]).over(steps[0].At)
		}, [2]step{c.update(bankA, -30), c.update(bankB, 30)})
	}
}
