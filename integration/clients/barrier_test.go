//go:build integration || soak

package clients

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txn"
)

const readCommitted = "read committed"

// isolated is a transaction that is read committed over databases.
func isolated(steps ...step) step { return transaction(steps...).withLevel(readCommitted) }

func (s step) withLevel(level string) step {
	s.GlobalIsolation = level
	return s
}

// expectBalance reads the account, and fails with 22012 unless it has changed by an amount. Without
// the subquery, PostgreSQL would divide before it waits for the lock.
func (c *trial) expectBalance(at string, change int, locking string) step {
	row := fmt.Sprintf("SELECT bal FROM acct WHERE id = '%s' %s", c.account, locking)
	return sql(at, fmt.Sprintf("SELECT 1 / CAST(bal = %d AS int) FROM (%s) a", start+change, row))
}

// recordBarriers returns a function for the numbers of the branches that have asked so far. Each
// call runs f first.
func (c *trial) recordBarriers(f func(branch string)) (branches func() string) {
	var mu sync.Mutex
	var all []string
	c.intercept("AwaitCommits", func(x *exchange) {
		branch := fmt.Sprint(x.request["branch"])
		f(branch)
		mu.Lock()
		defer mu.Unlock()
		all = append(all, branch)
	})
	return func() string {
		mu.Lock()
		defer mu.Unlock()
		return strings.Join(all, " ")
	}
}

// heldTransfer is a transfer that has committed at the first bank, and not yet at the second.
type heldTransfer struct {
	// begin returns when the transfer is held.
	begin func()
	// finish returns when it has committed everywhere. It does nothing before begin.
	finish func()
}

// holdTransfer keeps the request for the commit from the coordinator, and commits the first branch
// by hand. Pausing the database instead would stop the other libraries, and set a time limit.
func (c *trial) holdTransfer() heldTransfer {
	held, released, ended := make(chan struct{}), make(chan struct{}), make(chan struct{})
	var hasBegun, isTaken atomic.Bool
	release := sync.OnceFunc(func() { close(released) })
	begin := func() {
		isDelegate := c.hasDelegate() && c.delegateBank() == bankA
		c.intercept("CommitTransaction", func(x *exchange) {
			if isDelegate && x.request["delegate"] != nil {
				return // The client commits that branch itself, before its report.
			}
			if isTaken.CompareAndSwap(false, true) {
				if !isDelegate {
					c.finishPrepared(bankA, "COMMIT", c.prepared(bankA))
				}
				close(held)
			}
			c.waitFor("the release of the transfer", released)
		})
		go func() {
			defer close(ended)
			o, err := c.send(try("it", transaction(c.update(bankA, -30), c.update(bankB, 30))))
			c.must(err)
			c.expect(o["it"], "the transfer", ok)
		}()
		c.waitFor("the transfer", held)
		hasBegun.Store(true)
	}
	return heldTransfer{begin: begin, finish: func() {
		if hasBegun.Load() {
			release()
			c.waitFor("the end of the transfer", ended)
			c.awaitFree(bankB)
		}
	}}
}

// barrierWaits: the next holder of the row at the first bank reads at the second, where the commit
// is held up. It sees the old balance without the option. With it, the read waits, and sees the new
// one.
func barrierWaits(c *trial) {
	for _, r := range []struct {
		level    string
		change   int
		barriers string
	}{{"", 0, ""}, {readCommitted, 30, "2 1 2"}} {
		c.openAccount()
		transfer := c.holdTransfer()
		barriers := c.recordBarriers(func(branch string) {
			if branch == "2" {
				transfer.finish()
			}
		})
		c.expect(c.attempt(transaction(
			c.expectBalance(bankA, 0, ""), c.expectBalance(bankB, 0, ""), sql(bankB, "SELECT 1"),
			c.call(transfer.begin),
			c.expectBalance(bankA, -30, "FOR UPDATE"), c.expectBalance(bankB, r.change, ""),
			c.call(transfer.finish)).withLevel(r.level)), "the next holder", ok)
		transfer.finish()
		if got := barriers(); got != r.barriers {
			c.errorf("level %q: the barriers were at %q, want %q", r.level, got, r.barriers)
		}
		// A barrier of another library would find the marker of a held transfer at a delegate, and
		// the coordinator would then finish that transfer.
		c.party.meet(func() {})
	}

	barriers := c.recordBarriers(func(string) {})
	c.expect(c.attempt(isolated(c.debit, c.update(bankA, 30))), "work at one database", ok)
	if barriers() != "" {
		c.errorf("a transaction at one database has asked for a barrier")
	}

	c.openAccount()
	c.intercept("CommitTransaction", func(x *exchange) {
		want := 2
		if c.hasMarkers || c.delegate == bankA {
			want = 1 // The delegate keeps its locks until it decides.
		}
		if strings.Count(fmt.Sprint(x.request["votes"]), "VOTE_YES") != want {
			c.errorf("a crash would free the locks of a reader that is not prepared")
		}
	})
	c.expect(c.attempt(isolated(sql(bankB, "SELECT 1"), c.debit)), "a reader and a writer", ok)
}

