//go:build integration || soak

package clients

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// endByHand commits or rolls back the branch at the first bank, when the client asks for the end.
// It returns a function for the id of the transaction. That request must have the evidence: the
// coordinator's listings supply it only if one happens to come in time.
func (c *trial) endByHand(verb string) (id func() string) {
	var name atomic.Value
	var once sync.Once
	end := func(x *exchange) {
		name.Store(c.prepared(bankA))
		c.finishPrepared(bankA, verb, name.Load().(string))
		votes, _ := x.request["votes"].([]any)
		if !slices.ContainsFunc(votes, func(vote any) bool {
			fields, _ := vote.(map[string]any)
			return fields["evidence"] != nil
		}) {
			c.errorf("the client has sent no evidence")
		}
	}
	for _, method := range []string{"CommitTransaction", "RollbackTransaction"} {
		c.intercept(method, func(x *exchange) { once.Do(func() { end(x) }) })
	}
	return func() string {
		text, _ := name.Load().(string)
		parsed, err := txn.ParseName(text)
		if err != nil {
			c.must(err)
			return ""
		}
		return parsed.ID().String()
	}
}

// expectAlarm wants the coordinator to record a heuristic outcome.
func (c *trial) expectAlarm(id string) {
	var answer struct{ Transaction struct{ Outcome string } }
	if id != "" && !testmain.Poll(c.limit, func() bool {
		err := c.ask(web.Path+"GetTransaction", object{"transactionId": id}, &answer)
		return err == nil && strings.HasPrefix(answer.Transaction.Outcome, "OUTCOME_HEURISTIC")
	}) {
		c.errorf("the coordinator has the outcome %q, and no alarm", answer.Transaction.Outcome)
	}
}

// endedByHand: an operator ends a branch right after its PREPARE.
func endedByHand(c *trial) {
	c.endByHand("COMMIT")
	c.expectCommit(c.attempt(transaction(c.debit, c.credit)))

	c.openAccount()
	id := c.endByHand("ROLLBACK")
	o := c.attempt(transaction(c.debit, c.credit))
	c.expect(o, "a transaction with a branch that was rolled back", heuristic)
	c.expectAlarm(id())
}

// evidenceOfRollback: the first branch is committed by hand, and the second refuses its PREPARE.
func evidenceOfRollback(c *trial) {
	id := c.endByHand("COMMIT")
	o := c.attempt(transaction(c.debit, add(bankB, c.account, 200_000)))
	c.expect(o, "the transaction", aborted, heuristic)
	c.expectAlarm(id())
}

// scarceSlots: the coordinator wants to be asked before the first PREPARE.
func scarceSlots(c *trial) {
	var asked atomic.Bool
	c.intercept("BeginTransaction", func(x *exchange) {
		if answer := x.forward(); answer != nil {
			answer["ask"] = true
		}
	})
	c.intercept("EnlistBranch", func(x *exchange) {
		if x.request["preparing"] == true && c.prepared(bankA)+c.prepared(bankB) == "" {
			asked.Store(true)
		}
	})
	c.expectCommit(c.attempt(transaction(c.debit, c.credit)))
	if !asked.Load() {
		c.errorf("the client did not ask for slots before it prepared")
	}
}

func lostAnswer(c *trial) {
	for _, method := range []string{"BeginTransaction", "CommitTransaction"} {
		var calls atomic.Int32
		c.intercept(method, func(x *exchange) {
			x.forward()
			x.lose = calls.Add(1) == 1
		})
	}
	c.expectCommit(c.attempt(transaction(c.debit, c.credit)))
}

// staysInDoubt: the transaction commits, and no answer says so. It must not run again.
func staysInDoubt(c *trial) {
	c.settings.PatienceMS = shortTimeout.Milliseconds()
	for _, method := range []string{"CommitTransaction", "GetTransaction"} {
		c.intercept(method, func(x *exchange) {
			x.forward()
			x.lose = true
		})
	}
	tx := transaction(c.debit, c.credit)
	tx.Retries = 2
	outcomes, err := c.send(try("it", tx))
	c.must(err)
	c.expect(outcomes["it"], "the transaction", inDoubt)
	if outcomes["it"].Retryable {
		c.errorf("a transaction in doubt is retryable")
	}
	c.awaitFree(banks[:]...)
	c.expectChanges(-30, 30)
}

// failover: the coordinator dies after its decision, and then before it.
func failover(c *trial) {
	for _, decided := range []bool{true, false} {
		c.openAccount()
		var calls atomic.Int32
		kill := sync.OnceFunc(func() { c.party.meetOnce(func() { c.must(c.failOver()) }) })
		c.intercept("CommitTransaction", func(x *exchange) {
			if x.lose = calls.Add(1) == 1; x.lose && decided {
				x.forward()
			}
			kill()
		})
		o := c.attempt(transaction(c.debit, c.credit))
		if kill(); decided {
			c.expectCommit(o)
		} else {
			c.expectRollback(o, aborted)
		}
	}
}

// killedAfterPrepare: the coordinator rolls the branches back at the transaction's timeout.
// If the client has sent that timeout, the test ends the transaction instead of waiting for it.
func killedAfterPrepare(c *trial) {
	var expiring atomic.Value
	c.intercept("BeginTransaction", func(x *exchange) {
		timeout, err := time.ParseDuration(fmt.Sprint(x.request["timeout"]))
		if answer := x.forward(); err == nil && timeout <= hang && answer["transactionId"] != nil {
			expiring.Store(answer["transactionId"])
		}
	})
	c.intercept("CommitTransaction", func(x *exchange) {
		x.lose = true
		if c.prepared(bankA) == "" || c.prepared(bankB) == "" {
			c.errorf("the client asked for the commit before it had prepared")
		}
		c.killDuringCommit()
	})
	outcomes, err := c.send(try("it", transaction(c.debit, c.credit).within(hang)))
	if err == nil {
		c.errorf("the program was not killed, and ended with %+v", outcomes["it"])
	}
	if id := expiring.Load(); id != nil {
		c.must(c.ask(web.Path+"RollbackTransaction", object{"transactionId": id}, &object{}))
	}
	c.awaitFree(banks[:]...)
	c.expectChanges(0, 0)
}
