//go:build integration || soak

package clients

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// start is the balance of a new account.
const start = 1000

// trial is one behaviour of one library. Its methods may be called concurrently.
type trial struct {
	*world

	library *library
	driver  *testproc.Process
	front   *front
	party   *party
	// limit is how long anything is waited for.
	limit time.Duration
	// account exists at both banks. Debit takes 30 from it at the first, and credit adds them at
	// the second. They are in the library's idiom, and may be delayed until a flush.
	account       string
	debit, credit step
	// settings are those of the programs.
	settings program

	failuresMu sync.Mutex
	failures   []error
}

func (w *world) newTrial(
	l *library, driver *testproc.Process, p *party, limit time.Duration,
) *trial {
	c := &trial{world: w, library: l, driver: driver, front: w.frontOf(l), party: p, limit: limit}
	c.settings = program{Library: l.name, Coordinators: c.front.urls,
		PatienceMS: hang.Milliseconds(), ConnectMS: limit.Milliseconds(),
		Databases: w.locateBanks(w.direct), PlainCommit: true}
	if l == goLibrary {
		c.settings.GRPC = w.GRPC()
	}
	c.openAccount()
	return c
}

// try returns what was wrong with a behaviour.
func (c *trial) try(b behaviour) error {
	defer c.front.handlers.Clear()
	b.check(c)
	return c.failure()
}

func (c *trial) errorf(format string, args ...any) {
	c.failuresMu.Lock()
	defer c.failuresMu.Unlock()
	c.failures = append(c.failures, fmt.Errorf(format, args...))
}

func (c *trial) failure() error {
	c.failuresMu.Lock()
	defer c.failuresMu.Unlock()
	return errors.Join(c.failures...)
}

func (c *trial) must(err error) {
	if err != nil {
		c.errorf("%w", err)
	}
}

// openAccount gives the trial a new account.
func (c *trial) openAccount() {
	c.account = c.newAccount()
	c.debit, c.credit = add(bankA, c.account, -30), add(bankB, c.account, 30)
}

func (c *trial) newAccount() string {
	id := newName()
	for _, bank := range banks {
		c.exec(bank, `INSERT INTO acct VALUES ($1, $2)`, id, start)
	}
	return id
}

// update changes the account by a statement that is sent at once.
func (c *trial) update(at string, amount int) step { return update(at, c.account, amount) }

func update(at, account string, amount int) step {
	return sql(at, fmt.Sprintf("UPDATE acct SET bal = bal + %d WHERE id = '%s'", amount, account))
}

// call is a step that runs a function of the test.
func (c *trial) call(f func()) step {
	name := newName()
	c.front.handlers.Store(name, f)
	return step{Do: "call", URL: c.front.urls[0] + "/" + name}
}

// intercept has f see the calls of a method, until the transaction under test has ended.
func (c *trial) intercept(method string, f func(*exchange)) { c.front.handlers.Store(method, f) }

// waitFor waits until a channel is closed.
func (c *trial) waitFor(what string, done <-chan struct{}) {
	select {
	case <-done:
	case <-time.After(c.limit):
		c.errorf("waited in vain for %s", what)
	}
}

func (c *trial) send(steps ...step) (outcomes map[string]outcome, err error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*c.limit)
	defer cancel()
	p := c.settings
	p.Steps = c.translateSteps(steps)
	c.convertMySQLAddresses(&p)
	return outcomes, c.post(ctx, c.driver.URL()+"/run", p, &outcomes)
}

// run runs steps. Then the same program wants the account's rows free, and goes on with its
// connections: a local commit at each bank and another transfer must work, and must take nothing
// along.
func (c *trial) run(steps ...step) map[string]outcome {
	next := c.newAccount()
	outcomes, err := c.send(append(slices.Clip(steps),
		c.call(func() {
			c.stopIntercepting()
			c.awaitFree(banks[:]...)
		}),
		try("afterwards",
			local(bankA, add(bankA, next, 5)), local(bankB, add(bankB, next, 5)),
			transaction(add(bankA, next, -1), add(bankB, next, 1))))...)
	if err != nil {
		c.errorf("%w\n%s", err, c.driver.Tail())
		return nil
	}
	c.expect(outcomes["afterwards"], "the work after the transaction", ok)
	if a, b := c.changes(next); a != 4 || b != 6 {
		c.errorf("the work after the transaction changed %+d and %+d, want +4 and +6", a, b)
	}
	return outcomes
}

func (c *trial) stopIntercepting() {
	for name, handler := range c.front.handlers.Range {
		if _, is := handler.(func(*exchange)); is {
			c.front.handlers.Delete(name)
		}
	}
}

// attempt runs one step, and returns its outcome.
func (c *trial) attempt(s step) outcome { return c.run(try("it", s))["it"] }

