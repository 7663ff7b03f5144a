//go:build integration || soak

package clients

import (
	"net/http"
	"sync"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txn"
)

// refuseAsRolledBack returns an interceptor that pretends an earlier rollback with a cause.
func (c *trial) refuseAsRolledBack(cause txn.Cause) func(*exchange) {
	return func(x *exchange) {
		id := x.request["transactionId"]
		reply := c.replyWith(http.StatusOK, object{"transaction": object{
			"transactionId": id, "outcome": "OUTCOME_ROLLED_BACK", "cause": cause}})
		c.intercept("GetTransaction", func(get *exchange) {
			if get.request["transactionId"] == id {
				reply(get)
			}
		})
		x.reply = refusal(txn.ReasonRolledBack)
	}
}

// joinAfterRollback: the cause of the rollback decides whether a late join is retryable.
func joinAfterRollback(c *trial) {
	c.settings.PlainCommit = false // Otherwise the late join begins the global transaction.
	for _, cause := range []txn.Cause{"VOTE_UNKNOWN", "PRESUMED_ABORT", "COORDINATOR_SHUTDOWN",
		"PREPARE_TIMEOUT", "OVERLOADED", "CLIENT_LOST", "ROLLED_BACK_BY_CLIENT",
		"TRANSACTION_EXPIRED", "LOCK_LOST"} {
		c.interceptOnce("EnlistBranch", c.refuseAsRolledBack(cause))
		o := c.attemptOnly(single(c.update(bankA, -30), join(bankB), c.credit))
		if c.expectRollback(o, aborted); o.Retryable != wire.Retryable(cause, "") {
			c.errorf("a late join after %s ended with %+v", cause, o)
		}
	}

	c.stopIntercepting()
	takeOver := sync.OnceFunc(func() {
		c.party.meetOnce(func() { c.must(c.failOver()) })
		// The only retry must outlast a coordinator that does not serve yet.
		c.interceptOnce("BeginTransaction",
			func(x *exchange) { x.reply = refusal(txn.ReasonStandby) })
	})
	c.expectCommit(c.attemptOnly(
		single(c.update(bankA, -30), c.call(takeOver), join(bankB), c.credit).withRetries(1)))
}
