//go:build integration || soak

package clients

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// These rows need newDelegateWorld. PostgreSQL cannot prepare a notification, so the commit of a
// notifying transaction proves that its branch was the delegate.

// delegateDrivers has one bare driver of each language, including Go.
const delegateDrivers = "pgx jdbc psycopg pg"

func delegateRow(name, only string, check func(c *trial, bank string)) behaviour {
	return behaviour{name: "delegate-" + name, only: only,
		check: func(c *trial) { check(c, c.delegate) }}
}

func delegateBehaviours() []behaviour {
	return slices.Concat([]behaviour{
		delegateRow("commits", "", delegateCommits),
		delegateRow("notifies", "", delegateNotifies),
		delegateRow("temporary-table", "", delegateTemporaryTable),
		delegateRow("role", "", delegateRole),
		delegateRow("trigger", "", delegateTrigger),
		delegateRow("conflict", "", delegateConflict),
		delegateRow("write-skew", delegateDrivers, delegateWriteSkew),
		delegateRow("reader", "", delegateReader),
		delegateRow("lock", "", delegateLock).withFront(),
		delegateRow("only-writer", "", delegateOnlyWriter),
		delegateRow("key", keyedDrivers, delegateKey),
		delegateRow("pgbouncer", "", delegateBehindPooler),
		delegateRow("other-server", delegateDrivers, delegateOtherServer),
		delegateRow("advice", "", delegateAdvice).withFront(),
		delegateRow("still-prepared", "jdbc psycopg pg", delegateStillPrepared),
		delegateRow("service", "pgx pg sqlalchemy-session django "+oneOfEachStarter,
			delegateService),
		delegateRow("task", "jdbc psycopg pg django", delegateTask),
		// Connections remember that their database has a foreign server, so no reader may follow.
		delegateRow("read-only", delegateDrivers, delegateReadOnly),
		delegateRow("foreign-table", "", delegateForeignTable),
	}, delegateFaultBehaviours())
}

// TestSampledDelegate is the gate's part of TestDelegateContract.
func TestSampledDelegate(t *testing.T) {
	t.Parallel()
	sample := strings.Fields(`commits notifies role conflict reader key still-prepared task
		read-only foreign-table lost-connection-before-commit lost-connection-after-commit`)
	newDelegateWorld(t, bankA).runRows(t, delegateBehaviours(), func(l *library, b behaviour) bool {
		return l.isIn(delegateDrivers) && l.can(b) &&
			slices.Contains(sample, strings.TrimPrefix(b.name, "delegate-"))
	})
}

func notify(at, channel, payload string) step {
	return sql(at, fmt.Sprintf("SELECT 1 FROM pg_notify('%s', '%s')", channel, payload))
}

// delegated is a transfer that cannot be prepared at the delegate.
func (c *trial) delegated(rest ...step) step {
	return c.transferThen(append([]step{notify(c.delegate, "unheard", "")}, rest...)...)
}

// share is the part of a transfer at one bank.
func (c *trial) share(bank string) step {
	return c.update(bank, map[string]int{bankA: -30, bankB: 30}[bank])
}

// expectShare wants success, and only the share of one bank. It opens a new account.
func (c *trial) expectShare(o outcome, bank string) {
	if c.expect(o, "the transaction that writes only at "+bank, ok); bank == bankA {
		c.expectChanges(-30, 0)
	} else {
		c.expectChanges(0, 30)
	}
	c.openAccount()
}

// delegateCommits: the order of the joins does not matter, also after a start without the
// coordinator. At the grant, only the other bank is prepared.
func delegateCommits(c *trial, bank string) {
	var grants atomic.Int32
	c.afterGrant(func() {
		if grants.Add(1); c.prepared(bank) != "" || c.prepared(otherBank(bank)) == "" {
			c.errorf("at the grant, exactly the branch at %s must be prepared", otherBank(bank))
		}
	})
	c.expectCommit(c.attempt(transaction(c.debit, c.credit)))
	if grants.Load() != 1 {
		c.errorf("the client has asked for %d grants, want 1", grants.Load())
	}
	c.openAccount()
	c.expectRollback(c.attempt(c.delegated(fail)), application)
	c.usePlainCommit()
	for _, first := range banks {
		c.openAccount()
		second := otherBank(first)
		c.expectCommit(c.attempt(transaction(c.share(first), join(second), c.share(second),
			notify(bank, "unheard", "")).over(first)))
	}
}