// attemptOnly is attempt without the checks and the work that follow the step. If the driver cannot
// create the client, it returns that outcome.
func (c *trial) attemptOnly(steps ...step) outcome {
	outcomes, err := c.send(try("it", steps...))
	if err != nil {
		c.errorf("%w\n%s", err, c.driver.Tail())
	}
	return cmp.Or(outcomes["client"], outcomes["it"])
}

func (c *trial) expect(o outcome, what string, kinds ...kind) {
	if !slices.Contains(kinds, o.Kind) {
		c.errorf("%s ended with %+v, want one of %q", what, o, kinds)
	}
}

// expectCommit wants success, and 30 moved.
func (c *trial) expectCommit(o outcome) {
	c.expect(o, "the transaction", ok)
	c.expectChanges(-30, 30)
}

// expectRollback wants an error of one of the kinds, by default of any that means a rollback.
// Nothing must remain.
func (c *trial) expectRollback(o outcome, kinds ...kind) {
	if len(kinds) == 0 {
		kinds = rolledBack
	}
	c.expect(o, "the transaction", kinds...)
	c.expectChanges(0, 0)
}

// expectAtomic wants a commit or a rollback, as the outcome says.
func (c *trial) expectAtomic(o outcome) {
	if o.Kind == ok {
		c.expectCommit(o)
	} else {
		c.expectRollback(o)
	}
}

func (c *trial) expectState(o outcome, sqlstate string, retryable bool) {
	if o.SQLState != sqlstate || o.Retryable != retryable {
		c.errorf("the error is %+v, want SQLSTATE %s and retryable %v", o, sqlstate, retryable)
	}
}

func (c *trial) expectChanges(wantA, wantB int) {
	if a, b := c.changes(c.account); a != wantA || b != wantB {
		c.errorf("the balances changed by %+d and %+d, want %+d and %+d", a, b, wantA, wantB)
	}
}

func (c *trial) changes(account string) (a, b int) {
	const balance = `SELECT bal FROM acct WHERE id = $1`
	return c.number(bankA, balance, account) - start, c.number(bankB, balance, account) - start
}

// awaitFree waits until no open or prepared transaction holds the account's rows.
func (c *trial) awaitFree(at ...string) {
	for _, bank := range at {
		if !testmain.Poll(c.limit, func() bool { return c.isFree(bank) }) {
			c.errorf("the row at %s stays locked", bank)
		}
	}
}

func (c *trial) isFree(bank string) bool {
	return c.number(bank, `SELECT count(*) FROM (SELECT 1 FROM acct WHERE id = $1
		FOR UPDATE SKIP LOCKED) AS free`, c.account) == 1
}

// prepared is the name of the prepared transaction that has changed the account, or "".
func (c *trial) prepared(bank string) (name string) {
	if m := c.mysql[bank]; m != nil {
		name, err := findXABranch(c.t.Context(), m, c.account)
		c.must(err)
		return name
	}
	c.must(c.admin[bank].QueryRow(c.t.Context(), `SELECT coalesce(min(gid), '')
		FROM pg_prepared_xacts p JOIN acct ON acct.xmax = p.transaction WHERE id = $1`,
		c.account).Scan(&name))
	return name
}

// finishPrepared runs COMMIT or ROLLBACK for a prepared branch, as an operator would.
func (c *trial) finishPrepared(bank, verb, name string) {
	if m := c.mysql[bank]; m != nil {
		c.must(finishXABranch(c.t.Context(), m, verb, name))
		return
	}
	c.exec(bank, verb+" PREPARED '"+name+"'")
}

// killSession terminates the session with an application name, and reports whether it existed.
func (c *trial) killSession(bank, name string) bool {
	if c.mysql[bank] != nil {
		return c.killMySQLSession(bank, name)
	}
	return c.number(bank, `SELECT count(pg_terminate_backend(pid, 60000))
		FROM pg_stat_activity WHERE application_name = $1`, name) == 1
}

func (c *trial) exec(bank, sql string, args ...any) {
	ctx, cancel := context.WithTimeout(c.t.Context(), c.limit)
	defer cancel()
	if m := c.mysql[bank]; m != nil {
		c.must(execMySQL(ctx, m, sql, args...))
		return
	}
	_, err := c.admin[bank].Exec(ctx, sql, args...)
	c.must(err)
}

func (c *trial) number(bank, sql string, args ...any) (n int) {
	if m := c.mysql[bank]; m != nil {
		c.must(m.AdminSQL.QueryRowContext(c.t.Context(), toMySQL(sql, args...)).Scan(&n))
		return n
	}
	c.must(c.admin[bank].QueryRow(c.t.Context(), sql, args...).Scan(&n))
	return n
}
