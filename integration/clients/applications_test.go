//go:build integration || soak

package clients

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// runChecks runs other rows with the trial's settings, each with a new account.
func (c *trial) runChecks(checks ...func(*trial)) {
	for _, check := range checks {
		check(c)
		c.openAccount()
	}
}

// inContext: work that finds its transaction in the context has the same protections, and
// concurrent programs have separate contexts.
func inContext(c *trial) {
	c.settings.Registered = true
	c.runChecks(commits, blockFails, errorIgnored, prepareFails, lateStatement)
	c.expectCommit(c.attempt(transaction(join(bankA), c.debit, join(bankA), c.credit)))

	c.openAccount()
	other := c.newAccount()
	concurrent := c.call(func() {
		o := c.attemptOnly(transaction(update(bankA, other, -1), update(bankB, other, 1)))
		c.expect(o, "a concurrent transaction", ok)
	})
	c.expectRollback(c.attempt(transaction(c.update(bankA, -30), concurrent, c.credit, fail)),
		application)
	if a, b := c.changes(other); a != -1 || b != 1 {
		c.errorf("a concurrent transaction changed %+d and %+d, want -1 and +1", a, b)
	}
}

// conflictOnce returns steps that fail with 40001 the first time.
func (c *trial) conflictOnce(at string) []step {
	var runs atomic.Int32
	counter := c.newAccount()
	count := func() { c.exec(at, `UPDATE acct SET bal = $2 WHERE id = $1`, counter, runs.Add(1)) }
	return []step{c.call(count),
		sql(at, "SELECT refuse('40001') FROM acct WHERE bal = 1 AND id = '"+counter+"'")}
}

// innerTransaction: a service function with its own block is called from another one.
func innerTransaction(c *trial) {
	c.settings.Registered = true
	credit := func(rest ...step) step {
		return transaction(append([]step{c.update(bankB, 30)}, rest...)...).over(bankB)
	}
	c.expectRollback(c.attempt(transaction(credit(), c.debit, fail)), application)
	c.expectCommit(c.attempt(transaction(append([]step{credit(), c.debit},
		c.conflictOnce(bankA)...)...).withRetries(1)))

	// The failed block is a savepoint, or it fails the whole transaction.
	c.openAccount()
	c.expectAtomic(c.attempt(transaction(c.debit, ignore(credit(fail)), c.credit)))
	c.openAccount()
	c.expectAtomic(c.attempt(transaction(c.debit, credit(c.conflictOnce(bankB)...).withRetries(1))))

	c.openAccount()
	stricter := credit()
	stricter.Isolation = "serializable"
	c.expectRollback(c.attempt(transaction(c.debit, sql(bankB, "SELECT 1"), stricter)))

	c.expectRollback(c.attempt(single(c.update(bankA, 200_000), credit())), aborted)
	o := c.attempt(single(c.update(bankA, -30), credit().withVariant("separate"), c.debit, fail))
	c.expect(o, "the transaction around a separate one", application)
	c.expectChanges(0, 30)
}

// unjoinedWork: code that knows only the pool joins the transaction, or is refused.
func unjoinedWork(c *trial) {
	c.settings.Registered = true
	for _, work := range []func() step{
		func() step { return step{Do: "unjoined", At: bankB, Text: c.update(bankB, 30).Text} },
		func() step { return local(bankB, c.credit) },
	} {
		c.expectRollback(c.attempt(transaction(c.debit, ignore(work()), fail)))
		c.expectRollback(c.attempt(single(c.debit, ignore(work()), fail)))
		c.expectAtomic(c.attempt(transaction(c.debit, work())))
		c.openAccount()
		c.expect(c.attempt(work()), "work outside a transaction", ok)
		c.expectChanges(0, 30)
		c.openAccount()
	}
}

// nativeError: a handler for the library's error class assumes a rollback.
func nativeError(c *trial) {
	c.settings.Registered = true
	expect := func(o outcome, want kind, native string) {
		if o.Kind != want || o.Native != native {
			c.errorf("the error is %+v, want %s with the library's class %q", o, want, native)
		}
		c.openAccount()
	}
	duplicate := sql(bankA, fmt.Sprintf("INSERT INTO seat VALUES ('%s'), ('%[1]s')", newName()))
	conflict := sql(bankA, "INSERT INTO conflict DEFAULT VALUES")
	expect(c.attempt(transaction(duplicate, c.credit)), aborted, "integrity")
	expect(c.attempt(transaction(conflict, c.credit)), aborted, "error")
	c.endByHand("ROLLBACK")
	expect(c.attempt(transaction(c.debit, c.credit)), heuristic, "")
	expect(c.loseCommitReply(), inDoubt, "")
	expect(c.attempt(single(duplicate)), aborted, "integrity")
}