// refuseBarrier returns a step after which the next barrier gets a reply. It is the only one, so a
// client that asks again goes on.
func (c *trial) refuseBarrier(reply http.Handler) step {
	return c.call(sync.OnceFunc(func() {
		var once sync.Once
		c.intercept("AwaitCommits", func(x *exchange) { once.Do(func() { x.reply = reply }) })
	}))
}

func refusal(reason txn.Reason) http.Handler {
	return http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		web.Refuse(out, r, wire.Status(txn.Refusef(reason, "", "the test refuses").At(bankB)))
	})
}

// barrierFails: the statement is not sent, and nothing that the program does saves the transaction.
func barrierFails(c *trial) {
	debit, credit := c.update(bankA, -30), c.update(bankB, 30)
	unsent := sql(bankB, "SELECT refuse('22012')")
	lag := func() step { return c.refuseBarrier(refusal(txn.ReasonNotReady)) }
	expectConflict := func(o outcome) {
		c.expectRollback(o)
		c.expectState(o, "40001", true)
		if !strings.Contains(o.Message, bankB) {
			c.errorf("the error does not name the database: %+v", o)
		}
	}
	expectConflict(c.attempt(isolated(debit, lag(), unsent)))
	expectConflict(c.attempt(isolated(debit, c.refuseBarrier(refusal(txn.ReasonOverloaded)),
		unsent)))
	c.expectRollback(c.attempt(isolated(debit, lag(), ignore(credit))))
	c.expectRollback(c.attempt(isolated(debit,
		ignore(nested(bankB, sql(bankA, "SELECT 1"), lag(), credit)))))
	if slices.Contains(c.library.has, hooksBefore) {
		expectConflict(c.attempt(isolated(debit, beforeCommit(bankB, lag(), unsent))))
	}
	if slices.Contains(c.library.has, defersWrites) {
		expectConflict(c.attempt(isolated(c.credit, debit, lag())))
	}
	refused := c.refuseBarrier(refusal(txn.ReasonOtherLog))
	c.expectAdvice(c.attempt(isolated(debit, refused, unsent)), "the test refuses")
	tx := isolated(debit, lag(), credit)
	tx.Retries = 1
	c.expectCommit(c.attempt(tx))
}

// expectAdvice wants a rollback by a final error that says something.
func (c *trial) expectAdvice(o outcome, says string) {
	c.expectRollback(o)
	if !strings.Contains(o.Message, says) || o.Retryable {
		c.errorf("the error is %+v, want a final one with %q", o, says)
	}
}

// barrierTimeout: the coordinator does not answer until the transaction has ended.
func barrierTimeout(c *trial) {
	ended := make(chan struct{})
	c.intercept("AwaitCommits", func(x *exchange) {
		c.waitFor("the timeout", ended)
		x.lose = true
	})
	tx := isolated(c.update(bankA, -30), c.update(bankB, 30)).within(shortTimeout)
	o := c.run(try("it", tx), c.call(func() { close(ended) }))["it"]
	if c.expectRollback(o); o.Retryable {
		c.errorf("the wait has not ended as a timeout: %+v", o)
	}
}