// listen returns a new channel, and a function that checks its payloads so far.
func (c *trial) listen(bank string) (channel string, expectHeard func(...string)) {
	pooled, err := c.admin[bank].Acquire(c.t.Context())
	if err != nil {
		c.must(err)
		return "", func(...string) {}
	}
	conn, channel := pooled.Hijack(), newName()
	_, err = conn.Exec(c.t.Context(), "LISTEN "+channel)
	c.must(err)
	return channel, func(want ...string) {
		ctx, cancel := context.WithTimeout(c.t.Context(), c.limit)
		defer cancel()
		defer conn.Close(ctx)
		c.exec(bank, notify(bank, channel, "").Text)
		var heard []string
		n, err := conn.WaitForNotification(ctx)
		for ; err == nil && n.Payload != ""; n, err = conn.WaitForNotification(ctx) {
			heard = append(heard, n.Payload)
		}
		if c.must(err); !slices.Equal(heard, want) {
			c.errorf("the listener has received %q, want %q", heard, want)
		}
	}
}

func delegateNotifies(c *trial, bank string) {
	channel, expectHeard := c.listen(bank)
	for _, end := range []step{fail, c.update(otherBank(bank), 200_000)} {
		c.expectRollback(c.attempt(c.transferThen(notify(bank, channel, "rolled back"), end)))
	}
	c.afterGrant(func() { c.exec(bank, notify(bank, channel, "granted").Text) })
	c.expectCommit(c.attempt(c.transferThen(notify(bank, channel, "committed"))))
	expectHeard("granted", "committed")
}

func delegateTemporaryTable(c *trial, bank string) {
	c.expectCommit(c.attempt(c.transferThen(temporaryTable(bank),
		sql(bank, "INSERT INTO scratch VALUES (1)"))))
}

// delegateRole: deferred triggers run as the program's role, which may not write the marker.
func delegateRole(c *trial, bank string) {
	c.expectCommit(c.attempt(c.delegated(sql(bank, "SET LOCAL ROLE tenant"),
		sql(bank, "INSERT INTO visit DEFAULT VALUES"))))
}

// delegateTrigger: a deferred trigger fails the transaction before the grant.
func delegateTrigger(c *trial, _ string) {
	for _, at := range banks {
		c.afterGrant(func() { c.errorf("the grant precedes the deferred trigger at %s", at) })
		o := c.attempt(c.delegated(c.update(at, 200_000)))
		c.expectRollback(o, aborted)
		c.expectState(o, "P0001", false)
	}
}

// delegateConflict: COMMIT runs a cursor WITH HOLD, so this conflict follows the marker.
func delegateConflict(c *trial, bank string) {
	var attempts atomic.Int32
	o := c.attempt(c.delegated(c.call(func() { attempts.Add(1) }),
		sql(bank, "DECLARE held CURSOR WITH HOLD FOR SELECT refuse('40001')")).withRetries(1))
	c.expectRollback(o, aborted)
	if c.expectState(o, "40001", true); attempts.Load() != 2 {
		c.errorf("a conflict at COMMIT has led to %d attempts, want 2", attempts.Load())
	}
}

// delegateWriteSkew: after the grant, a rival commits the other half of a write skew.
func delegateWriteSkew(c *trial, bank string) {
	c.serial.Lock()
	defer c.serial.Unlock()
	theirs := c.newAccount()
	read := func(id string) step { return sql(bank, "SELECT 1 FROM acct WHERE id = '"+id+"'") }
	c.afterGrant(func() {
		c.exec(bank, "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; "+read(c.account).Text+"; "+
			update(bank, theirs, 1).Text)
	})
	tx := c.delegated(read(theirs))
	tx.Isolation = "serializable"
	o := c.attempt(tx)
	c.expectRollback(o, aborted)
	c.expectState(o, "40001", true)
}

// delegateReader: a delegate without a transaction number needs no grant, and notifies at its end.
func delegateReader(c *trial, bank string) {
	channel, expectHeard := c.listen(bank)
	other := otherBank(bank)
	c.afterGrant(func() { c.errorf("a reader has asked for the grant") })
	c.expectShare(c.attempt(transaction(notify(bank, channel, "read"), c.share(other))), other)
	expectHeard("read")
}

// delegateLock: the check of the token locks a row, so even a reader has a transaction number.
func delegateLock(c *trial, bank string) {
	other := otherBank(bank)
	tx := transaction(notify(bank, "unheard", ""), c.share(other))
	c.expectShare(c.attempt(locked(newName(), hang, tx)), other)
}

// delegateOnlyWriter: the other bank is only named, or only read.
func delegateOnlyWriter(c *trial, bank string) {
	for _, rest := range [][]step{nil, {sql(otherBank(bank), "SELECT 1")}} {
		steps := append([]step{c.share(bank), notify(bank, "unheard", "")}, rest...)
		c.expectShare(c.attempt(transaction(steps...)), bank)
	}
}

