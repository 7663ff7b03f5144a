//go:build integration || soak

package clients

import (
	"context"
	"fmt"
)

// readerEndsLast: an advisory lock at the second bank guards the debit at the first. The
// coordinator would commit a prepared branch in parallel with the debit, so the client must hold
// the lock until it has the answer. Then it commits, which sends the notification.
func readerEndsLast(c *trial) {
	listener, err := c.admin[bankB].Acquire(c.t.Context())
	if err != nil {
		c.must(err)
		return
	}
	conn, channel := listener.Hijack(), newName()
	defer conn.Close(c.t.Context())
	_, err = conn.Exec(c.t.Context(), "LISTEN "+channel)
	c.must(err)

	c.expectLockOutlastsCommit()
	c.changeBranch(func(branch object) { branch["readOnly"] = true })
	c.expectLockOutlastsCommit()
	if c.failure() != nil {
		return
	}
	c.expectLockOutlastsCommit(sql(bankB, "SELECT 1 FROM pg_notify('"+channel+"', '')"))
	ctx, cancel := context.WithTimeout(c.t.Context(), c.limit)
	defer cancel()
	if _, err := conn.WaitForNotification(ctx); err != nil {
		c.errorf("the reader's notification was not sent: %w", err)
	}
}

func (c *trial) expectLockOutlastsCommit(rest ...step) {
	c.openAccount()
	key := names.Add(1)
	isHeld := func() bool {
		return c.number(bankB, `SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'
			AND objsubid = 1 AND classid = 0 AND objid::int8 = $1`, key) > 0
	}
	c.intercept("CommitTransaction", func(x *exchange) {
		if x.forward() != nil && !isHeld() {
			c.errorf("the reader's lock was free before the client had the outcome")
		}
	})
	lock := sql(bankB, fmt.Sprintf("SELECT 1 FROM pg_advisory_xact_lock(%d)", key))
	o := c.attempt(transaction(append([]step{lock, c.debit}, rest...)...))
	c.expect(o, "a transaction with a reader", ok)
	c.expectChanges(-30, 0)
	if isHeld() {
		c.errorf("the reader's lock has outlived its transaction")
	}
}