// barrierByDefault: the client has the option, and a transaction turns it off.
func barrierByDefault(c *trial) {
	c.settings.GlobalIsolation = readCommitted
	for level, want := range map[string]string{"": "2", "none": ""} {
		c.openAccount()
		barriers := c.recordBarriers(func(string) {})
		tx := transaction(c.update(bankA, -30), c.update(bankB, 30)).withLevel(level)
		c.expectCommit(c.attempt(tx))
		if got := barriers(); got != want {
			c.errorf("level %q: the barriers were at %q, want %q", level, got, want)
		}
	}
}

// barrierRefuses: a branch with a snapshot would miss the commits for which it has waited.
func barrierRefuses(c *trial) {
	const otherLevel = "runs each branch at READ COMMITTED"
	transfer := isolated(c.update(bankA, -30), c.update(bankB, 30))
	for _, tx := range []step{repeatableRead(transfer.Steps...).withLevel(readCommitted),
		isolated(sql(bankA, setRepeatableRead), c.debit, c.credit)} {
		c.expectAdvice(c.attempt(tx), otherLevel)
	}
	if slices.Contains(c.library.has, statementLists) {
		transfer.Variant = "statements"
		c.expectAdvice(c.attempt(transfer), "use tx.join")
	}
	if !slices.Contains(c.library.has, joinsLate) {
		return
	}
	transfer.Variant = "level-before"
	c.expectAdvice(c.attempt(transfer), otherLevel)

	// Work before the join may have taken a lock.
	barriers := c.recordBarriers(func(string) {})
	tx := isolated(sql(bankB, "SELECT 1"))
	tx.Variant = "set-before"
	if c.expect(c.attempt(tx), "a transaction that was open before", ok); barriers() != "2" {
		c.errorf("the work before the join has led to no barrier")
	}
}

// barrierBypassed: a connection with hidden calls is refused.
func barrierBypassed(c *trial) {
	c.expectAdvice(c.attempt(isolated(c.debit, c.credit)), "must see every statement")
}

// TestBarrierAtTheCoordinator has the answers that the rows imitate: the coordinator holds a commit
// up at a paused database, and then it fails over.
func TestBarrierAtTheCoordinator(t *testing.T) {
	t.Parallel()
	w, chosen := newWorld(t), strings.Fields("asyncpg pg jdbc")
	for _, language := range allLanguages {
		d := &drivers{t: t, language: language}
		for _, l := range language.libraries {
			if !slices.Contains(chosen, l.name) {
				continue
			}
			t.Run(l.name, func(t *testing.T) {
				c := w.newTrial(l, d.get(t, l), &party{size: 1}, hang)
				if err := c.try(behaviour{check: barrierAtTheCoordinator}); err != nil {
					t.Fatal(err)
				}
			})
		}
	}
}

func barrierAtTheCoordinator(c *trial) {
	setMode := func(mode string) {
		c.must(c.ask(web.AdminPath+"SetResourceMode",
			object{"name": bankB, "mode": "RESOURCE_MODE_" + mode}, &object{}))
	}
	var transfers sync.WaitGroup
	defer transfers.Wait()
	begin := c.call(func() {
		paused := make(chan struct{})
		pause := sync.OnceFunc(func() {
			setMode("PAUSED")
			close(paused)
		})
		c.intercept("CommitTransaction", func(*exchange) { pause() })
		transfers.Go(func() {
			_, err := c.send(transaction(c.debit, c.credit))
			c.must(err)
		})
		c.waitFor("the pause", paused)
	})
	resume := c.call(func() { setMode("NORMAL") })
	reads := []step{c.expectBalance(bankA, -30, "FOR UPDATE"), c.expectBalance(bankB, 30, "")}
	o := c.run(try("paused", isolated(begin, reads[0], reads[1])), resume,
		try("resumed", isolated(reads...)))
	c.expectState(o["paused"], "40001", true)
	if !strings.Contains(o["paused"].Message, `"`+bankB+`"`) {
		c.errorf("the coordinator has not named the database: %+v", o["paused"])
	}
	c.expect(o["resumed"], "the next attempt", ok)

	c.openAccount()
	failOver := c.call(func() { c.must(c.failOver()) })
	lost := c.attempt(isolated(c.update(bankA, -30), failOver, c.update(bankB, 30)))
	if c.expectRollback(lost, aborted); !lost.Retryable {
		c.errorf("a transaction that a failover has ended is not retryable: %+v", lost)
	}
}