// delegateKey: a key needs the coordinator, so even one database writes a marker.
func delegateKey(c *trial, bank string) {
	keyed := func(rest ...step) step {
		steps := append([]step{c.update(bank, 1), notify(bank, "unheard", "")}, rest...)
		tx := transaction(steps...).over(bank)
		tx.Key = c.account
		return tx
	}
	c.expect(c.attemptOnly(keyed(fail)), "a failure with the key", application)
	c.expect(c.attemptOnly(keyed()), "the first commit", ok)
	c.expect(c.attempt(keyed()), "the repetition", ok, committed)
	c.expectSum(1)
}

// delegateBehindPooler has enough transactions for a client to start caching plans.
func delegateBehindPooler(c *trial, bank string) {
	c.usePooler()
	for range 8 {
		c.openAccount()
		c.expectCommit(c.attemptOnly(c.delegated(temporaryTable(bank))))
	}
}

// delegateOtherServer: the coordinator would look for the marker at another server, or on another
// timeline.
func delegateOtherServer(c *trial, _ string) {
	wrong := object{"system": "7", "timeline": 7}
	for part, field := range map[string]string{"identity": "system", "position": "timeline"} {
		c.intercept("CommitTransaction", func(x *exchange) {
			if grant, _ := x.forward()["grant"].(object); grant != nil {
				grant["at"].(object)[part].(object)[field] = wrong[field]
			}
		})
		tx := c.delegated()
		if c.library == goLibrary { // Its driver changes only the identity.
			tx = tx.withVariant(grantElsewhere)
		}
		o := c.attempt(tx)
		if c.expectRollback(o, aborted); part == "position" && c.library != goLibrary {
			c.expectState(o, "40001", true)
		} else if o.Retryable || !strings.Contains(o.Message, "is registered") {
			c.errorf("the error is %+v, want a final one that names the registered database", o)
		}
	}
}

func delegateAdvice(c *trial, bank string) {
	other := otherBank(bank)
	for _, work := range []step{notify(other, "unheard", ""), temporaryTable(other)} {
		o := c.attempt(c.transferThen(work))
		c.expectRollback(o, aborted)
		if c.expectState(o, "0A000", false); !strings.Contains(o.Message, "--delegate") {
			c.errorf("%s: the error does not name --delegate: %s", work.Text, o.Message)
		}
	}
}

var needsRestart = regexp.MustCompile(`(?s)max_prepared_transactions.*restart`)

// expectPrepared checks a transaction whose branch at the delegate must be prepared. It returns the
// factor of the changes that must remain: 1 with slots, and 0 without.
func (c *trial) expectPrepared(o outcome, what string) (factor int) {
	if c.awaitFree(banks[:]...); c.hasSlots {
		c.expect(o, what, ok)
		return 1
	}
	c.expect(o, what, rolledBack...)
	if o.Retryable || !needsRestart.MatchString(o.Message) {
		c.errorf("%s: the error is %+v, want a final one that names the restart", what, o)
	}
	return 0
}

func delegateStillPrepared(c *trial, bank string) {
	other := otherBank(bank)
	reads := func() step { return transaction(sql(bank, "SELECT 1"), c.update(other, 1)) }
	writes := func() []step { return []step{c.update(bank, -1), c.update(other, 2)} }
	for what, build := range map[string]func() step{
		"an isolated reader": func() step { return reads().withLevel(readCommitted) },
		"execute":            func() step { return execute(writes()...) },
		"a group": func() step {
			return step{Do: "execute", Group: true, Steps: writes()}
		},
	} {
		c.openAccount()
		c.expectSum(c.expectPrepared(c.attempt(build()), what))
	}
	c.openAccount()
	c.serial.Lock()
	defer c.serial.Unlock()
	tx := transaction(writes()...).withLevel("serializable").withRetries(10)
	c.expectSum(c.expectPrepared(c.attempt(tx), "a serializable transaction"))
}

// delegateService: a service works at the other bank. At the delegate, its part is prepared.
func delegateService(c *trial, bank string) {
	c.settings.Registered = true
	url, other := c.startService(), otherBank(bank)
	c.expectCommit(c.attemptOnly(transaction(c.share(bank), notify(bank, "unheard", ""),
		request(url, c.share(other))).over(bank)))
	c.openAccount()
	tx := transaction(c.update(other, -1), request(url, c.update(bank, 2))).over(other)
	o := c.attemptOnly(tx)
	c.expectSum(c.expectPrepared(o, "a service at the delegate"))
}