// trueOutcome: a query cache keeps its old rows if the library reports a rollback.
func trueOutcome(c *trial) {
	c.settings.Registered = true
	expect := func(tx step, want string) {
		o := c.run(step{Do: "watch", Steps: []step{ignore(tx)}})
		if got := o["signals"].Message; got != want {
			c.errorf("the library has signalled %q, want %q", got, want)
		}
	}
	debit := c.update(bankA, -30)
	expect(transaction(debit, c.credit), "commit")
	expect(transaction(debit, c.credit, fail), "rollback")
	expect(transaction(debit, c.update(bankB, 200_000)), "rollback")
	c.interceptOnce("CommitTransaction", c.rollBackFirst)
	expect(transaction(debit, c.credit), "rollback")
	expect(single(debit), "commit")
	// MySQL has no deferred constraints, and the trigger that imitates them needs gavel's row.
	if !c.hasMarkers || c.mysql[bankA] == nil {
		expect(single(c.update(bankA, 200_000)), "rollback")
	}
	c.expectChanges(-60, 30)
}

// tenantListener: a listener's query comes before the client has set the level or raised a token.
func tenantListener(c *trial) {
	c.settings.Registered = true
	hasTenant := func(at, tenant string) step {
		return sql(at, "SELECT 1 / CAST(coalesce(current_setting('app.tenant', true), '') = '"+
			tenant+"' AS int)")
	}
	c.serial.Lock()
	defer c.serial.Unlock()
	for _, wrap := range []func(step) step{
		func(tx step) step { return tx.withRetries(2) },
		func(tx step) step { return locked(newName(), hang, tx) },
		func(tx step) step {
			tx.Isolation, tx.Steps = "serializable", append(tx.Steps, serializable(bankA))
			return tx
		},
	} {
		tx := transaction(hasTenant(bankA, "north"), hasTenant(bankB, "north"), c.debit, c.credit)
		o := c.run(try("it", wrap(tx.withVariant("listener"))),
			try("next", local(bankA, hasTenant(bankA, ""))))
		c.expectCommit(o["it"])
		c.expect(o["next"], "the check that the next transaction has no tenant", ok)
		c.openAccount()
	}
}

func fixture(steps ...step) step { return step{Do: "fixture", Steps: steps} }

// ownConnections is for a client that takes its own connections from the library's pool. Without
// the opt-in, its transaction is separate from an outer block.
const ownConnections trait = "connections that an outer block does not share"

// outerBlock: the client may refuse to run inside another block, but must not commit that block.
func outerBlock(c *trial) {
	for _, isOn := range []bool{false, true} {
		if !isOn && slices.Contains(c.library.has, ownConnections) {
			continue
		}
		c.settings.Registered, c.settings.PlainCommit = isOn, isOn
		for _, tx := range []step{transaction(c.debit, c.credit), single(c.debit)} {
			c.expect(c.attempt(fixture(c.update(bankA, -7), ignore(tx))), "the outer block", ok)
			c.expectChanges(0, 0)
		}
	}
}

// inTestMode: blocks commit and roll back without a coordinator, also inside a fixture.
func inTestMode(c *trial) {
	c.settings.Registered, c.settings.TestMode = true, true
	c.settings.ConnectMS = shortTimeout.Milliseconds()
	c.useGateway(func(out http.ResponseWriter, r *http.Request) {
		c.errorf("the client has called the coordinator: %s", r.URL.Path)
		http.NotFound(out, r)
	})
	c.runChecks(commits, blockFails, errorIgnored, prepareFails)
	c.expectCommit(c.attempt(locked(newName(), hang, transaction(c.debit, c.credit))))

	c.openAccount()
	c.expect(c.attempt(fixture(c.update(bankA, -7),
		ignore(transaction(c.update(bankA, -500), c.update(bankB, 500), fail)),
		transaction(c.debit, c.credit),
		c.expectBalance(bankA, -37, ""), c.expectBalance(bankB, 30, ""))), "the test", ok)
	c.expectChanges(0, 0)
}

