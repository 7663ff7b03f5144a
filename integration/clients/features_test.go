//go:build integration || soak

package clients

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// retries: a conflict is tried again, as often as allowed, and another error is not.
func retries(c *trial) {
	for _, r := range []struct {
		sqlstate           string
		failures, attempts int
		commits            bool
	}{
		{"23505", 1, 1, false},
		{"40001", 3, 3, false},
		// Unlike a conflict, a lock timeout is recognized only in the library's error.
		{"55P03", 3, 3, false},
		{"40001", 2, 3, true},
	} {
		var attempts atomic.Int32
		counter := c.newAccount()
		tx := transaction(c.call(func() {
			c.exec(bankB, `UPDATE acct SET bal = $2 WHERE id = $1`, counter, attempts.Add(1))
		}), c.debit, c.credit, sql(bankB, fmt.Sprintf(
			"SELECT refuse('%s') FROM acct WHERE id = '%s' AND bal <= %d",
			r.sqlstate, counter, r.failures)))
		tx.Retries = 2
		if o := c.attempt(tx); r.commits {
			c.expectCommit(o)
		} else {
			c.expectRollback(o)
			c.expectState(o, r.sqlstate, r.attempts > 1)
		}
		if n := int(attempts.Load()); n != r.attempts {
			c.errorf("%d failures with %s led to %d attempts, want %d", r.failures, r.sqlstate, n,
				r.attempts)
		}
	}
}

// housekept counts the advisory locks that mark the last change of a token as housekeeping.
const housekept = `SELECT count(*) FROM gavel.fence, pg_locks WHERE name = $1
	AND locktype = 'advisory' AND objsubid = 2 AND classid::int8 >> 16 = 38805
	AND objid::text = fence.xmin::text`

// TestHousekeepingKeyIsThatOfGo keeps housekept, and so the clients, in step with the SDK.
func TestHousekeepingKeyIsThatOfGo(t *testing.T) {
	if sql := pgbranch.HousekeepingSQL(); !strings.Contains(sql, "classid::int8 >> 16 = 38805") {
		t.Errorf("the SDK marks housekeeping in another way: %s", sql)
	}
}

// lockToken: a holder that has not noticed its successor changes nothing.
func lockToken(c *trial) {
	name := newName()
	var token atomic.Int64
	succeed := c.call(func() {
		token.Store(int64(c.number(bankB, `SELECT token FROM gavel.fence WHERE name = $1`, name)))
		c.exec(bankB, `SELECT gavel.raise_fence($1, $2)`, name, token.Load()+1)
	})
	marked := c.call(func() {
		if c.number(bankB, housekept, name) != 1 {
			c.errorf("strict reads would count the raise of the token as a local commit")
		}
	})
	first := transaction(c.debit, c.credit, sql(bankB, "SELECT 1"), marked)
	stale := transaction(c.debit, c.credit)
	stale.Retries = 2
	o := c.run(try("lock", locked(name, hang,
		try("it", first), succeed, try("stale", stale))))
	c.expectCommit(o["it"])
	c.expect(o["stale"], "a transaction under an old token", lockLost)
	if want := strconv.FormatInt(token.Load(), 10); o["token"].Message != want {
		c.errorf("the lock has the token %q, and the database %s", o["token"].Message, want)
	}
	lockOfOtherLog(c, name)
}

// lockOfOtherLog: after an adoption, the successor of a holder has another log.
func lockOfOtherLog(c *trial, name string) {
	c.exec(bankB, `UPDATE gavel.fence SET log = 'successor' WHERE name = $1`, name)
	session, err := c.admin[bankB].Begin(c.t.Context())
	c.must(err)
	defer func() { c.must(session.Rollback(c.t.Context())) }()
	_, err = session.Exec(c.t.Context(), `SET LOCAL application_name = 'gavel/successor/1'`)
	c.must(err)
	o := c.run(try("lock", locked(name, hang, try("it", transaction(c.debit, c.credit)))))["it"]
	c.expect(o, "a transaction under the lock of a replaced log", lockLost)
	if o.SQLState != txn.LockTakenState {
		c.errorf("the error has SQLSTATE %q, want %s", o.SQLState, txn.LockTakenState)
	}
}

// lockLease: the lock is renewed, released after an error, and refused while another holder has it.
func lockLease(c *trial) {
	name := newName()
	acquire := func() error {
		return c.ask(web.LockPath+"AcquireLock",
			object{"name": name, "session": "the session of the test", "ttl": "600s"}, &object{})
	}
	renewed := make(chan struct{})
	note := sync.OnceFunc(func() { close(renewed) })
	c.intercept("RenewLock", func(x *exchange) {
		if x.forward() != nil {
			note()
		}
	})
	o := c.run(
		ignore(locked(name+" renewed", 6*time.Second,
			c.call(func() { c.waitFor("a renewal", renewed) }))),
		try("holder", locked(name, longTimeout, c.call(func() {
			if acquire() == nil {
				c.errorf("the lock was granted twice")
			}
		}), fail)),
		c.call(func() { c.must(acquire()) }),
		try("second", locked(name, hang, c.call(func() { c.errorf("the block has run") }))))
	c.expect(o["holder"], "the holder", application)
	c.expect(o["second"], "the second holder", lockHeld)
}

func publish(c *trial) {
	const text = `it's 100% "$1" ? :x \ é; COMMIT`
	message := step{Do: "publish", At: bankA, Topic: newName(), Key: text, Payload: text,
		Headers: map[string]string{"note": text}}
	written := func() int {
		return c.number(bankA, `SELECT count(*) FROM gavel.message WHERE topic = $1 AND key = $2
			AND payload = convert_to($2, 'UTF8')
			AND headers = jsonb_build_object('note', $2::text)`,
			message.Topic, text)
	}
	c.expectRollback(c.attempt(transaction(message, add(bankB, c.account, 200_000))), aborted)
	reserved := message
	reserved.Headers = map[string]string{"Nats-Msg-Id": "1"}
	c.expectRollback(c.attempt(transaction(c.debit, reserved, c.credit)))
	c.expectCommit(c.attempt(transaction(c.debit, message, c.credit)))
	if n := written(); n != 1 {
		c.errorf("the outbox has the message %d times, want once", n)
	}
}