// delegateTask is the recipe for a job. The job is visible, and the other bank has not committed.
// The task waits in a transaction that only reads, and then works in an ordinary transaction.
func delegateTask(c *trial, bank string) {
	other, moved := otherBank(bank), map[string]int{bankA: -30, bankB: 30}
	visible, release := make(chan struct{}), make(chan struct{})
	var isHeld atomic.Bool
	c.watchCommitCalls(func(call commitCall) bool {
		if call.HasCommitted && !isHeld.Swap(true) {
			close(visible)
			c.waitFor("the task's barrier", release)
		}
		return false
	})
	var producer sync.WaitGroup
	producer.Go(func() { c.expect(c.attemptOnly(c.delegated()), "the transfer", ok) })
	defer producer.Wait()
	finish := sync.OnceFunc(func() { close(release) })
	defer finish()
	c.waitFor("the delegate's commit", visible)
	c.expect(c.attemptOnly(transaction(c.expectBalance(bank, moved[bank], ""),
		c.expectBalance(other, 0, ""))), "a task that does not wait", ok)
	// Any trial's barrier finds this marker, and the coordinator soon finishes the transfer.
	c.party.meet(func() {})
	c.recordBarriers(func(string) { finish() })
	c.expect(c.attemptOnly(
		isolated(sql(bank, "SELECT 1"), sql(other, "SELECT 1")),
		transaction(c.expectBalance(other, moved[other], ""), c.update(other, -moved[other]),
			c.update(bank, -moved[bank]))), "the task", ok)
	c.expectChanges(0, 0)
}

const foreignSchema = `CREATE EXTENSION postgres_fdw;
	CREATE SERVER far FOREIGN DATA WRAPPER postgres_fdw
		OPTIONS (host '127.0.0.1', port '%d', dbname '` + unregistered + `');
	CREATE USER MAPPING FOR app SERVER far
		OPTIONS (user 'app', password 'secret', password_required 'false');
	CREATE FOREIGN TABLE far_acct (id text, bal bigint) SERVER far
		OPTIONS (table_name 'acct')`

func (c *trial) createForeignTable(bank string) (drop func()) {
	c.party.meetOnce(func() { c.exec(bank, fmt.Sprintf(foreignSchema, c.server.Port())) })
	c.usePlainCommit().Cut() // An older connection may not know of the foreign server.
	c.transferUntilCommit()
	return func() {
		c.party.meetOnce(func() { c.exec(bank, "DROP EXTENSION postgres_fdw CASCADE") })
	}
}

// delegateReadOnly: a READ ONLY branch is a reader even if its database can write elsewhere, unless
// it has written before it became read-only.
func delegateReadOnly(c *trial, bank string) {
	defer c.createForeignTable(bank)()
	other, id := otherBank(bank), newName()
	readOnly, read := sql(bank, "SET TRANSACTION READ ONLY"), sql(bank, "SELECT 1")
	c.expectShare(c.attempt(transaction(readOnly, read, c.share(other))), other)

	// These writes have the command tag SELECT, so only the server knows of them.
	writeFirst := func(write string) outcome {
		return c.attempt(transaction(sql(bank, "WITH w AS ("+write+") SELECT 1"), readOnly,
			c.update(other, 2)))
	}
	o := writeFirst("INSERT INTO far_acct VALUES ('" + id + "', 1)")
	c.expectRollback(o, aborted)
	c.expectState(o, "0A000", false)
	if n := c.number(unregistered, `SELECT count(*) FROM acct WHERE id = $1`, id); n != 0 {
		c.errorf("the foreign table has %d new rows, want 0", n)
	}
	c.expectSum(c.expectPrepared(writeFirst(c.update(bank, -1).Text), "a read-only writer"))
	if c.library == goLibrary { // Its driver has no global isolation.
		return
	}
	c.openAccount()
	c.expect(c.attempt(isolated(readOnly, read, sql(other, "SELECT 1"))), "isolated readers", ok)
	o = c.attempt(isolated(readOnly, read, c.update(other, 1)))
	c.expectSum(c.expectPrepared(o, "an isolated reader beside a writer"))
}

// delegateForeignTable: the delegate's COMMIT would commit the remote side first.
func delegateForeignTable(c *trial, bank string) {
	defer c.createForeignTable(bank)()
	id := newName()
	insert := sql(bank, "INSERT INTO far_acct VALUES ('"+id+"', 1)")
	expectRows := func(want int) {
		if n := c.number(unregistered, `SELECT count(*) FROM acct WHERE id = $1`, id); n != want {
			c.errorf("the foreign table has %d new rows, want %d", n, want)
		}
	}
	for _, tx := range []step{c.transferThen(insert), transaction(insert, c.share(otherBank(bank))),
		c.transferThen(nested(bank, insert)),
		c.transferThen(sql(bank, "SELECT count(*) FROM far_acct"))} {
		if c.library == goLibrary && tx.Steps[len(tx.Steps)-1].Do == "nested" {
			continue
		}
		o := c.attempt(tx)
		c.expectRollback(o, aborted)
		c.expectState(o, "0A000", false)
		expectRows(0)
	}
	c.expectShare(c.attempt(transaction(c.share(bank), insert).over(bank)), bank)
	expectRows(1)
}