func respond(status, size int) step { return step{Do: "respond", Status: status, Amount: size} }

// atomicRequest: the rollback step is set_rollback, which Django REST framework calls for a 400.
func atomicRequest(c *trial) {
	c.settings.Registered = true
	expect := func(status string, moved int, steps ...step) {
		if got := c.run(step{Do: "view", Steps: steps})["status"].Message; got != status {
			c.errorf("the view has answered %q, want %s", got, status)
		}
		c.expectChanges(-moved, moved)
		c.openAccount()
	}
	expect("200", 30, c.debit, c.credit)
	expect("200", 30, c.debit, transaction(c.credit))
	expect("400", 0, c.debit, c.credit, rollback(bankA), respond(400, 0))
	expect("500", 0, transaction(c.debit, c.credit), fail)
	expect("500", 0, c.debit, c.update(bankB, 200_000))
	expect("500", 0, c.update(bankA, 200_000), c.credit)

	c.expect(c.attempt(transaction(c.debit, c.credit, rollback(bankB))), "set_rollback", ok)
	c.expectChanges(0, 0)
}

// softTimeLimit: wherever a signal handler throws, the block ends with all or nothing. The bare
// error may follow a commit, as it may with the library's own block.
func softTimeLimit(c *trial) {
	c.settings.Registered = true
	random, stride := rand.New(rand.NewPCG(testmain.Seed(), 0)), 20
	if os.Getenv("GAVEL_FULL") != "" {
		stride = 1
	}
	var accounts []string
	var ends []kind
	for call, isHit := 1, true; isHit && c.failure() == nil; call += 1 + random.IntN(stride) {
		c.openAccount()
		tx := transaction(c.debit, c.credit).within(shortTimeout)
		o, err := c.send(try("it", step{Do: "interrupt", Amount: call, Steps: []step{tx}}))
		if err != nil {
			c.errorf("the block hangs after an error at call %d: %w", call, err)
		}
		_, isHit = o["interrupted"]
		accounts, ends = append(accounts, c.account), append(ends, o["it"].Kind)
	}
	if len(accounts) < 2 {
		c.errorf("the driver has interrupted nothing")
	}
	// A branch may stay prepared until its timeout, so all transfers share one wait.
	for i, account := range accounts {
		c.account = account
		c.awaitFree(banks[:]...)
		a, b := c.changes(account)
		if a != -b || ends[i] == ok && b == 0 || ends[i] == aborted && b != 0 {
			c.errorf("an interrupted transfer ended as %s, and changed %+d and %+d", ends[i], a, b)
		}
	}
	c.run()
}

// cannotPrepare: the error says what to do about each thing that PREPARE rejects.
func cannotPrepare(c *trial) {
	const plain = `(?i)plain.?commit`
	for text, cure := range map[string]string{
		"SELECT 1 FROM pg_notify('jobs', '')":        "--delegate",
		"LISTEN jobs":                                "(?i)(separate|another) connection",
		temporaryTable(bankB).Text:                   plain,
		"DECLARE held CURSOR WITH HOLD FOR SELECT 1": "(?i)close",
		"SELECT 1 FROM pg_export_snapshot()":         plain,
	} {
		o := c.attempt(transaction(c.debit, c.credit, sql(bankB, text)))
		c.expectRollback(o, aborted)
		if c.expectState(o, "0A000", false); !regexp.MustCompile(cure).MatchString(o.Message) {
			c.errorf("%s: the error names no cure (%s): %s", text, cure, o.Message)
		}
	}
}

var minimumVersion = regexp.MustCompile(`\d or (newer|later)`)

func oldLibrary(c *trial) {
	var o outcome
	// The driver may change the version for its whole process, so the libraries take turns.
	c.party.meet(func() { o = c.attempt(transaction(c.debit, c.credit).withVariant("too-old")) })
	c.expectRollback(o)
	if !minimumVersion.MatchString(o.Message) || strings.Contains(o.Message, "update gavel") {
		c.errorf("the error does not name the minimum version: %s", o.Message)
	}
}
